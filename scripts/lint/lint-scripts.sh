#!/usr/bin/env bash
# Checks the code that is not Swift, except for the files in scripts/lint-exempt.txt.
#
#     language       linter        type checker, outside Tests
#     shell          shellcheck
#     Python         ruff          mypy
#     JavaScript     deno lint     tsc, on JSDoc annotations
#
# `scripts/prerequisites.sh lint` installs what this needs. The first run also installs tools from PyPI.
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly tools=$PWD/.build-python
# Debian's ESLint cannot parse private class members, so Deno lints the JavaScript.
# mypy needs httptools and pytest for the types that the Python client imports.
scripts/build/python-tools.sh "$tools" ruff==0.17.8 mypy==2.5.0 deno==2.9.8 httptools==0.9.0 pytest==9.2.0

# Uses find rather than git, so that this also works in a source archive.
list_files() {
    find .ci Sources Tests clients/swift-example clients/web deploy docs examples scripts -type f \
        -not -path '*/.build*' -not -name '*.swift' | grep -vxFf scripts/lint-exempt.txt | sort
}

# Prints the extension of a file or, if it has none, the one that its interpreter implies.
extension_of() {
    local name=${1##*/} first_line=
    if [[ $name == *.* ]]; then
        echo "${name##*.}"
        return
    fi
    read -r first_line <"$1" || true
    case $first_line in
        '#!'*python*) echo py ;;
        '#!'*[/\ ]sh | '#!'*[/\ ]sh\ * | '#!'*bash*) echo sh ;;
    esac
}

shell=() python=() python_sources=() javascript=() javascript_sources=()
while read -r file; do
    case $(extension_of "$file") in
        sh) shell+=("$file") ;;
        py)
            python+=("$file")
            # The API check is typed like a source file.
            [[ $file == *Tests/* && $file != Tests/Integration/API/* ]] || python_sources+=("$file")
            ;;
        js | mjs)
            javascript+=("$file")
            [[ $file == Tests/* ]] || javascript_sources+=("$file")
            ;;
    esac
done < <(list_files)

status=0
scripts/lint/path-check.py || status=1

shellcheck --format gcc "${shell[@]}" || status=1

"$tools/bin/ruff" check --quiet --no-cache --output-format concise --line-length 120 --select E,F,W,B \
    "${python[@]}" || status=1
MYPYPATH=clients/python/src "$tools/bin/mypy" --cache-dir "$tools/cache" --no-error-summary --follow-imports silent \
    --disallow-untyped-defs --scripts-are-modules "${python_sources[@]}" || status=1

# The Python client has stricter rules, in its pyproject.toml.
"$tools/bin/ruff" check --quiet --no-cache --output-format concise clients/python || status=1
"$tools/bin/ruff" format --quiet --no-cache --diff clients/python || status=1
"$tools/bin/mypy" --cache-dir "$tools/client-cache" --no-error-summary --config-file clients/python/pyproject.toml \
    clients/python/src || status=1
# Users paste the examples of its README into typed programs.
rm -rf "$tools/readme" && mkdir "$tools/readme"
awk -v folder="$tools/readme" '/^```/ { count += is_code = $0 == "```python"; next }
    is_code { print >(folder "/example" count ".py") }' clients/python/README.md
MYPYPATH=clients/python/src "$tools/bin/mypy" --cache-dir "$tools/cache" --no-error-summary --follow-imports silent \
    --check-untyped-defs "$tools/readme" || status=1

DENO_DIR=$tools/deno DENO_NO_UPDATE_CHECK=1 "$tools/bin/deno" lint --quiet --compact --no-config \
    --rules-include=eqeqeq,no-eval,no-throw-literal "${javascript[@]}" || status=1
# tsc reports errors only in files with this comment, which leaves out the exempt files that they import.
for file in "${javascript_sources[@]}"; do
    if [ "$(head -n 1 "$file")" != '// @ts-check' ]; then
        echo "$file:1: error: the first line must be // @ts-check"
        status=1
    fi
done
tsc --allowJs --noEmit --strict --noUnusedLocals --skipLibCheck --target es2022 --module es2022 \
    --lib es2022,dom,dom.iterable --incremental --tsBuildInfoFile "$tools/tsc-cache" \
    "${javascript_sources[@]}" || status=1

scripts/lint/lint-examples.sh || status=1

# Ruff limits the lines of Python.
if LC_ALL=C.UTF-8 grep -HnE '^.{121}' "${shell[@]}" "${javascript[@]}" |
    sed -E 's/^([^:]*:[0-9]+):.*/\1: error: more than 120 columns/'; then
    status=1
fi
exit "$status"
