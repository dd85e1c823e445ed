name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: swift:6.3-bookworm
      # The tests create namespaces and mounts, and need a first process that reaps orphans.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y make curl bzip2
      - uses: actions/checkout@v4
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - run: git config --system safe.directory '*'
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
