#!/usr/bin/env bash
# Describes the API of the VikClient that was last built in release mode.
#
#     Tests/Integration/Compatibility/client-api.sh OUTPUT.json
set -euo pipefail
cd "$(dirname "$0")/../../.."

flags=()
for map in .build/release/CNIO*.build/module.modulemap .build/checkouts/*/Sources/{CNIO*,_AtomicsShims}/include; do
    [ ! -d "$map" ] || { flags+=(-Xcc "-I$map") && map+=/module.modulemap; }
    [ ! -e "$map" ] || flags+=(-Xcc "-fmodule-map-file=$map")
done
tools=$(dirname "$(readlink -f "$(command -v "${SWIFT:-swift}")")")
"$tools/swift-api-digester" -dump-sdk -module VikClient -abort-on-module-fail -I .build/release/Modules "${flags[@]}" \
    -o "$1"
