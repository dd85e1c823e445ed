# shellcheck shell=bash
# The environment and flags of the release build, for scripts that source this file. Every command that builds in .build
# must use them, because any difference compiles everything again.

# The optimiser is faster when its heap is on huge pages.
export GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}

# SwiftPM would use the clang in CC, or else that of its toolchain. Only the compiler knows where that is: the programs
# in PATH may be swiftly's proxies, which refuse to be called from within a build.
resources=$("${SWIFT:-swift}" -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
if [ -z "${CC:-}" ] && [ -n "$resources" ] && [ -x "$resources/../../bin/clang" ]; then
    CC=$(readlink -f "$(dirname "${BASH_SOURCE[0]}")/clang-with-pch.sh")
    export CC VIKDB_CLANG=$resources/../../bin/clang
fi

# shellcheck disable=SC2034  # The sourcing script uses it.
readonly release_flags=(
    # Colour is a compiler flag, which SwiftPM sets only in a terminal.
    --no-color-diagnostics
    # A backtrace then has files and lines, but shorter names for inlined functions.
    -Xswiftc -gline-tables-only -Xcc -gline-tables-only -Xcxx -gline-tables-only
)
