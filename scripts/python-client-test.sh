#!/usr/bin/env bash
# Runs the tests of clients/python against real nodes. The first run installs pytest, httptools and web servers.
#
#     scripts/python-client-test.sh [PYTEST-ARGUMENT…]
#     VIKDB_BINARIES=DIR scripts/python-client-test.sh      tests with the `vikdb` in DIR instead of the last build
set -euo pipefail
cd "$(dirname "$0")/.."

binaries=$(realpath -m "${VIKDB_BINARIES:-.build/release}")
readonly binaries tools=$PWD/.build-python-client client=${VIKDB_PYTHON_CLIENT:-clients/python}
# Otherwise the tests would quietly use a `vikdb` that is installed on this machine.
if [ ! -x "$binaries/vikdb" ]; then
    echo "There is no $binaries/vikdb: run make build first." >&2
    exit 1
fi
# These versions still run on Python 3.10.
scripts/build/python-tools.sh "$tools" httptools==0.9.0 pytest==9.2.0 \
    fastapi==0.162.5 gevent==26.9.0 gunicorn==27.0.1 uvicorn==0.54.0

# shellcheck source=scripts/test/test-environment.sh
source scripts/test/test-environment.sh
cd "$client"
PATH=$binaries:$PATH PYTHONPATH=$PWD/src exec "$tools/bin/python" -m pytest --quiet "$@"
