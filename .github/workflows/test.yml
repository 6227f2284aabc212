# Runs `make lint`, and `make test-all` on each supported major of PostgreSQL, with the packages of apt.postgresql.org.
# On macOS, it runs the first commands of README with the server of Homebrew.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: node:20-bookworm-slim # Debian 12, whose own Node.js is too old
    steps:
      - name: Install git and make
        run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make

      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false

      - run: make lint

  test:
    name: PostgreSQL ${{ matrix.major }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        major: [15, 16, 17, 18, 19]
    container:
      image: node:20-bookworm-slim
      options: --privileged # some tests make namespaces
      volumes:
        - /usr/lib/jvm/temurin-21-jdk-amd64:/usr/lib/jvm/temurin-21:ro # the runner's Java has virtual threads
    env:
      MAJOR: ${{ matrix.major }}
      PG_CONFIG: /usr/lib/postgresql/${{ matrix.major }}/bin/pg_config
    steps:
      # The component of a major has its packages before they are released to `main`, too.
      - name: Add the package source of the PostgreSQL project
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make postgresql-common
          /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y -c "$MAJOR"

      # Ubuntu lets only root make user namespaces, and the tests run as another user.
      - name: Allow user namespaces
        run: |
          restricted=/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          if [ -e "$restricted" ]; then
              echo 0 >"$restricted"
          fi

      # A test builds the sources of version 1.0, so it needs the whole history.
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false

      # Installs the server and all that the tests need.
      - name: Run all tests
        run: make test-all

  macos:
    name: macOS, PostgreSQL ${{ matrix.major }}
    runs-on: macos-15
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        major: [17, 18] # the tests copy the first server, and lead the second to the build by its settings
    env:
      MAJOR: ${{ matrix.major }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false

      - run: make hosted # needs no more than macOS has

      - name: Install the server, bash and Boost.Test
        run: |
          brew install bash boost "postgresql@$MAJOR"
          echo "$(brew --prefix "postgresql@$MAJOR")/bin" >>"$GITHUB_PATH"
          echo "PG_SYSROOT=$(xcrun --show-sdk-path)" >>"$GITHUB_ENV"

      - run: make PG_SYSROOT="$PG_SYSROOT"
      - run: make demo
      - run: make test
      - run: make install PG_SYSROOT="$PG_SYSROOT"
