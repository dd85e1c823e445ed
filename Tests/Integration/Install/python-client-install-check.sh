#!/usr/bin/env bash
# Installs clients/python into fresh virtual environments, from a wheel and from a git URL. In each it runs the first
# and the last example of its README, against nodes of the `vikdb` on PATH. Part of install-check.sh.
#
#     Tests/Integration/Install/python-client-install-check.sh REPOSITORY
#         REPOSITORY is the absolute path of a git repository of VikDB
set -euo pipefail

readonly repository=${1:?usage: Tests/Integration/Install/python-client-install-check.sh REPOSITORY}
readonly package=$repository/clients/python
work=$(mktemp -d)
readonly work
trap 'rm -rf "$work"' EXIT
cd "$work"
unset PYTHONPATH
# The cache would keep a wheel of the temporary repository.
export PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1

# Prints the README's Python example with this number.
example() {
    awk -v number="$1" '/^```/ { inside = $0 == "```python" && ++count == number; next } inside' "$package/README.md"
}

check() {
    local environment=$1 source=$2
    "$environment/bin/pip" install --quiet "$source"
    # Before pytest is installed, which the client itself must not need.
    "$environment/bin/python" -c 'import os, vikdb; os.stat(vikdb.__path__[0] + "/py.typed")'
    "$environment/bin/pip" install --quiet pytest==9.2.0
    "$environment/bin/python" -m pytest --quiet --basetemp "$work/pytest" test_examples.py
}

{
    echo 'def test_the_first_example_runs(vikdb_cluster):'
    example 1 | sed 's/^/    /'
    example "$(grep -c '^```python' "$package/README.md")"
} >test_examples.py

python3 -m venv from-wheel
from-wheel/bin/pip wheel --quiet --no-deps --wheel-dir wheels "$package"
check from-wheel wheels/vikdb-*.whl

python3 -m venv from-git
check from-git "git+file://$repository#subdirectory=clients/python"
