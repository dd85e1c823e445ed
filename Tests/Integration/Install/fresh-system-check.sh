#!/usr/bin/env bash
# Runs `make run` and `make test` as a new user would: on a minimal Debian 13, from a source archive of HEAD, in a path
# with a space, without sudo, with umask 002 and 1,024 descriptors. Then it repeats the tests in other surroundings.
# Processes and mounts live in namespaces of their own, which end with the script. Needs root.
#
#     Tests/Integration/Install/fresh-system-check.sh
#     SYSTEM=DIR Tests/Integration/Install/fresh-system-check.sh [STEP…]
#         keeps the system in DIR, so that steps can be repeated
#     SHARED='/mirror …' DEBIAN_MIRROR=http://… …-check.sh   folders that the system may read; for debootstrap
#
# shellcheck disable=SC2317,SC2329  # The steps are called by name.
set -euo pipefail
cd "$(dirname "$0")/../../.."

if [ "${1:-}" != --inside ]; then
    if [ "$(id -u)" != 0 ]; then
        echo "This needs root, with Swift in its PATH." >&2
        exit 1
    fi
    # /tmp may be too small, or forbid devices.
    temporary=$(mktemp -d -p /var/tmp)
    unshare --mount --pid --fork --kill-child --mount-proc \
        Tests/Integration/Install/fresh-system-check.sh --inside "${SYSTEM:-$temporary/system}" "$@" &
    namespaces=$!
    # The first process of a namespace takes all others with it.
    trap 'pkill -KILL -P "$namespaces" || true; wait "$namespaces" || true; rm -rf "$temporary"' EXIT
    wait "$namespaces"
    exit
fi

readonly root=$2 checkout="/home/tester/my projects/vikdb"
shift 2
# shellcheck source=scripts/test/steps.sh
source scripts/test/steps.sh
PATH=$PATH:/usr/sbin

create_system() {
    if [ -n "$(ls -A "$root" 2>/dev/null)" ]; then
        echo "$root is neither empty nor a system of this script: choose another directory." >&2
        exit 1
    fi
    local for_swift=binutils,ca-certificates,gcc,libc6-dev,libcurl4t64,libedit2,libncurses6,libsqlite3-0
    for_swift+=,libstdc++-14-dev,libxml2,tzdata
    local for_vikdb=make,git,curl,python3,zlib1g-dev,libdeflate-dev,libssl-dev file
    debootstrap --variant=minbase --include="$for_swift,$for_vikdb" trixie "$root" \
        "${DEBIAN_MIRROR:-http://deb.debian.org/debian}" | tail -n 1
    chroot "$root" useradd --create-home --uid 4242 tester
    # Downloads must take the same way as on this machine.
    for file in /etc/{hosts,gitconfig,ssl/certs/ca-certificates.crt}; do
        if [ -e "$file" ]; then cp "$file" "$root$file"; fi
    done
    for file in ${SHARED:-}; do chroot "$root" git config --system --add safe.directory "$file/*"; done
}

mount_file_systems() {
    local resources folder
    resources=$("${SWIFT:-swift}" -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
    mount --bind "$root" "$root"
    mount -t proc proc "$root/proc"
    mount -t tmpfs tmpfs "$root/tmp"
    mount --rbind /dev "$root/dev"
    mount --rbind /sys "$root/sys"
    mount --mkdir --bind --read-only "$resources/../.." "$root/opt/swift/usr"
    for folder in ${SHARED:-}; do mount --mkdir --bind --read-only "$folder" "$root$folder"; done
}

# Arguments: the user, the home directory and the command.
run_as() (
    umask 002
    ulimit -Sn 1024
    exec chroot --userspec="$1:$1" "$root" env -i -C "$checkout" HOME="$2" USER="$1" \
        PATH=/usr/local/bin:/usr/bin:/bin:/opt/swift/usr/bin "${@:3}"
)

as_user() { run_as tester /home/tester "$@"; }

unpack() {
    chroot --userspec=tester:tester "$root" mkdir -p "$checkout" && git archive HEAD | as_user tar --extract --touch
}

# The cluster stays up beside the later steps.
make_run() {
    local log=$work/run.log
    : >"$log"
    as_user make run </dev/null > >(tee "$log") 2>&1 &
    until grep -q "The cluster is ready" "$log"; do
        kill -0 $! || return
        sleep 1
    done
    as_user ./vikdb put greeting hello
}

make_test() { as_user make test; }

test_with_all_programs() {
    run_as root /root CI=true scripts/prerequisites.sh test >/dev/null && as_user scripts/test.sh --no-build
}

test_as_container_root() {
    # Docker's defaults.
    local capabilities=-all,+audit_write,+chown,+dac_override,+fowner,+fsetid,+kill,+mknod,+net_bind_service,+net_raw
    capabilities+=,+setfcap,+setgid,+setpcap,+setuid,+sys_chroot
    run_as root /root setpriv --bounding-set "$capabilities" scripts/test.sh --no-build
}

check_cluster_is_unchanged() { diff <(echo greeting) <(as_user ./vikdb scan -keys-only); }

# What a Swift developer types first, with the default build system of Swift 6.4.
swift_test() {
    local flags=(--build-system swiftbuild --scratch-path .build-swiftbuild)
    as_user swift build "${flags[@]}" && as_user swift test "${flags[@]}"
}

[ -d "$root/home/tester" ] || create_system
mount_file_systems
if [ $# = 0 ]; then
    set -- unpack make_run make_test test_with_all_programs test_as_container_root swift_test check_cluster_is_unchanged
fi
status=0
for name in "$@"; do
    if step "$name"; then continue; fi
    # The other steps need these two.
    [[ $name != unpack && $name != make_run ]] || exit 1
    status=1
done
exit "$status"
