#!/usr/bin/env bash
# Runs the in-process tests under the thread sanitizer, then under the address sanitizer. Each has its own build folder,
# .build-thread or .build-address, which holds the log of the last run.
#
#     scripts/test/sanitize.sh [thread] [address]
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ $# = 0 ]; then set -- thread address; fi
# Instrumented code is several times slower, so the random tests run fewer seeds unless the caller says otherwise.
export VIK_SIM_SEEDS=${VIK_SIM_SEEDS:-20} VIK_MODEL_SEEDS=${VIK_MODEL_SEEDS:-5}
export VIK_TEST_SECONDS=${VIK_TEST_SECONDS:-7200}
# Swift's runtime keeps its metadata until the process ends.
export ASAN_OPTIONS=detect_leaks=0

running=
trap '[ -z "$running" ] || kill -TERM "$running"; exit 130' INT TERM
summary=
status=0
for sanitizer in "$@"; do
    build=.build-$sanitizer
    mkdir -p "$build"
    preload=
    flags=(--sanitize "$sanitizer")
    if [ "$sanitizer" = thread ]; then
        preload=$PWD/$build/mutex.so
        clang -O2 -shared -fPIC -o "$preload" scripts/test/sanitize-mutex.c
        # A continuation's result crosses threads inside Swift's concurrency runtime, which is not instrumented either.
        # Nor is reference counting, which orders a reader's last use of an array before a writer's change in place.
        printf 'race_top:%s\n' withUnsafeThrowingContinuation Scc6resume9returning 9HistogramV7observe \
            > "$build/suppressions"
        echo race:15ChannelRecorderC4Seen >> "$build/suppressions"
        export TSAN_OPTIONS=suppressions=$PWD/$build/suppressions
        # The release build's line tables lack the names of these inlined functions.
        flags+=(-Xswiftc -g)
    fi
    result="tests passed"
    exec 3> >(tee "$build/log")
    logger=$!
    LD_PRELOAD=$preload scripts/test.sh --in-process "$build" "${flags[@]}" >&3 2>&1 3>&- &
    running=$!
    exec 3>&-
    wait "$running" || result="tests failed"
    running=
    # Otherwise the count could miss the last reports.
    wait "$logger"
    reports=$(grep -cE '(WARNING|ERROR): (Thread|Address)Sanitizer' "$build/log" || true)
    if [ "$result" = "tests failed" ] || [ "$reports" != 0 ]; then status=1; fi
    summary+="$sanitizer: $result, $reports reports; see $build/log"$'\n'
done
echo
echo "== sanitizers"
printf '%s' "$summary"
exit "$status"
