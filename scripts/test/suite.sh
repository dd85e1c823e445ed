#!/usr/bin/env bash
# Runs the tests that match a filter of `swift test`, in a debug build. It builds only their targets, and installs only
# the programs that their files ask for with `.needs`.
#
#     scripts/test/suite.sh NAME      such as GatewayRangeTests, VikWireTests or 'LeaseTests|LeaseIDTests'
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly name=${1:?usage: scripts/test/suite.sh NAME}
readonly swift=${SWIFT:-swift}

# In a list of names, parentheses belong to the names, as the tests print them. For any other regular expression, every
# file may match.
readonly list_of_names='^([[:alnum:]_./]+(\(([[:alnum:]_]+:)*\))?\|?)+$'
alternatives=('')
filter=$name
if [[ $name =~ $list_of_names ]]; then
    IFS='|' read -ra alternatives <<<"$name"
    filter=${name//[()]/.}
fi

# Prints every file that may have a test for one alternative of the filter: its target, suite or function contains the
# alternative's last word.
files_for() {
    local path=${1%%(*} targets=(Tests/*Tests)
    path=${path%/}
    local first=${path%%[./]*} last=${path##*[./]}
    if [[ $first == *Tests && -d Tests/$first ]]; then targets=("Tests/$first"); fi
    find "${targets[@]}" -name '*.swift' -regex "Tests/[^/]*${last}[^/]*/.*"
    grep -rlE --include '*.swift' "\b(struct|class|enum|extension|func) \w*$last" "${targets[@]}" || true
}

no_match() {
    echo "No test matches $name. Name a suite or a test, as in make suite NAME=GatewayRangeTests" >&2
    exit 2
}

mapfile -t files < <(for alternative in "${alternatives[@]}"; do files_for "$alternative"; done | sort -u)
[ ${#files[@]} -gt 0 ] || no_match
mapfile -t programs < <(grep -ohE '\.needs\([^)]*' "${files[@]}" | cut -d '(' -f 2 | grep -oE '\w+' | sort -u)
scripts/prerequisites.sh suite "${programs[@]}"

VIKDB_TEST_TARGETS=$(printf '%s\n' "${files[@]}" | cut -d / -f 2 | sort -u | xargs)
export VIKDB_TEST_TARGETS
products=(VikDBPackageTests)
if [[ $VIKDB_TEST_TARGETS == *ProcessTests* ]]; then products+=(vikdb vikbench); fi
# `swift test` itself would build every program.
for product in "${products[@]}"; do
    "$swift" build --build-system native --no-color-diagnostics --product "$product"
done

# shellcheck source=scripts/test/test-environment.sh
source scripts/test/test-environment.sh

# Swift Testing's exit status if its filter leaves no test.
readonly no_tests=69
output=$(mktemp)
trap 'rm "$output"' EXIT
status=0
VIK_SUITE=1 .build/debug/VikDBPackageTests.xctest --testing-library swift-testing --no-parallel --filter "$filter" \
    2>&1 | tee "$output" || status=$?
[ "$status" != "$no_tests" ] || no_match
# Swift Testing counts those as passed.
if skipped=$(grep -cE '^.{0,4}Test .* skipped[:.]' "$output"); then
    echo "Of those tests, $skipped did not run: see \"Skipped tests\" in docs/testing.md."
    [ "${CI:-}" != true ] || status=1
fi
exit "$status"
