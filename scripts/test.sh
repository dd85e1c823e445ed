#!/usr/bin/env bash
# Builds everything, and runs all tests except those of Tests/Integration/Compatibility/upgrade-check.sh.
#
#     VIK_SEED=… scripts/test.sh      replays the random tests with a seed that an earlier run printed
#     scripts/test.sh --only REGEX    runs the suites that match, or Python's files, such as test_lock
#     scripts/test.sh --no-build …    runs the tests of the last build, for example as root
#     VIK_STALLS=1 scripts/test.sh    freezes the tests at moments that this seed chooses
#     VIK_TEST_JOBS=1 scripts/test.sh runs one suite with real nodes at a time
#     scripts/test.sh --in-process BUILD-FOLDER [BUILD-FLAG…]
#                                     leaves out the tests with real nodes, and builds in a folder of its own
set -euo pipefail
cd "$(dirname "$0")/.."

builds=true
if [ "${1:-}" = --no-build ]; then
    builds=false
    shift
fi
folder=.build
runs_python=true
selection=(--skip /UpgradeTests)
if [ "${1:-}" = --in-process ]; then
    folder=$2
    runs_python=false
    selection=(--skip ProcessTests --verbose)
    shift 2
elif [ "${1:-}" = --only ]; then
    selection+=(--only "${2:?--only needs a regular expression}")
    [[ $2 == *test_* ]] || runs_python=false
    shift 2
fi
if [ -n "${VIK_STALLS:-}" ]; then selection+=(--stalls "$VIK_STALLS"); fi
if [ -n "${VIK_SEED:-}" ]; then selection+=(--verbose); fi

readonly program=$folder/release/VikDBPackageTests.xctest
if "$builds"; then
    # `swift test` would rebuild everything with testable imports. The tests need none, because they have `package`
    # access. Without the check of imports, a module could use any other that happens to be built before it. A cached
    # plan would skip that check.
    scripts/build/swift-build.sh --scratch-path "$folder" --build-tests --disable-build-manifest-caching \
        --explicit-target-dependency-import-check error "$@"
elif [ $# != 0 ] || [ ! -x "$program" ]; then
    echo "usage, after make test: scripts/test.sh --no-build [--only REGEX]" >&2
    exit 2
fi

prepare_pytest() {
    # Under sudo, an installation would leave a folder that the checkout's owner cannot change.
    "$builds" || [ -O . ] || [ -e .build-python-client/packages ] || return
    # Its first call installs pytest.
    env -u VIKDB_BINARIES scripts/python-client-test.sh --version >/dev/null
}

if "$runs_python"; then
    if prepare_pytest; then
        selection+=(--pytest scripts/python-client-test.sh)
    else
        selection+=(--skip-python "needs Python 3.10 or later with venv, and access to PyPI")
    fi
fi

# shellcheck source=scripts/test/test-environment.sh
source scripts/test/test-environment.sh
exec scripts/test/run-tests.py "$program" "${selection[@]}"
