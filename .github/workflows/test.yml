# Runs the README's test command on current Ubuntu runners, and checks the dependencies' advisories.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-latest, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      # The tests download MySQL, other versions of PostgreSQL and Lambda's runtimes with it.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Remove MySQL, whose packages conflict with MariaDB's, and make room for the build
        run: |
          sudo apt-get -y -qq purge '?and(?installed,?name(^mysql-))'
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      # Some tests need root, and the limits of instances need a cgroup of their own.
      - name: Run the tests
        run: |
          sudo chown -R root: .
          sudo systemd-run --scope -p Delegate=yes env "PATH=$PATH" scripts/test
      - name: Return the checkout to the runner
        if: always()
        run: sudo chown -R "$(id -u):$(id -g)" .

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: cargo install --locked cargo-deny
      - run: cargo deny check advisories
