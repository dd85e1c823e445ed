#!/usr/bin/env bash
# Prints the line coverage of the in-process tests for each folder of Sources/VikDB. Builds in .build-coverage, where
# `report.txt` has the per-file figures.
set -euo pipefail
cd "$(dirname "$0")/../.."

swift=${SWIFT:-swift}
readonly build=.build-coverage
rm -rf "$build/profiles"
status=0
LLVM_PROFILE_FILE="$PWD/$build/profiles/%p.profraw" scripts/test.sh --in-process "$build" --enable-code-coverage &
running=$!
trap 'kill -TERM "$running"; exit 130' INT TERM
wait "$running" || status=$?
trap - INT TERM

# The tools must match the compiler that produced the profiles.
PATH="$(dirname "$(readlink -f "$(command -v "$swift")")"):$PATH"
llvm-profdata merge -sparse "$build"/profiles/*.profraw -o "$build/tests.profdata"
llvm-cov report "$build/release/VikDBPackageTests.xctest" -instr-profile "$build/tests.profdata" Sources/VikDB \
    >"$build/report.txt"

echo
awk '
    BEGIN {
        row = "%-12s %8d %8d %8.1f %%\n"
        printf "%-12s %8s %8s\n", "", "lines", "covered"
        fflush()
    }
    $1 ~ /\.swift$/ {
        sub(/.*Sources\/VikDB\//, "", $1)
        split($1, path, "/")
        lines[path[1]] += $8
        missed[path[1]] += $9
    }
    END {
        for (folder in lines) {
            covered = lines[folder] - missed[folder]
            printf row, folder, lines[folder], covered, 100 * covered / lines[folder] | "sort"
            all += lines[folder]
            all_covered += covered
        }
        close("sort")
        printf row, "all", all, all_covered, 100 * all_covered / all
    }' "$build/report.txt"
exit "$status"
