#!/usr/bin/env bash
# Builds an earlier commit, unless that was done before, and prints the folder with its `vikdb` and `VikClient.json`,
# a description of the client's API.
#
#     Tests/Integration/Compatibility/earlier-build.sh [COMMIT]      default: the last release
#
# It builds in .build, to share the compiled dependencies. The next build there compiles VikDB's own sources again.
set -euo pipefail
cd "$(dirname "$0")/../../.."

last_release=$(cat scripts/release/last-release.txt)
if ! commit=$(git rev-parse --quiet --verify "${1:-$last_release}^{commit}"); then
    echo "The commit ${1:-$last_release} is not in this repository; in a shallow clone, run git fetch --unshallow" >&2
    exit 1
fi
readonly folder=$PWD/.build-upgrade/$commit

if [ ! -x "$folder/vikdb" ]; then
    rm -rf "$folder"
    mkdir -p "$folder/source"
    git archive "$commit" | tar -x -m -C "$folder/source"
    # The checks need its behaviour, not its speed, and optimising it would take most of the time.
    sed -i '/^let strict = /s/$/ + [.unsafeFlags(["-Onone", "-Xfrontend", "-gnone"])]/' "$folder/source/Package.swift"
    # A cached build plan could be this checkout's, and the checks would then compare it with itself.
    scripts/build/swift-build.sh --product vikdb --package-path "$folder/source" --scratch-path .build \
        --disable-build-manifest-caching >&2
    [ ! -d "$folder/source/Sources/VikClient" ] ||
        Tests/Integration/Compatibility/client-api.sh "$folder/VikClient.json"
    mv .build/release/vikdb "$folder/vikdb"
    rm -rf "$folder/source"
fi
echo "$folder"
