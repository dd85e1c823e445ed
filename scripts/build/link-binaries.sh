#!/usr/bin/env bash
# Symlinks the release binaries into the repository root, where the guide runs them.
set -euo pipefail
cd "$(dirname "$0")/../.."

products=$(scripts/build/swift-build.sh --show-bin-path)
for program in vikdb vikbench; do
    [ -x "$products/$program" ] || continue
    ln -sfn "${products#"$PWD/"}/$program" "$program"
done
