#!/usr/bin/env bash
# The release build that running, testing and every check share. Its arguments are those of `swift build`.
set -euo pipefail

readonly swift=${SWIFT:-swift}
# The optimiser is faster when its heap is on huge pages.
export GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}

# SwiftPM would use the clang in CC, or else the one beside the Swift compiler.
toolchain=$(dirname "$(readlink -f "$(command -v "$swift")")")
if [ -z "${CC:-}" ] && [ -x "$toolchain/clang" ]; then
    CC=$(readlink -f "$(dirname "$0")/clang-with-pch.sh")
    export CC VIKDB_CLANG=$toolchain/clang
fi

# Line tables are all that a backtrace needs. For variables in a debugger, use `swift build` itself.
readonly debug_info=(-Xswiftc -gline-tables-only -Xcc -gline-tables-only -Xcxx -gline-tables-only)
# Colour is a compiler flag, which SwiftPM sets only in a terminal. Any change of flags compiles everything again.
exec "$swift" build -c release --no-color-diagnostics "${debug_info[@]}" "$@"
