#!/usr/bin/env bash
# The checks that are too slow for .ci/run. It continues after a failure, since a run takes hours. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ "$(id -u)" != 0 ]; then
    echo "The checks of the package and the stalls need root: run make release-check as root." >&2
    exit 1
fi
# shellcheck source=scripts/steps.sh
source scripts/steps.sh

# What a Swift developer types first: a debug build, without the settings of the Makefile.
# shellcheck disable=SC2317  # `step` calls it.
test_fresh_clone() {
    scripts/prerequisites.sh build && git clone --quiet . "$work/clone" &&
        env -u VIKDB_PINNED "${SWIFT:-swift}" test --package-path "$work/clone"
}

status=0
step test_fresh_clone || status=1
for seed in 1 2 3; do
    step env VIK_STALLS="$seed" make test || status=1
done
step make install-check PART=dependency || status=1
for target in simulation-check etcd-check archive-check monitoring-check deb deb-check container-check docs sanitize; do
    step make "$target" || status=1
done
exit "$status"
