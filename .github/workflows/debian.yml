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
      image: debian:12-slim
      options: --privileged # some tests make namespaces
    env:
      KEEP: 1
      MAJOR: ${{ inputs.major }}
      PG_CONFIG: /usr/lib/postgresql/${{ inputs.major }}/bin/pg_config
    steps:
      - name: Install git and make
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates curl git libatomic1 make

      # Debian's own are too old. Its compiler stays, because it also builds the packages.
      - name: Install the languages of the libraries
        uses: jdx/mise-action@bc30249b41c81d3b2b854c6d75811b645312ae9f # v5.9.1
        with:
          mise_dir: /opt/mise # the tests run as another user
          add_shims_to_path: false
          tool_versions: |
            cmake 4.4
            go 1.27
            java temurin-25
            maven 3.10
            node 26
            python 3.15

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
