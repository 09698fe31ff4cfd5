# Every test: the full and the extended tier. A release calls this workflow too, with the fixed seeds.
name: Nightly

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      fixed-seeds:
        type: boolean
        default: false

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        tier: [full, extended]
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
      # Installs the programs that Ubuntu lacks, such as Valkey and the Kubernetes API server.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Draw fresh simulator and property seeds
        if: ${{ !inputs.fixed-seeds }}
        run: echo "TEST_SEED=$(shuf -i 1000-1000000000 -n 1)" | tee -a "$GITHUB_ENV" "$GITHUB_STEP_SUMMARY"
      # The network and disk fault tests need root, and CI doesn't allow them to be skipped.
      - if: matrix.tier == 'full'
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" sh -c 'npm run setup:tools && npm run test:full'
      - if: matrix.tier == 'extended'
        run: npm run setup:tools -- --extended && npm run test:extended
