#!/usr/bin/env bash
# The release build that running, testing and every check share. Its arguments are those of `swift build`.
set -euo pipefail

# The optimiser is faster when its heap is on huge pages.
export GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}
# Colour is a compiler flag, which SwiftPM sets only in a terminal. Any change of flags compiles everything again.
exec "${SWIFT:-swift}" build -c release --no-color-diagnostics "$@"
