#!/usr/bin/env bash
# Builds the API documentation as a web site in .build-docs/site: the public API of VikClient, and all types of VikDB
# and VikWire.
set -euo pipefail
cd "$(dirname "$0")/../.."

swift=${SWIFT:-swift}
readonly build=$PWD/.build-docs
readonly symbols=$build/symbols
mkdir -p "$symbols"

# Only the compiler still has the comments of internal types; a finished module does not. Its flags would rebuild
# everything in .build, so this has a build folder of its own.
"$swift" build --build-system native --scratch-path "$build" --target VikDB \
    -Xswiftc -emit-symbol-graph -Xswiftc -emit-symbol-graph-dir -Xswiftc "$symbols" \
    -Xswiftc -symbol-graph-minimum-access-level -Xswiftc internal \
    -Xswiftc -symbol-graph-skip-synthesized-members
"$swift" build --build-system native --scratch-path "$build" --target VikClient \
    -Xswiftc -emit-symbol-graph -Xswiftc -emit-symbol-graph-dir -Xswiftc "$symbols" \
    -Xswiftc -symbol-graph-skip-synthesized-members

# docc must be that of the compiler.
PATH="$(dirname "$(readlink -f "$(command -v "$swift")")"):$PATH"

# The node's layers are documented as one module, so that their comments can link to each other.
# A@B has what layer A adds to the types of layer B.
rm -rf "$build/VikDB"
mkdir "$build/VikDB"
for folder in Sources/VikDB/*/; do
    module=Vik$(basename "$folder")
    for graph in "$symbols/$module.symbols.json" "$symbols"/*@"$module.symbols.json"; do
        [ -f "$graph" ] || continue
        sed 's/"module":{"name":"[A-Za-z]*"/"module":{"name":"VikDB"/' "$graph" \
            >"$build/VikDB/$(basename "$graph" | tr @ +)"
    done
done

# Renders one module. Types of the modules given by `--dependency` become links.
render() {
    local module=$1
    shift
    mkdir -p "$build/$module"
    cp "$symbols/$module.symbols.json" "$build/$module/"
    docc convert "Sources/$module/$module.docc" --additional-symbol-graph-dir "$build/$module" \
        --output-path "$build/$module.doccarchive" --enable-experimental-external-link-support \
        --disable-parameters-and-returns-validation "$@"
}
render VikClient --warnings-as-errors
render VikWire
render VikDB --dependency "$build/VikWire.doccarchive"
rm -rf "$build/site"
docc merge "$build"/{VikClient,VikDB,VikWire}.doccarchive --synthesized-landing-page-name VikDB \
    --output-path "$build/site"

echo
echo "To read it, run    python3 -m http.server --bind localhost --directory $build/site 8000"
echo "and open           http://localhost:8000/documentation/"
