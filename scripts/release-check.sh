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

status=0
for seed in 1 2 3; do
    step env VIK_STALLS="$seed" make test || status=1
done
step make install-check PART=dependency || status=1
for target in simulation-check etcd-check archive-check monitoring-check deb deb-check docs sanitize; do
    step make "$target" || status=1
done
exit "$status"
