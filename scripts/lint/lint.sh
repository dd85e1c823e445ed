#!/usr/bin/env bash
# Runs the static checks: source formatting, and the rules in Tests/Tools/VikLint for layers, names, documents and long lines.
# scripts/lint/lint-scripts.sh checks the shell, Python and JavaScript. Prints each finding with its file and line.
set -euo pipefail
cd "$(dirname "$0")/../.."

status=0
scripts/lint/swift-format.sh lint --strict || status=1
[ "${1:-}" = --no-build ] || scripts/build/swift-build.sh --quiet --product VikLint
.build/release/VikLint || status=1
scripts/lint/lint-scripts.sh || status=1
exit "$status"
