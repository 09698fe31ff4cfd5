# The extended tier: Redis clients in other languages, Next.js 15 and upgrades from earlier releases.
name: Extended tests

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  extended:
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
          node-version: 20
          cache: npm
      # Installs Valkey, which Ubuntu lacks in the required version.
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: npm run setup:tools -- --extended
      - run: npm run test:extended
