# Publishes the package, the container image and the Helm chart when a tag matches the version in package.json.
# Uses npm trusted publishing (https://docs.npmjs.com/trusted-publishers), so no token is needed.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag matches the package version
        run: test "v$(node -p 'require("./package.json").version')" = "$GITHUB_REF_NAME"

  # Some tests need root. A separate job keeps them from having the publish permissions.
  test:
    needs: version
    uses: ./.github/workflows/nightly.yml
    with:
      fixed-seeds: true

  audit:
    needs: version
    uses: ./.github/workflows/audit.yml

  image:
    needs: [test, audit]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    outputs:
      name: ${{ steps.push.outputs.name }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Build the image under the name that the chart uses by default
        run: |
          image=$(sed -n 's/^image: //p' deploy/helm/ringcache/values.yaml)
          docker build --file deploy/Dockerfile --tag "$image" .
          echo "IMAGE=$image" >> "$GITHUB_ENV"
      - name: Check that it runs
        run: test "v$(docker run --rm "$IMAGE" --version)" = "$GITHUB_REF_NAME"
      - name: Push it
        id: push
        run: |
          name="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker tag "$IMAGE" "$name"
          docker push "$name"
          echo "name=$name" >> "$GITHUB_OUTPUT"
        env:
          GH_TOKEN: ${{ github.token }}

  publish:
    needs: image
    runs-on: ubuntu-latest
    timeout-minutes: 30
    environment: npm
    permissions:
      # To create the GitHub release and attach the SBOM and the chart.
      contents: write
      # For trusted publishing and the provenance attestation.
      id-token: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - name: Set the repository that provenance is checked against
        run: npm pkg set repository.type=git "repository.url=git+$GITHUB_SERVER_URL/$GITHUB_REPOSITORY.git"
      - run: npm run build
      - name: Package the chart, with the published image as its default
        run: |
          sed -i "s|^image: .*|image: $IMAGE|" deploy/helm/ringcache/values.yaml
          helm package deploy/helm/ringcache --destination .artefacts/chart
        env:
          IMAGE: ${{ needs.image.outputs.name }}
      - run: npm publish --provenance --access public
      - run: gh release create "$GITHUB_REF_NAME" dist/sbom.cdx.json .artefacts/chart/*.tgz --verify-tag --notes "See [CHANGELOG.md](https://github.com/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
