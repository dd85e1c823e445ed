#!/usr/bin/env bash
# Checks that programs written for an earlier VikClient still compile. The tool also reports declarations with package
# access, which no other package can use, and changes that break no call; compat-allowlist.txt lists those.
#
#     Tests/Integration/Compatibility/compat-check.sh [COMMIT]      default: the last release
set -euo pipefail
cd "$(dirname "$0")/../../.."

readonly swift=${SWIFT:-swift}
earlier=$(Tests/Integration/Compatibility/earlier-build.sh "$@")
scripts/build/swift-build.sh --product vikdb
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
Tests/Integration/Compatibility/client-api.sh "$work/VikClient.json"

tools=$(dirname "$(readlink -f "$(command -v "$swift")")")
"$tools/swift-api-digester" -diagnose-sdk -input-paths "$earlier/VikClient.json" -input-paths "$work/VikClient.json" \
    -o "$work/report"
test -s "$work/report"
if grep -vE '^(/\*.*\*/)?$' "$work/report" | grep -vxFf Tests/Integration/Compatibility/compat-allowlist.txt; then
    echo "These changes break programs that use VikClient." >&2
    exit 1
fi
echo "VikClient's API is compatible."
