#!/usr/bin/env bash
# Builds dist/vikdb_VERSION_ARCHITECTURE.deb from the tarball that scripts/release/dist.sh produces.
set -euo pipefail
cd "$(dirname "$0")/../.."

tarball=$(ls dist/vikdb-*-linux-"$(uname -m)".tar.gz)
version=$(basename "$tarball")
version=${version#vikdb-}
version=${version%-linux-*}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
readonly source=$work/vikdb
mkdir -p "$source/tarball"
cp -r deploy/debian "$source/"
tar --extract --file "$tarball" --directory "$source/tarball" --strip-components=1
cat >"$source/debian/changelog" <<END
vikdb ($version-1) stable; urgency=medium

  * See /usr/share/doc/vikdb/changelog.gz.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -uR -d "@$SOURCE_DATE_EPOCH")
END

(cd "$source" && dpkg-buildpackage --build=binary --no-sign)
mv "$work"/vikdb_*.deb dist/
# Only Debian's own archive needs a new package to close a bug report that requests it.
lintian --fail-on error,warning --suppress-tags initial-upload-closes-no-bugs dist/vikdb_*.deb
(cd dist && sha256sum vikdb*.{tar.gz,deb} >SHA256SUMS)
ls dist/vikdb_*.deb
