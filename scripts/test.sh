#!/usr/bin/env bash
# Builds everything, and runs the linters and all tests except those of scripts/upgrade-check.sh.
#
#     VIK_SEED=… scripts/test.sh      replays the random tests with a seed that an earlier run printed
#     scripts/test.sh --only REGEX    runs the suites that match, or Python's files, such as test_lock
#     VIK_STALLS=1 scripts/test.sh    freezes the tests at moments that this seed chooses
#     VIK_TEST_JOBS=1 scripts/test.sh runs one suite with real nodes at a time
#     scripts/test.sh --in-process BUILD-FOLDER [BUILD-FLAG…]
#                                     leaves out the tests with real nodes, and builds in a folder of its own
set -euo pipefail
cd "$(dirname "$0")/.."

folder=()
selection=(--skip /UpgradeTests)
if [ "${1:-}" = --in-process ]; then
    folder=(--scratch-path "$2")
    selection=(--skip ProcessTests --verbose)
    shift 2
elif [ "${1:-}" = --only ]; then
    selection+=(--only "$2")
    if [[ $2 == *test_* ]]; then selection+=(--pytest scripts/python-client-test.sh); fi
    shift 2
else
    selection+=(--pytest scripts/python-client-test.sh --check "scripts/lint.sh --no-build")
    selection+=(--check "scripts/cli-reference.py --check" --check "scripts/metrics-reference.py --check")
fi
if [ -n "${VIK_STALLS:-}" ]; then selection+=(--stalls "$VIK_STALLS"); fi
if [ -n "${VIK_SEED:-}" ]; then selection+=(--verbose); fi

# `swift test` would rebuild everything with testable imports. The tests need none, because they have `package` access.
# Without the check of imports, a module could use any other that happens to be built before it. A cached plan
# would skip that check.
scripts/swift-build.sh "${folder[@]}" --build-tests --disable-build-manifest-caching \
    --explicit-target-dependency-import-check error "$@"
products=$(scripts/swift-build.sh "${folder[@]}" --show-bin-path)
exec scripts/run-tests.py "$products/VikDBPackageTests.xctest" "${selection[@]}"
