#!/usr/bin/env bash
# Starts a cluster built from an earlier commit, and performs a rolling upgrade to this build under load.
#
#     scripts/upgrade-check.sh [COMMIT]      default: the latest tag
set -euo pipefail
cd "$(dirname "$0")/.."

swift=${SWIFT:-swift}
name=${1:-$(git describe --tags --abbrev=0 2>/dev/null || true)}
if [ -z "$name" ]; then
    echo "There is no tag yet: specify a commit, as in make upgrade-check COMMIT=HEAD~20" >&2
    exit 1
fi
commit=$(git rev-parse --verify "$name^{commit}")
readonly source=$PWD/.build-upgrade/$commit

# Cached, because a build takes minutes.
if [ ! -x "$source/vikdb" ]; then
    rm -rf "$source"
    mkdir -p "$source"
    git archive "$commit" | tar -x -C "$source"
    (cd "$source" && "$swift" build -c release --product vikdb)
    cp "$source/.build/release/vikdb" "$source/vikdb"
    rm -rf "$source/.build"
fi

"$swift" build -c release --build-tests
echo "== from $(git log -1 --format='%h %s' "$commit")"
VIK_OLD_VIKDB=$source/vikdb "$swift" test -c release --skip-build --disable-testable-imports --disable-xctest \
    --filter UpgradeTests
