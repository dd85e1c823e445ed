#!/usr/bin/env bash
# Tests the page at /ui end to end, in headless Chromium, against three ./vikdb nodes. First checks who gets in.
#
#     Tests/Integration/WebUI/ui-check.sh                  writes screenshots to docs/images
#     Tests/Integration/WebUI/ui-check.sh DIRECTORY        writes them to DIRECTORY; see --help for all options
set -euo pipefail
cd "$(dirname "$0")/../../.."

if [ ! -x vikdb ]; then
    echo "./vikdb is missing: run make build first" >&2
    exit 1
fi
for program in chromium chromedriver; do
    if ! command -v "$program" >/dev/null; then
        echo "$program is missing; on Debian: apt-get install chromium chromium-driver" >&2
        exit 1
    fi
done
# Without this SWIFT_BACKTRACE setting, a crashing node takes seconds to exit.
export SWIFT_BACKTRACE=enable=no PYTHONDONTWRITEBYTECODE=1
# These namespaces have no route out, and take all their processes with them.
unshare --user --map-root-user --net --mount --pid --fork --kill-child --mount-proc \
    python3 Tests/Integration/WebUI/exposure.py
exec python3 Tests/Integration/WebUI/check.py "$@"
