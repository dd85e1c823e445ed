#!/usr/bin/env bash
# Builds everything and runs all tests: first, in parallel, those that run in one process, then, one at a time, those
# that depend on the clock or start real nodes. Ends with the test runner's own summaries.
#
#     VIK_SEED=… scripts/test.sh      replays the random tests with a seed that an earlier run printed
#     scripts/test.sh --in-process BUILD-FOLDER [BUILD-FLAG…]
#                                     leaves out the tests with real nodes, and builds in a folder of its own
set -euo pipefail
cd "$(dirname "$0")/.."

swift=${SWIFT:-swift}
folder=()
without=()
if [ "${1:-}" = --in-process ]; then
    folder=(--scratch-path "$2")
    without=(--skip ProcessTests)
    shift 2
fi
readonly seconds=${VIK_TEST_SECONDS:-1200}
output=$(mktemp -d)
running=
trap 'rm -rf "$output"' EXIT
trap '[ -z "$running" ] || kill -TERM "$running"; exit 130' INT TERM

# By default `swift test` builds with testable imports and `swift build` does not, so that each would rebuild what the
# other has built. The tests need no testable imports, because they have `package` access.
#
# `timeout` gives the run its own process group, and ends all of it, nodes included, if it hangs or is interrupted.
run_tests() {
    local name=$1
    shift
    echo
    echo "== $name"
    local status=0 tee log
    exec {log}> >(tee "$output/$name.log")
    tee=$!
    timeout --kill-after=10 "$seconds" \
        "$swift" test -c release "${folder[@]}" --skip-build --disable-testable-imports --disable-xctest "$@" \
        >&"$log" 2>&1 &
    running=$!
    exec {log}>&-
    wait "$running" || status=$?
    # End the nodes that a crashed test left behind.
    kill -KILL -- "-$running" 2>/dev/null || true
    running=
    wait "$tee"
    return "$status"
}

"$swift" build -c release "${folder[@]}" --build-tests "$@"

alone="ProcessTests|VikClientTests|GatewaySocketTests|HungLoopTests|Transport[A-Za-z]*Tests|JoinClientTests"
alone+="|KeyAndLeaseExpiryTests|[.]WatchTests|GatewayForwardingTests"
status=0
run_tests "tests in one process" --parallel --skip "$alone" || status=$?
run_tests "tests with a clock or real nodes" --no-parallel --filter "$alone" "${without[@]}" || status=$?

echo
echo "== summary"
for log in "$output"/*.log; do
    if ! grep -E '^.{0,4}Test run with [1-9]' "$log"; then
        echo "$(basename "$log" .log): no summary of tests that ran, see above"
        status=1
    fi
done
exit "$status"
