#!/usr/bin/env bash
# The release build that running, testing and every check share. Its arguments are those of `swift build`.
set -euo pipefail

# shellcheck source=scripts/build/release-settings.sh
source "$(dirname "$0")/release-settings.sh"
exec "${SWIFT:-swift}" build -c release "${release_flags[@]}" "$@"
