#!/usr/bin/env bash
# Adds a folder to Tests/Fixtures, written by this build, after a format or the protocol has changed.
#
#     scripts/test/new-fixture.sh store-log1-tables9-manifest1      stores
#     scripts/test/new-fixture.sh protocol-9                        the samples in GoldenSamples that no folder has yet
#     scripts/test/new-fixture.sh archive-2                         an archive
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly name=${1:-}
case $name in
    store-*) writer=FixtureWritingTests ;;
    archive-*) writer=ArchiveTests/anArchiveInTheCurrentFormatIsRestored ;;
    protocol-*) writer=GoldenTests/goldenFileInTheCurrentFormatRoundTrips ;;
    *)
        echo "Name a folder that begins with store-, archive- or protocol-, as in $0 protocol-9" >&2
        exit 2
        ;;
esac
if [ -e "Tests/Fixtures/$name" ]; then
    echo "Tests/Fixtures/$name exists, and a fixture never changes: choose another name" >&2
    exit 1
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
VIK_NEW_FIXTURE=$work/fixture make suite NAME="$writer"
find "$work/fixture" -name lock -delete
mv "$work/fixture" "Tests/Fixtures/$name"
echo "Wrote Tests/Fixtures/$name. Describe it in Tests/Fixtures/README.md."
