#!/usr/bin/env bash
# The checks that are too slow for .ci/run. It continues after a failure, since a run takes hours. Needs root.
#
#     scripts/release/release-check.sh [REGEX]    runs only the steps that match, and exits with 1 while others remain
#
# Steps that have passed are left out until the product changes. Delete .build-release to repeat them.
set -euo pipefail
cd "$(dirname "$0")/../.."

if [ "$(id -u)" != 0 ]; then
    echo "The checks of the package and the stalls need root: run make release-check as root." >&2
    exit 1
fi
# shellcheck source=scripts/test/steps.sh
source scripts/test/steps.sh

if [ -n "$(git status --porcelain)" ]; then
    echo "The results are recorded for committed code, so commit your changes first." >&2
    exit 1
fi
selection=${1:-.}
# Correcting a page or one check must not cost the hours of all the others.
product=(Package.swift Makefile Sources clients deploy compose.yaml scripts/build/swift-build.sh
    scripts/release/{dist,deb}.sh)
passed=.build-release/$(git ls-files --stage "${product[@]}" | git hash-object --stdin)
mkdir -p .build-release
touch "$passed"
status=0

check() {
    if grep -qxF -- "$*" "$passed"; then
        echo "earlier  passed  $*" | tee -a "$work/times"
    elif ! [[ $* =~ $selection ]]; then
        echo "        not run  $*" >>"$work/times"
        status=1
    elif step "$@"; then
        echo "$*" >>"$passed"
    else
        status=1
    fi
}

check make fresh-system-check
for seed in 1 2 3; do
    check env CI=true VIK_STALLS="$seed" make test
done
check make install-check PART=dependency
for target in released-client-check instruction-check simulation-check soak etcd-check archive-check monitoring-check \
    deb deb-check container-check docs sanitize fuzz; do
    check make "$target"
done
exit "$status"
