# shellcheck shell=bash
# The environment and flags of the release build, for scripts that source this file. Every command that builds in .build
# must use them, because any difference compiles everything again.

# The optimiser is faster when its heap is on huge pages.
export GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}

# shellcheck disable=SC2034  # The sourcing script uses it.
readonly release_flags=(
    # Swift 6.4 defaults to Swift Build, which lays out its products differently.
    --build-system native
    # Colour is a compiler flag, which SwiftPM sets only in a terminal.
    --no-color-diagnostics
    # A backtrace then has files and lines, but shorter names for inlined functions.
    -Xswiftc -gline-tables-only -Xcc -gline-tables-only -Xcxx -gline-tables-only
)
