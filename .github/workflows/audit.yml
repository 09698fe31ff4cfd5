# The package's dependencies are bundled, so its users' `npm audit` doesn't see them. This scans the SBOM that lists them.
name: Audit

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "43 4 * * *"
  workflow_call:

permissions:
  contents: read

jobs:
  sbom:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: npm run build
      - name: Download the SBOM of the latest release, which users still run when main has a fix
        id: release
        if: github.event_name == 'schedule'
        run: |
          tag=$(gh release list --json tagName,isLatest --jq '.[] | select(.isLatest) | .tagName')
          if [ -n "$tag" ]; then
            gh release download "$tag" --pattern sbom.cdx.json --output release.cdx.json
            echo "scan-args=--lockfile=release.cdx.json" >> "$GITHUB_OUTPUT"
          fi
        env:
          GH_TOKEN: ${{ github.token }}
      # Fails on any known vulnerability. The scanner recognizes the format by the suffix .cdx.json.
      - uses: google/osv-scanner-action/osv-scanner-action@v2.5.0
        with:
          scan-args: |-
            --lockfile=dist/sbom.cdx.json
            ${{ steps.release.outputs.scan-args }}
