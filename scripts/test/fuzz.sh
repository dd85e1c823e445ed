#!/usr/bin/env bash
# Runs libFuzzer, with the address sanitizer, on each family of parsers in turn. It builds in .build-fuzz, and keeps
# each target's corpus, log and failing inputs there.
#
#     scripts/test/fuzz.sh [--minutes N] [TARGET...]    frames, http, log, tables, backups or archives; by default all
#     scripts/test/fuzz.sh --replay TARGET FILE         runs one saved input again
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
build=$root/.build-fuzz
program=$build/release/VikFuzz

minutes=10
if [ "${1:-}" = --minutes ]; then
    minutes=$2
    shift 2
fi
if [ $# = 0 ]; then set -- frames http log tables backups archives; fi

VIKDB_FUZZ=1 "$root/scripts/build/swift-build.sh" --package-path "$root" --scratch-path "$build" --product VikFuzz
# Swift's runtime keeps its metadata until the process ends, and its backtracer would take the signal from libFuzzer.
export ASAN_OPTIONS=detect_leaks=0 SWIFT_BACKTRACE=enable=no
# No input of this size has a reason to take longer, or to make a larger allocation.
limits=(-max_len=16384 -timeout=10 -malloc_limit_mb=128 -rss_limit_mb=4096)

if [ "$1" = --replay ]; then exec "$program" --target="$2" "${limits[@]}" "$3"; fi

status=0
for target in "$@"; do
    folder=$build/$target
    mkdir -p "$folder/corpus"
    "$program" --target="$target" --write-samples="$folder/corpus"
    echo "$target: fuzzing for $minutes min; the log is $folder/log"
    if "$program" --target="$target" "${limits[@]}" -max_total_time=$((minutes * 60)) -artifact_prefix="$folder/" \
        "$folder/corpus" 2>"$folder/log"; then
        awk -v target="$target" '$2 == "DONE" { print target ": " substr($1, 2) " inputs reached " $4 " edges" }' \
            "$folder/log"
    else
        status=1
        tail -n 40 "$folder/log"
        echo "$target: FAILED. To see it again, run scripts/test/fuzz.sh --replay $target FILE"
    fi
done
exit "$status"
