# Publishes the version in package.json when a matching tag is pushed.
# Uses npm trusted publishing (https://docs.npmjs.com/trusted-publishers), so no token is needed.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 20
      # Some tests need root. A separate job keeps them from having the publish permissions.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run

  publish:
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 60
    environment: npm
    permissions:
      # To create the GitHub release and attach the SBOM.
      contents: write
      # For trusted publishing and the provenance attestation.
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 24
          registry-url: https://registry.npmjs.org
      - name: Check that the tag matches the package version
        run: test "v$(node -p 'require("./package.json").version')" = "$GITHUB_REF_NAME"
      - name: Set the repository that provenance is checked against
        run: npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
      - run: npm run build
      - run: npm publish --provenance --access public
      - run: gh release create "$GITHUB_REF_NAME" dist/sbom.cdx.json --verify-tag --notes "See [CHANGELOG.md](https://github.com/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
