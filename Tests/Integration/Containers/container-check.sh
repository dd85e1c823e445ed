#!/usr/bin/env bash
# Builds the image on base images made here, and follows the manual with it. Needs root, but no container runtime.
#
#     Tests/Integration/Containers/container-check.sh                     everything
#     Tests/Integration/Containers/container-check.sh image compose       some of: image, compose, kubernetes, recovery
#     VIKDB_BINARIES=.build/release …-check.sh        packs these programs instead of compiling in the image
#     BUILD_FLAGS='-v /mirror:/mirror' DEBIAN_MIRROR=http://… …-check.sh       for buildah and debootstrap
set -euo pipefail
cd "$(dirname "$0")/../../.."

if [ "$(id -u)" != 0 ]; then
    echo "This needs root: sudo make container-check" >&2
    exit 1
fi
readonly cache=$PWD/.build-containers base=docker.io/library/debian:trixie-slim
export PATH=$cache/tools/bin:$PATH:/usr/sbin PYTHONDONTWRITEBYTECODE=1 BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker
read -ra build_flags <<<"${BUILD_FLAGS:-}"
mkdir -p "$cache"
work=$(mktemp -d "$cache/run-XXXXXX")
trap 'rm -rf "$work"' EXIT

install_tools() {
    if ! command -v micromamba >/dev/null; then
        echo "Please install micromamba, which fetches Kubernetes from conda-forge, then try again." >&2
        exit 1
    fi
    micromamba create --quiet --yes --root-prefix "$cache/mamba" --prefix "$cache/tools" --override-channels \
        --channel conda-forge kubernetes-server=1.34 kubernetes-client=1.34 etcd docker-compose actionlint
}

# Its own storage keeps the stand-ins away from this machine's images. TMPDIR holds the compiler's cache.
builder() { TMPDIR=$cache buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }

build() { builder bud --pull-never -f "$PWD/deploy/Containerfile" "${build_flags[@]}" "$@"; }

# Arguments: the image's name, and a list of packages.
make_base_image() {
    local tree=$cache/debian-$2 container
    if [ ! -d "$tree" ]; then
        unshare --mount debootstrap --variant=minbase --include="$2" trixie "$work/tree" \
            "${DEBIAN_MIRROR:-http://deb.debian.org/debian}" | tail -n 1
        rm "$work"/tree/var/cache/apt/archives/*.deb
        mv "$work/tree" "$tree"
    fi
    container=$(builder from scratch)
    builder add --quiet "$container" "$tree" /
    builder config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin:/swift/bin "$container"
    builder commit --quiet --rm "$container" "$1"
}

# Compiles with this machine's Swift against Debian 13, whose libraries are newer than those of the default builder.
compile() {
    local resources container target
    resources=$("${SWIFT:-swift}" -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
    build_flags+=(--volume "$(readlink -f "$resources/../.."):/swift:ro")
    make_base_image localhost/swift ca-certificates,g++,binutils-gold,git,libcurl4t64,libedit2,libncurses6,libxml2
    for target in build compiled; do
        build --layers --build-arg BUILDER=localhost/swift --target "$target" --tag "$target" .
    done
    builder run "$(builder from --pull-never compiled)" -- vikdb -version
    container=$(builder from --pull-never build)
    builder run "${build_flags[@]}" "$container" -- \
        sh -ec 'scripts/prerequisites.sh deb >/dev/null; scripts/release/deb.sh'
    dist=$(builder mount "$container")/source/dist
    dpkg-deb --field "$dist"/*.deb Depends | grep -E 'libc6 \(>= 2\.(3[89]|4.)\)'
}

[ -x "$cache/tools/bin/actionlint" ] || install_tools
actionlint
make_base_image "$base" hostname
dist=dist packages=
if [ -n "${VIKDB_BINARIES:-}" ]; then
    make dist
    packages=libdeflate0
else
    compile
fi
build --build-arg PACKAGES="$packages" --tag vikdb "$dist"
ln -s "$(builder mount "$(builder from --pull-never vikdb)")" "$work/root"
builder inspect --type image vikdb >"$work/image.json"

[ $# -gt 0 ] || set -- image compose kubernetes recovery
for part in "$@"; do
    # These namespaces have no route out, and take all their processes with them.
    unshare --net --mount --pid --fork --kill-child --mount-proc \
        python3 Tests/Integration/Containers/check.py "$work" "$part"
done
