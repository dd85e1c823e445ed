#!/usr/bin/env bash
# Drills ./vikdb's archives against MinIO and rclone's own servers, behind a proxy that fails and drops requests.
#
#     Tests/Integration/Archive/archive-check.sh              everything, with Debian's rclone and with a newer one
#     Tests/Integration/Archive/archive-check.sh --quick      the faults of a bucket, with Debian's rclone, in a minute
#     VIKDB=/usr/bin/vikdb Tests/Integration/Archive/archive-check.sh --quick
#
# MinIO, its client and the newer rclone are taken from PATH, or else installed from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/../../.."

readonly tools=$PWD/.build-archive debian_rclone=/usr/bin/rclone
export PYTHONDONTWRITEBYTECODE=1

# Arguments: a directory in $tools, and the packages for it.
install_packages() {
    local directory=$tools/$1
    shift
    if ! command -v micromamba >/dev/null; then
        echo "Please install micromamba, or put the programs of conda-forge's $* in PATH, then try again." >&2
        exit 1
    fi
    echo "Installing $*"
    micromamba create --quiet --yes --root-prefix "$tools/mamba" --prefix "$directory" \
        --override-channels --channel conda-forge "$@"
}

# Midnight Commander is called mc too.
has_minio() {
    command -v minio >/dev/null && [[ $(mc --version 2>/dev/null) == *MinIO* ]]
}

# Arguments: an rclone, and the files of Tests/Integration/Archive to run with it.
drill() {
    local rclone=$1 file
    shift
    "$rclone" version | sed -n 1p
    for file in "$@"; do
        VIK_RCLONE=$rclone python3 "Tests/Integration/Archive/$file.py" || status=1
    done
}

has_minio || PATH=$tools/minio/bin:$PATH
has_minio || install_packages minio minio-server minio-client

status=0
if [ "${1:-}" = --quick ]; then
    drill "$debian_rclone" buckets
    exit "$status"
fi

newer_rclone=$(command -v rclone)
if [ "$newer_rclone" -ef "$debian_rclone" ]; then
    newer_rclone=$tools/rclone/bin/rclone
    [ -x "$newer_rclone" ] || install_packages rclone rclone
fi
drill "$debian_rclone" buckets interruptions backends
drill "$newer_rclone" buckets interruptions backends
exit "$status"
