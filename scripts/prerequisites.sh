#!/usr/bin/env bash
# Checks that this machine has what a task needs, and installs missing packages on Debian.
#
#     scripts/prerequisites.sh TASK                  a target of the Makefile
#     scripts/prerequisites.sh suite [PROGRAM...]    for a suite that runs these programs
set -euo pipefail

task=${1:?usage: scripts/prerequisites.sh TASK}

if ! command -v "${SWIFT:-swift}" >/dev/null; then
    echo "Swift 6.2 or later is needed: see https://www.swift.org/install/linux/" >&2
    exit 1
fi

# The package of each case of OutsideProgram, in Tests/VikTestSupport.
declare -rA test_programs=(
    [curl]=curl [git]=git [ip]=iproute2 [jq]=jq [nft]=nftables [nginx]=nginx-light [node]=nodejs [openssl]=openssl
    [pkill]=procps [prometheus]=prometheus [python3]=python3 [rclone]=rclone
)

need_test_programs() {
    local program
    for program in "$@"; do
        PATH=$PATH:/usr/sbin command -v "$program" >/dev/null || packages+=("${test_programs[$program]}")
    done
}

packages=()
[ -e /usr/include/zlib.h ] || packages+=(zlib1g-dev)
[ -e /usr/include/libdeflate.h ] || packages+=(libdeflate-dev)
[ -e /usr/include/openssl/hmac.h ] || packages+=(libssl-dev)
[[ $task =~ ^(build|suite|test)$ ]] || command -v curl >/dev/null || packages+=(curl)
case $task in
    lint)
        command -v shellcheck >/dev/null || packages+=(shellcheck)
        command -v tsc >/dev/null || packages+=(node-typescript)
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;
    test)
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        need_test_programs "${!test_programs[@]}"
        ;;
    suite) need_test_programs "${@:2}" ;;
    api-check | monitoring-check)
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;&
    etcd-check)
        [ -x /usr/bin/patroni ] || packages+=(patroni python3-etcd)
        [ -x /usr/lib/postgresql/15/bin/postgres ] || packages+=(postgresql-15)
        command -v pgrep >/dev/null || packages+=(procps)
        ;&
    etcd-quick-check)
        command -v etcd >/dev/null || packages+=(etcd-server)
        /usr/bin/python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;
    archive-check)
        command -v python3 >/dev/null || packages+=(python3)
        [ -x /usr/bin/rclone ] || packages+=(rclone)
        ;;
    ui-check)
        command -v chromium >/dev/null && command -v chromedriver >/dev/null || packages+=(chromium chromium-driver)
        ;;
    dist)
        [ -e /usr/include/zstd.h ] || packages+=(libzstd-dev)
        command -v pkg-config >/dev/null || packages+=(pkg-config)
        command -v python3 >/dev/null || packages+=(python3)
        [ -z "${VIKDB_BINARIES:-}" ] || command -v patchelf >/dev/null || packages+=(patchelf)
        ;;
    deb)
        dpkg-query -W build-essential >/dev/null 2>&1 || packages+=(build-essential)
        command -v dh >/dev/null || packages+=(debhelper)
        command -v lintian >/dev/null || packages+=(lintian)
        ;;
    install-check | wheel)
        command -v git >/dev/null || packages+=(git)
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;
    container-check)
        command -v buildah >/dev/null || packages+=(buildah)
        need_test_programs git ip openssl pkill
        ;&
    deb-check)
        PATH=$PATH:/usr/sbin command -v debootstrap >/dev/null || packages+=(debootstrap)
        command -v python3 >/dev/null || packages+=(python3)
        ;;
    instruction-check) command -v valgrind >/dev/null || packages+=(valgrind) ;;
    monitoring-check) command -v promtool >/dev/null || packages+=(prometheus) ;;
esac
[ ${#packages[@]} -gt 0 ] || exit 0

if ! command -v apt-get >/dev/null; then
    echo "Please install what Debian calls ${packages[*]}, then try again." >&2
    exit 1
fi
if [ "$(id -u)" = 0 ]; then
    as_root=()
elif command -v sudo >/dev/null && { [ -t 0 ] || sudo -n true 2>/dev/null; }; then
    as_root=(sudo)
else
    echo "Please install the missing packages, then try again: apt-get install ${packages[*]}" >&2
    exit 1
fi
echo "Installing ${packages[*]}"
"${as_root[@]}" "$(dirname "$0")/install-packages.sh" "${packages[@]}"
