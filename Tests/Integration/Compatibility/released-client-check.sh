#!/usr/bin/env bash
# Runs the Python tests of the last release against this client, without those in released-test-exclusions.txt.
set -euo pipefail
cd "$(dirname "$0")/../../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git -c tar.umask=022 archive "$(cat scripts/release/last-release.txt)" | tar -x -C "$work"
rm -r "$work/clients/python/src"
cp -r clients/python/src "$work/clients/python"
mapfile -t exclusions < <(grep -e '^--' Tests/Integration/Compatibility/released-test-exclusions.txt)
VIKDB_PYTHON_CLIENT=$work/clients/python scripts/python-client-test.sh "${exclusions[@]}" "$@"
