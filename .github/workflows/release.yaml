name: Release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yaml
  build:
    runs-on: ubuntu-24.04
    # The compiler that CI tests with. The image's glibc sets the oldest that the programs run on.
    container: swift:6.3.1-bookworm
    steps:
      - run: apt-get update && apt-get install -y make
      - uses: actions/checkout@v7
      - run: git config --system safe.directory '*'
      - run: make artifacts TAG="$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist
  release:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - run: make image
      # Go finds the versions of a module in a folder only by tags that begin with its path.
      - run: git push origin "HEAD:refs/tags/clients/go/$GITHUB_REF_NAME"
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
