name: Tests

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: true

jobs:
  all:
    name: Quick tier, core and one slice
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          # The upgrade tests build releases from the Git history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      # Installs Valkey, which Ubuntu lacks in the required version.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # The network and disk fault tests need root, and CI doesn't allow them to be skipped.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

  macos:
    name: Portable tests on macOS
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          cache: npm
      - run: npm test
      - run: npm run setup:tools -- nats-server redis-server postgres pgbouncer prometheus promtool
      # Tests that need root on Linux are skipped here; the job above runs them.
      - run: CI=false npm run test:portable
