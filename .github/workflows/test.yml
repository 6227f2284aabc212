# Runs the parts of .ci/run on PostgreSQL 15, and the server's suites on each later major. weekly.yml has the long suites.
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
  parts:
    strategy:
      fail-fast: false
      matrix:
        part: [basic, lint, server, leasectl, hosted, libraries, conformance]
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run ${{ matrix.part }}

  server:
    name: PostgreSQL ${{ matrix.major }}
    strategy:
      fail-fast: false
      matrix:
        major: [16, 17, 18, 19]
    uses: ./.github/workflows/debian.yml
    with:
      major: ${{ matrix.major }}
      command: make test SUITES="regress isolation smoke server chaos hosted pgxs"

  # .ci/run has no time for these.
  extra:
    strategy:
      fail-fast: false
      matrix:
        command:
          - make test SUITES=pgxs
          - make test HOSTED=1 SUITES=conformance LANGS=python
          - make test-hosted
          - make test-memory MEMORY=assertions
    uses: ./.github/workflows/debian.yml
    with:
      command: ${{ matrix.command }}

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
