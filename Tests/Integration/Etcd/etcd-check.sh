#!/usr/bin/env bash
# Checks the routes of etcd's JSON gateway with real clients, against three ./vikdb processes and beside a real etcd.
#
#     Tests/Integration/Etcd/etcd-check.sh                 everything, in about a quarter of an hour
#     Tests/Integration/Etcd/etcd-check.sh --quick         without Patroni and PostgreSQL, in one
#     VIK_SEED=7 VIK_REQUESTS=100000 Tests/Integration/Etcd/etcd-check.sh --quick
set -euo pipefail
cd "$(dirname "$0")/../../.."

readonly tools=$PWD/.build-etcd
export PYTHONDONTWRITEBYTECODE=1

# Debian's Python, because Patroni runs as another user, who may be unable to read one in a home directory.
PATH=/usr/bin:$PATH scripts/build/python-tools.sh "$tools" etcd3gw==2.8.0 oslotest==6.2.0 ddt==1.7.2 tooz==9.2.0 \
    'patroni[etcd3]==4.1.5' psycopg2-binary==2.9.13

"$tools/bin/python" Tests/Integration/Etcd/clients.py
"$tools/bin/python" Tests/Integration/Etcd/authentication.py
"$tools/bin/python" Tests/Integration/Etcd/errors.py "$@"
"$tools/bin/python" Tests/Integration/Etcd/differential.py "${VIK_SEED:-1}" "${VIK_REQUESTS:-3000}"
[ "${1:-}" != --quick ] || exit 0
"$tools/bin/python" Tests/Integration/Etcd/failovers.py "$tools/bin"
"$tools/bin/python" Tests/Integration/Etcd/failovers.py /usr/bin
