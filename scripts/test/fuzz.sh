#!/usr/bin/env bash
# Runs libFuzzer, with the address sanitizer, on each family of parsers in turn, or on those named. It builds in
# .build-fuzz, and keeps each target's corpus, log and failing inputs there.
#
#     scripts/test/fuzz.sh [--minutes N] [TARGET...]    frames, http, json, log, tables, backups or archives
#     scripts/test/fuzz.sh --replay TARGET FILE         runs one saved input again
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
build=$root/.build-fuzz
program=$build/release/VikFuzz

all_targets=(frames http json log tables backups archives)

fail() {
    echo "$1" >&2
    echo "usage: scripts/test/fuzz.sh [--minutes N] [TARGET...], or scripts/test/fuzz.sh --replay TARGET FILE" >&2
    exit 2
}

minutes=10
replayed=
if [ "${1:-}" = --minutes ]; then
    minutes=${2:-}
    [[ $minutes =~ ^[1-9][0-9]{0,5}$ ]] || fail "The minutes must be a whole number above 0."
    shift 2
elif [ "${1:-}" = --replay ]; then
    if [ $# != 3 ] || [ ! -f "$3" ]; then fail "--replay needs a target and an existing file."; fi
    replayed=$3
    set -- "$2"
fi
if [ $# = 0 ]; then set -- "${all_targets[@]}"; fi
for target in "$@"; do
    printf '%s\n' "${all_targets[@]}" | grep -qxF -- "$target" ||
        fail "$target is none of the targets: ${all_targets[*]}"
done

VIKDB_FUZZ=1 "$root/scripts/build/swift-build.sh" --package-path "$root" --scratch-path "$build" --product VikFuzz
# Swift's runtime keeps its metadata until the process ends, and its backtracer would take the signal from libFuzzer.
export ASAN_OPTIONS=detect_leaks=0 SWIFT_BACKTRACE=enable=no
# No input of this size has a reason to take longer, or to make a larger allocation.
limits=(-max_len=32768 -timeout=10 -malloc_limit_mb=128 -rss_limit_mb=4096)

if [ -n "$replayed" ]; then exec "$program" --target="$1" "${limits[@]}" "$replayed"; fi

# libFuzzer turns Ctrl-C into an exit status, which would look like a failure.
running=
trap '[ -z "$running" ] || kill -TERM "$running" 2>/dev/null; exit 130' INT TERM
status=0
for target in "$@"; do
    folder=$build/$target
    mkdir -p "$folder/corpus"
    "$program" --target="$target" --write-samples="$folder/corpus"
    echo "$target: fuzzing for $minutes min; the log is $folder/log"
    # By default, libFuzzer lengthens its inputs so slowly that requests stay under 300 bytes.
    "$program" --target="$target" "${limits[@]}" -len_control=0 -max_total_time=$((minutes * 60)) \
        -artifact_prefix="$folder/" "$folder/corpus" 2>"$folder/log" &
    running=$!
    if wait "$running"; then
        awk -v target="$target" '$2 == "DONE" { print target ": " substr($1, 2) " inputs reached " $4 " edges" }' \
            "$folder/log"
    else
        status=1
        # The cause follows the last line of progress.
        awk '/^#[0-9]/ { count = 0; next } { lines[count++] = $0 }
            END { for (i = 0; i < count && i < 30; i++) print lines[i] }' "$folder/log" |
            "${SWIFT:-swift}" demangle --simplified
        input=$(sed -n 's/.*Test unit written to //p' "$folder/log" | tail -n 1)
        echo "$target: FAILED. To see it again, run scripts/test/fuzz.sh --replay $target $(printf %q "${input:-FILE}")"
    fi
    running=
done
exit "$status"
