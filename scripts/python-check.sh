#!/usr/bin/env bash
# Lints the Python files with ruff, and checks the types of those outside Tests with mypy.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly tools=$PWD/.build-python
# Older than this check. Do not add to the list.
readonly exempt=(
    Tests/Page/{browser,check,load}.py
    scripts/manual.py
    scripts/measure/{cluster,cold-keys,etcd,growth,instructions,lifetimes,load,peers,snapshot,table}.py
    scripts/measure/{transactions,watchers}.py
)

scripts/python-tools.sh "$tools" ruff==0.17.8 mypy==2.5.0
mapfile -t files < <(git ls-files --cached --others --exclude-standard '*.py' "${exempt[@]/#/:!}")
mapfile -t sources < <(printf '%s\n' "${files[@]}" | grep -v '^Tests/')

"$tools/bin/ruff" check --no-cache --line-length 120 --select E,F,W,B "${files[@]}"
"$tools/bin/mypy" --cache-dir "$tools/cache" --follow-imports silent --disallow-untyped-defs "${sources[@]}"
