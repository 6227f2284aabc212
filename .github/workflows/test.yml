# Runs the server's suites on each supported major of PostgreSQL, and everything else once. weekly.yml has the long suites.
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
  server:
    name: PostgreSQL ${{ matrix.major }}
    strategy:
      fail-fast: false
      matrix:
        major: [15, 16, 17, 18, 19]
    uses: ./.github/workflows/make.yml
    with:
      major: ${{ matrix.major }}
      arguments: test SUITES="regress isolation smoke server chaos hosted pgxs"

  once:
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - lint
          - test UNIT_SANITIZE=1 SUITES="consistency unit leasectl examples drivers"
          - test-hosted
          - test-memory MEMORY=assertions
          - test-clients LANGS=cpp
          - test-clients LANGS=go
          - test-clients LANGS=java
          - test-clients LANGS=node
          - test-clients LANGS=python
    uses: ./.github/workflows/make.yml
    with:
      arguments: ${{ matrix.arguments }}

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
