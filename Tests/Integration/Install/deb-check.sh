#!/usr/bin/env bash
# Tries the package of scripts/release/deb.sh in a fresh Debian: installs it, runs the node as its service would, upgrades,
# removes and purges. Processes and mounts live in namespaces of their own, which end with the script. Needs root.
#
#     Tests/Integration/Install/deb-check.sh
#     DEBIAN_RELEASE=trixie DEBIAN_MIRROR=http://… Tests/Integration/Install/deb-check.sh      default: bookworm, from deb.debian.org
set -euo pipefail
cd "$(dirname "$0")/../../.."

if [ "${1:-}" != --inside ]; then
    if [ "$(id -u)" != 0 ]; then
        echo "This needs root: sudo make deb-check" >&2
        exit 1
    fi
    if ! ls dist/vikdb_*.deb >/dev/null 2>&1; then
        echo "There is no package in dist: run make deb first" >&2
        exit 1
    fi
    root=$(mktemp -d)
    unshare --mount --pid --fork --kill-child --mount-proc "$0" --inside "$root" &
    namespaces=$!
    # The first process of a namespace takes all others with it.
    trap 'pkill -KILL -P "$namespaces" || true; wait "$namespaces" || true; rm -rf "$root"' EXIT
    wait "$namespaces"
    exit
fi

readonly root=$2 endpoint=127.0.0.1:21180
readonly settings=/etc/vikdb/vikdb.conf secret=/etc/vikdb/cluster.secret data=/var/lib/vikdb
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 VIKDB_ENDPOINTS=http://$endpoint
node=

inside() { chroot "$root" "$@"; }

apt() { inside apt-get -qq --no-install-recommends -o Dpkg::Use-Pty=0 "$@" </dev/null; }

# Fails unless the command, run in the new system, prints the given text.
expect() {
    local wanted=$1 found
    shift
    found=$(inside "$@")
    if [ "$found" != "$wanted" ]; then
        echo "FAILED: $* printed '$found' instead of '$wanted'" >&2
        exit 1
    fi
}

expect_gone() {
    local path
    for path in "$@"; do
        if [ -e "$root$path" ]; then
            echo "FAILED: $path is still there" >&2
            exit 1
        fi
    done
}

# Starts what the unit starts, as its user, and waits for READY=1 as systemd does.
start_node() {
    local command
    read -ra command < <(sed -n 's/^ExecStart=//p' "$root/lib/systemd/system/vikdb.service")
    node=$(python3 - "$root" "${command[@]}" <<'END'
import os, socket, subprocess, sys

root, *command = sys.argv[1:]
path = "/run/vikdb-notify"
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as messages:
    messages.bind(root + path)
    os.chmod(root + path, 0o666)
    messages.settimeout(30)
    node = subprocess.Popen(
        ["chroot", "--userspec=vikdb:vikdb", root, "env", f"NOTIFY_SOCKET={path}", *command], stdout=sys.stderr)
    message = ""
    while "READY=1" not in message.splitlines():
        message = messages.recv(4096).decode()
        print("notified:", *message.splitlines(), file=sys.stderr)
os.unlink(root + path)
print(node.pid)
END
    )
}

stop_node() {
    kill -TERM "$node"
    while kill -0 "$node" 2>/dev/null; do sleep 0.1; done
}

step() { printf '\n== %s\n' "$*"; }

step "a fresh Debian"
debootstrap --variant=minbase "${DEBIAN_RELEASE:-bookworm}" "$root" "${DEBIAN_MIRROR:-http://deb.debian.org/debian}" | tail -n 1
mount -t proc proc "$root/proc"
# Users of the new system must be able to enter it.
chmod 755 "$root"
cp dist/vikdb_*.deb "$root/tmp/vikdb.deb"

step "install"
# The unit uses kill, which every machine has, but not this small system.
apt install /tmp/vikdb.deb procps
expect "vikdb:vikdb 750" stat -c "%U:%G %a" "$data"
expect "root:vikdb 640" stat -c "%U:%G %a" "$secret"
inside systemd-analyze verify --man=no vikdb.service vikdb-backup.service
inside systemd-analyze security --offline=true --threshold=20 --no-pager vikdb.service | tail -n 1

step "the links of the manual's index"
manual=$root/usr/share/doc/vikdb/docs
grep -oP '\]\(\K[^)#]+' "$manual/README.md" | (cd "$manual" && xargs ls ../CHANGELOG.md >/dev/null)

step "run"
sed -i "s/^addr = .*/addr = $endpoint/" "$root$settings"
start_node
inside vikdb put greeting hello
expect hello vikdb get greeting
stop_node

step "upgrade"
checksums=$(inside sha256sum "$settings" "$secret")
dpkg-deb --raw-extract "$root/tmp/vikdb.deb" "$root/tmp/newer"
sed -i 's/^Version: .*/&+newer/' "$root/tmp/newer/DEBIAN/control"
echo "# A new setting." >>"$root/tmp/newer/usr/share/vikdb/vikdb.conf"
dpkg-deb --build --root-owner-group -Znone "$root/tmp/newer" "$root/tmp/newer.deb"
apt install /tmp/newer.deb
expect "$checksums" sha256sum "$settings" "$secret"
start_node
expect hello vikdb get greeting
stop_node

step "remove"
apt remove vikdb
expect_gone /usr/bin/vikdb /usr/share/doc/vikdb /lib/systemd/system/vikdb.service
expect "$checksums" sha256sum "$settings" "$secret"

step "purge, without an answer: the data stays"
apt purge vikdb
expect_gone /etc/vikdb
expect "vikdb:vikdb 750" stat -c "%U:%G %a" "$data"

step "install again, and set up a node: the standalone node's data is in the way"
apt install /tmp/vikdb.deb
inside vikdb setup create /tmp/prod 127.0.0.1 -api-port 21180 -replication-port 21181
if inside vikdb setup install /tmp/prod/node1.bundle; then
    echo "FAILED: the bundle was installed over a standalone node's data" >&2
    exit 1
fi
rm -r "$root$data/wal" "$root$data/sstables"
inside vikdb setup install /tmp/prod/node1.bundle
start_node
inside vikdb setup finish /tmp/prod
expect enforce env -u VIKDB_ENDPOINTS vikdb token mode
stop_node

step "upgrade that node"
checksums=$(inside sha256sum "$settings" "$secret")
apt install /tmp/newer.deb
expect "$checksums" sha256sum "$settings" "$secret"

step "remove, and purge with the data and the archiver's token"
echo "VIKDB_TOKEN=archiver.secret" >"$root/etc/vikdb/backup.env"
apt remove vikdb
inside debconf-set-selections <<<"vikdb vikdb/remove-data boolean true"
apt purge vikdb
expect "" find / -xdev -path /tmp -prune -o -path /var/cache -prune -o -name '*vikdb*' -print

step "the package is good"
