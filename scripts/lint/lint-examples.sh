#!/usr/bin/env bash
# Runs each language's usual formatter and checker on the Go client and on clients/examples. Part of
# scripts/lint/lint-scripts.sh, which installs Deno.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly deno=$PWD/.build-python/bin/deno java_tools=$PWD/.build-java
export DENO_DIR=$PWD/.build-python/deno DENO_NO_UPDATE_CHECK=1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
status=0

if gofmt -d clients/go scripts/measure | grep .; then status=1; fi
(cd clients/go && GOCACHE=$OLDPWD/.build-go/cache GOFLAGS=-buildvcs=false go vet ./...) || status=1

cd clients/examples
"$deno" fmt --quiet --no-config --line-width 120 --check example.mjs || status=1
"$deno" lint --quiet --compact --no-config example.mjs || status=1
"$deno" check --quiet --no-config example.mjs || status=1

javac -Xlint:all -Werror -d "$work" VikDB.java || status=1
# Debian does not have this formatter.
if [ ! -x "$java_tools/bin/google-java-format" ] && command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --root-prefix "$work/mamba" --prefix "$java_tools" \
        --override-channels --channel conda-forge google-java-format=1.35.0
fi
if [ -x "$java_tools/bin/google-java-format" ]; then
    JAVA_HOME=$java_tools/lib/jvm CONDA_PREFIX=$java_tools "$java_tools/bin/google-java-format" VikDB.java |
        diff - VikDB.java || status=1
else
    echo "The format of VikDB.java was not checked: install micromamba, which fetches google-java-format." >&2
    [ "${CI:-}" != true ] || status=1
fi
exit "$status"
