# Runs the suites that take too long for every change. `make release-check` includes them.
name: weekly

on:
  schedule:
    - cron: '23 2 * * 1'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        arguments:
          - lint LONG=1
          - test HOSTED=1 SUITES=conformance
          - test-faults
          - test-memory MEMORY="clients leasectl valgrind"
          - test-odd fuzz
          - test-package
          - test-patroni
          - test-pools
          - test-readme
          - test-upgrade
          - soak soak-failover soak-runs soak-clients MINUTES=10
    uses: ./.github/workflows/debian.yml
    with:
      command: make ${{ matrix.arguments }}
      minutes: 150
