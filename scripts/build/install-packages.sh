#!/usr/bin/env bash
# Installs Debian packages without starting or enabling the servers among them, since the tests start their own.
# Services that were installed before are left alone. Needs root.
#
#     scripts/build/install-packages.sh PACKAGE...
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

readonly servers=(etcd nginx patroni postgresql prometheus)
readonly policy=/usr/sbin/policy-rc.d

# Includes those that were set up by hand, whose programs may not be in PATH.
list_services() {
    local name file
    for name in "${servers[@]}"; do
        for file in {/etc,/run,/lib,/usr/local/lib}/systemd/system/"$name.service" "/etc/init.d/$name"; do
            if [ -e "$file" ]; then echo "$name"; fi
        done
    done | uniq
}

# A PostgreSQL service that is already enabled would also start the database of a newly installed version.
list_databases() {
    compgen -G '/etc/postgresql/*/*/start.conf' || true
}

disable() {
    if [ -e "/etc/init.d/$1" ]; then update-rc.d "$1" disable; fi
    if command -v systemctl >/dev/null; then systemctl --quiet disable "$1.service"; fi
    # The machine may have a policy of its own, which has let it start.
    if [ -d /run/systemd/system ]; then systemctl stop "$1.service"; fi
    echo "The service $1 is installed for the tests only, and is disabled."
}

# Also runs after a failure, which may come when some of the packages are already installed.
finish() {
    local name file
    set +e
    if grep -qs VIKDB_INSTALLING "$policy"; then rm "$policy"; fi
    for name in $(list_services | grep -vxF "$services_before"); do disable "$name"; done
    for file in $(list_databases | grep -vxF "$databases_before"); do echo manual >"$file"; done
}

services_before=$(list_services)
databases_before=$(list_databases)
trap finish EXIT

if [ ! -e "$policy" ]; then
    # It applies only to this installation, so it does no harm if a power cut leaves it behind.
    cat >"$policy" <<'END'
#!/bin/sh
[ -z "$VIKDB_INSTALLING" ] || exit 101
END
    chmod 755 "$policy"
fi
apt-get update -q
VIKDB_INSTALLING=1 DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"
