#!/usr/bin/env bash
# Installs Python packages in a dedicated virtual environment, unless they are already installed.
#
#     scripts/build/python-tools.sh DIRECTORY PACKAGE==VERSION...
set -euo pipefail

readonly directory=$1
shift
# An upgrade of Python leaves the environment without its interpreter, or without its packages.
if [ "$(cat "$directory/packages" 2>/dev/null)" = "$*" ] && "$directory/bin/python" -c 'import pip' 2>/dev/null; then
    exit 0
fi
python3 -m venv --clear "$directory"
"$directory/bin/pip" install --quiet --disable-pip-version-check "$@"
# Written last, so that an interrupted installation is retried.
echo "$*" >"$directory/packages"
