name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Warnings are errors here, so the patch release is fixed. Change it together with release.yaml and Package.swift.
      image: swift:6.3.1-bookworm
      # The tests create namespaces and mounts, and need a first process that reaps orphans.
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y make curl bzip2
      - uses: actions/checkout@v7
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - run: git config --system safe.directory '*'
      - uses: mamba-org/setup-micromamba@v3
      - run: .ci/run
  # Shows early what the next compiler will reject or warn about.
  newest-swift:
    if: github.ref_type != 'tag'
    continue-on-error: true
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container: swift:latest
    steps:
      - run: apt-get update && apt-get install -y make
      - uses: actions/checkout@v7
      - run: git config --system safe.directory '*'
      - run: VIKDB_STRICT=1 make build
