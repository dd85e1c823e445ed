#!/usr/bin/env bash
# Stands in for clang, so that BoringSSL's files do not each parse the same C++ headers again. Those are precompiled
# once for each set of flags, and the machine code stays the same. Every other call goes to clang unchanged.
set -euo pipefail

readonly clang=${VIKDB_CLANG:?scripts/release-settings.sh sets it}
# BoringSSL's own headers rename its symbols with a pragma, which a precompiled header would lose.
readonly headers=(algorithm array atomic iterator memory optional string_view type_traits utility)

flags=()
source=
output=
previous=
for argument in "$@"; do
    case $previous/$argument in
        -c/*) source=$argument ;;
        -o/*) output=$argument ;;
        -MF/* | -MT/* | */-c | */-o | */-MD | */-MF | */-MT) ;;
        *) flags+=("$argument") ;;
    esac
    previous=$argument
done
[[ $source == */CNIOBoringSSL/*.cc && $output == */CNIOBoringSSL.build/* ]] || exec "$clang" "$@"
# A macro that is defined before the first header may change what the headers declare.
[[ $(grep -m 1 -E '^#\s*(include|define|undef)' "$source") == *include* ]] || exec "$clang" "$@"

checksum=$(cksum <<<"${flags[*]}")
readonly header=${output%%/CNIOBoringSSL.build/*}/CNIOBoringSSL.build/common-${checksum%% *}.h

precompile() {
    flock 9 || return
    [ ! -e "$header.pch" ] || return 0
    printf '#include <%s>\n' "${headers[@]}" >"$header"
    "$clang" "${flags[@]}" -fpch-instantiate-templates -x c++-header "$header" -o "$header.pch"
} 9>"$header.lock"

if { precompile && "$clang" -include-pch "$header.pch" "$@"; } 2>/dev/null; then exit; fi
# It may be outdated, as after an upgrade of the system's headers. Any real error appears now.
rm -f "$header.pch"
exec "$clang" "$@"
