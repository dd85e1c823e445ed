#!/usr/bin/env bash
# Checks that this machine has what a task needs, and installs missing packages on Debian. It is no error if a
# package that only some tests use stays missing, because those are then skipped.
#
#     scripts/prerequisites.sh TASK                  a target of the Makefile
#     scripts/prerequisites.sh suite [NAME...]       for a suite with these prerequisites
set -euo pipefail

task=${1:?usage: scripts/prerequisites.sh TASK}

readonly swift=${SWIFT:-swift} swift_advice="VikDB needs Swift 6.3 or later: see https://www.swift.org/install/linux/"
if ! command -v "$swift" >/dev/null; then
    echo "$swift_advice" >&2
    exit 1
fi
if [[ $("$swift" --version 2>&1) =~ Swift\ version\ ([0-9]+)\.([0-9]+) ]] &&
    ((BASH_REMATCH[1] * 100 + BASH_REMATCH[2] < 603)); then
    echo "This is ${BASH_REMATCH[0]}, but $swift_advice" >&2
    exit 1
fi

# The package of each program among the cases of Prerequisite, in Tests/Support.
declare -rA test_programs=(
    [curl]=curl [git]=git [ip]=iproute2 [jq]=jq [nft]=nftables [nginx]=nginx-light [node]=nodejs [openssl]=openssl
    [pkill]=procps [prometheus]=prometheus [python3]=python3 [rclone]=rclone [script]=bsdutils
    [filefrag]=e2fsprogs [mkfs.xfs]=xfsprogs [go]=golang-go [javac]=default-jdk-headless [sshd]=openssh-server
)

has_program() { PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null; }

# Asks a compiler, because the headers may be anywhere in its search path.
has_header() {
    local compiler
    for compiler in clang cc; do
        if "$compiler" -E -x c - <<<"#include <$1>" >/dev/null 2>&1; then return; fi
    done
    [ -e "/usr/include/$1" ]
}

require_programs() {
    local program
    for program in "$@"; do has_program "$program" || packages+=("${test_programs[$program]}"); done
}

recommend_programs() {
    local name
    # One case cannot have its program's name.
    for name in "${@/mkfsXFS/mkfs.xfs}"; do
        [ -n "${test_programs[$name]:-}" ] || continue
        has_program "$name" || optional_packages+=("${test_programs[$name]}")
    done
}

# Arguments: what they are for, and the packages.
install_packages() {
    local purpose=$1 as_root=()
    shift
    command -v apt-get >/dev/null || return
    if [ "$(id -u)" != 0 ]; then
        command -v sudo >/dev/null || return
        [ -t 0 ] || sudo -n true 2>/dev/null || return
        as_root=(sudo)
    fi
    echo "Installing $purpose: $*"
    "${as_root[@]}" "$(dirname "$0")/build/install-packages.sh" "$@"
}

packages=()
optional_packages=()
has_header zlib.h || packages+=(zlib1g-dev)
has_header libdeflate.h || packages+=(libdeflate-dev)
has_header openssl/hmac.h || packages+=(libssl-dev)
require_programs git
[[ $task =~ ^(build|suite)$ ]] || require_programs curl
case $task in
    lint)
        command -v shellcheck >/dev/null || packages+=(shellcheck)
        require_programs go javac
        command -v tsc >/dev/null || packages+=(node-typescript)
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;
    test)
        if has_program python3 && python3 -c 'import sys; sys.exit(sys.version_info >= (3, 9))'; then
            echo "This is $(python3 --version), but the tests need Python 3.9 or later." >&2
            exit 1
        fi
        require_programs python3
        python3 -c 'import ensurepip, venv' 2>/dev/null || optional_packages+=(python3-venv)
        recommend_programs "${!test_programs[@]}"
        ;;
    suite) recommend_programs "${@:2}" ;;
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
        python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3-venv)
        ;;
    container-check)
        command -v buildah >/dev/null || packages+=(buildah)
        require_programs ip openssl
        ;&
    deb-check | fresh-system-check)
        has_program debootstrap || packages+=(debootstrap)
        require_programs pkill python3
        ;;
    measure)
        command -v etcd >/dev/null || packages+=(etcd-server)
        command -v etcdctl >/dev/null || packages+=(etcd-client)
        require_programs go
        [ -d /usr/share/gocode/src/go.etcd.io ] || packages+=(golang-etcd-server-dev)
        command -v wrk >/dev/null || packages+=(wrk)
        /usr/bin/python3 -c 'import ensurepip, etcd3' 2>/dev/null || packages+=(python3-venv python3-etcd3)
        ;;
    instruction-check) command -v valgrind >/dev/null || packages+=(valgrind) ;;
    monitoring-check) command -v promtool >/dev/null || packages+=(prometheus) ;;
esac

if [ ${#packages[@]} -gt 0 ] && ! install_packages "required packages" "${packages[@]}"; then
    echo "Please install the missing packages, then try again. On Debian: apt-get install ${packages[*]}" >&2
    exit 1
fi
if [[ $task =~ ^(run|build)$ ]] && ! has_program pkg-config; then
    echo "Without pkg-config, SwiftPM suggests installing zlib, libdeflate and OpenSSL. You have them: ignore that."
fi
[ ${#optional_packages[@]} -gt 0 ] || exit 0
if ! install_packages "optional packages (Ctrl-D at a password prompt skips them)" "${optional_packages[@]}"; then
    echo "Some tests will be skipped. They need what Debian calls ${optional_packages[*]}." >&2
    [ "${CI:-}" != true ] || exit 1
fi
