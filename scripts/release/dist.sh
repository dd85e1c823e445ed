#!/usr/bin/env bash
# Packages vikdb and vikbench as dist/vikdb-VERSION-linux-MACHINE.tar.gz, with a checksum. The tarball unpacks into a
# prefix such as /usr/local. The programs need only glibc, libstdc++ and zlib, which every machine has.
#
#     scripts/release/dist.sh
#     VIKDB_BINARIES=DIR scripts/release/dist.sh      packages the programs in DIR without building. Programs from `make build`
#                                             ship with Swift's libraries, and also need libdeflate and libcrypto
set -euo pipefail
cd "$(dirname "$0")/../.."

readonly swift=${SWIFT:-swift}
umask 022
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

# The linker prefers shared libraries, so it is given a folder with only static ones.
build() {
    local archives=$PWD/.build-dist/archives libraries package program needed
    libraries=$(pkg-config --variable=libdir libcrypto)
    mkdir -p "$archives"
    # Newer builds of libcrypto use zstd.
    ln -sf "$libraries"/lib{deflate,crypto,zstd}.a "$archives/"
    # zlib stays shared, but its own file would put the system's folder first in the search path.
    for package in zlib libdeflate libcrypto; do
        # SwiftPM does not read Libs.private, which a static link needs.
        needed=$(pkg-config --static --libs-only-l "$package")
        sed -e "s|^libdir=.*|libdir=$archives|" -e "s|^Libs:.*|Libs: -L\${libdir} $needed|" \
            "$libraries/pkgconfig/$package.pc" >"$archives/$package.pc"
    done
    for program in vikdb vikbench; do
        "$swift" build --build-system native -c release --scratch-path .build-dist --static-swift-stdlib \
            --disable-local-rpath --pkg-config-path "$archives" --product "$program"
    done
}

# Prints the licences of the linked libraries, as their terms require.
print_licences() {
    local file
    for file in "$packages"/*/{LICENSE,NOTICE}* /usr/share/doc/{zlib1g,libdeflate,libssl,libzstd}-dev/copyright \
        "$(dirname "$(readlink -f "$(command -v "$swift")")")/../share/swift/LICENSE.txt"; do
        [ -e "$file" ] || continue
        printf '==== %s\n\n' "$(basename "$(dirname "$file")")"
        cat "$file"
        echo
    done
}

# Bundles the libraries that a program loads from outside the system folders, since other machines lack them.
pack_libraries() {
    local library folder=$prefix/lib/vikdb libraries
    libraries=$(ldd "$1" | awk '$2 == "=>" && $3 ~ /^\// && $3 !~ /^(\/usr)?\/lib(64)?\// { print $3 }')
    [ -n "$libraries" ] || return 0
    mkdir -p "$folder"
    while read -r library; do
        strip --strip-unneeded -o "$folder/$(basename "$library")" "$library"
    done <<<"$libraries"
    patchelf --set-rpath "\$ORIGIN/../lib/vikdb" "$1"
}

if [ -n "${VIKDB_BINARIES:-}" ]; then
    programs=$VIKDB_BINARIES packages=.build/checkouts
else
    build
    programs=.build-dist/release packages=.build-dist/checkouts
fi

version=$("$programs/vikdb" -version)
name=vikdb-${version#vikdb }-linux-$(uname -m)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
prefix=$work/$name
mkdir -p "$prefix"/{bin,share/man/man1,share/doc/vikdb,lib/systemd/system,lib/sysusers.d}
mkdir -p "$prefix"/share/{bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}

for program in vikdb vikbench; do
    strip -o "$prefix/bin/$program" "$programs/$program"
    pack_libraries "$prefix/bin/$program"
    glibc=$(objdump -T "$prefix/bin/$program" | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -n 1)
    echo "$program: $(stat -Lc %s "$programs/$program") bytes, stripped $(stat -c %s "$prefix/bin/$program")," \
        "for glibc ${glibc#GLIBC_} or later"
    completion() { "$programs/$program" --generate-completion-script "$1"; }
    completion bash >"$prefix/share/bash-completion/completions/$program"
    completion zsh >"$prefix/share/zsh/site-functions/_$program"
    completion fish >"$prefix/share/fish/vendor_completions.d/$program.fish"
done
scripts/docs/manual.py "$programs/vikdb" >"$prefix/share/man/man1/vikdb.1"
scripts/docs/manual.py "$programs/vikbench" storage >"$prefix/share/man/man1/vikbench.1"
cp deploy/service/vikdb.service deploy/service/vikdb-backup.service "$prefix/lib/systemd/system/"
cp deploy/service/sysusers.conf "$prefix/lib/sysusers.d/vikdb.conf"
cp -r LICENSE {README,CHANGELOG,SECURITY,proto-spec}.md docs deploy/service/vikdb.conf "$prefix/share/doc/vikdb/"
# The manual links to these by relative paths.
cp --parents deploy/monitoring/{prometheus.yaml,alerts.yaml,grafana-dashboard.json} deploy/service/*.service \
    deploy/{containers.md,restore-drill.sh} deploy/{kubernetes,proxies}/* examples/* clients/examples/* \
    clients/go/{README.md,example_test.go} clients/python/{README.md,examples/*.py} \
    Sources/VikClient/VikClient.docc/*.md "$prefix/share/doc/vikdb/"
print_licences >"$prefix/share/doc/vikdb/LICENSES-OF-LIBRARIES"

mkdir -p dist
rm -f dist/vikdb* dist/SHA256SUMS
tar --create --directory "$work" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner \
    --mode=u=rwX,go=rX "$name" | gzip -9n >"dist/$name.tar.gz"
(cd dist && sha256sum "$name.tar.gz" >SHA256SUMS)
ls "dist/$name.tar.gz"
