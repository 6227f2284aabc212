# Runs one command on Debian 12 for the other workflows, and keeps the logs if it fails.
name: debian

on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      major:
        type: number
        default: 15
      minutes:
        type: number
        default: 45

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: node:20-bookworm-slim # Debian 12, whose own Node.js is too old
      options: --privileged # some tests make namespaces
      volumes:
        - /usr/lib/jvm/temurin-21-jdk-amd64:/usr/lib/jvm/temurin-21:ro # the runner's Java has virtual threads
    env:
      KEEP: 1
      MAJOR: ${{ inputs.major }}
      PG_CONFIG: /usr/lib/postgresql/${{ inputs.major }}/bin/pg_config
    steps:
      - name: Install git and make
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make

      # The component of a major has its packages before they are released to `main`, too.
      - name: Add the package source of the PostgreSQL project
        if: inputs.major != 15 # Debian 12 has this one
        run: |
          apt-get install -y --no-install-recommends postgresql-common
          /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y -c "$MAJOR"

      # Ubuntu lets only root make user namespaces, and the tests run as another user.
      - name: Allow user namespaces
        run: |
          restricted=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          if [ -e "$restricted" ]; then
              echo 0 >"$restricted"
          fi

      # The upgrade tests take the earlier releases from the history.
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false

      - name: Let git read a checkout that belongs to the runner's user
        run: git config --system --add safe.directory '*'

      # This installs the server and all that the tests need. Unlike the job's timeout, that of a step leaves time to keep the logs.
      - run: ${{ inputs.command }}
        timeout-minutes: ${{ inputs.minutes }}

      - name: Collect the logs
        id: logs
        if: failure()
        run: |
          find /tmp/lease.* -type f \( -name '*.log' -o -name log -o -name 'regress_log_*' -o -name regression.diffs \) -print0 |
              tar -czf logs.tar.gz --null -T -
          echo "name=logs-$MAJOR-$(printf %s "$COMMAND" | tr -cs '[:alnum:]' -)" >>"$GITHUB_OUTPUT"
        env:
          COMMAND: ${{ inputs.command }}

      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        if: failure()
        with:
          name: ${{ steps.logs.outputs.name }}
          path: logs.tar.gz
          overwrite: true
