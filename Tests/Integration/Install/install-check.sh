#!/usr/bin/env bash
# Tries the ways to install VikDB, in a temporary directory. It has two parts:
#
#     programs      `swift package experimental-install`, the Debian package and the Python client. Needs `make build`.
#     dependency    a package that depends on this one: the examples on the first page of VikClient's documentation,
#                   `vikdb` by a git URL, and clients/swift-example. It builds everything that it needs.
#
#     Tests/Integration/Install/install-check.sh [PART]               default: both
#     VIKDB_PORT=9080 Tests/Integration/Install/install-check.sh      uses the six ports from 9080 on
set -euo pipefail
cd "$(dirname "$0")/../../.."

readonly part=${1:-both}
case $part in
    programs | dependency | both) ;;
    *)
        echo "usage: Tests/Integration/Install/install-check.sh [programs|dependency]" >&2
        exit 2
        ;;
esac

readonly swift=${SWIFT:-swift} page=Sources/VikClient/VikClient.docc/VikClient.md
export VIKDB_PORT=${VIKDB_PORT:-21280}
work=$(mktemp -d)
readonly work repository=$work/VikDB app=$work/app
cluster=

stop_cluster() {
    [ -n "$cluster" ] || return 0
    kill -TERM "$cluster" 2>/dev/null || true
    wait "$cluster" || true
    cluster=
}
trap 'stop_cluster; rm -rf "$work"' EXIT

step() { printf '\n== %s\n' "$*"; }

# Starts three nodes of the given program, writes at one and reads at another. The nodes keep running.
start_cluster() {
    stop_cluster
    rm -rf "$repository/data"
    ln -sfn "$1" "$repository/vikdb"
    : >"$work/cluster.log"
    "$repository/scripts/run-cluster.sh" </dev/null >"$work/cluster.log" &
    cluster=$!
    # That script has a time limit, and reports its own errors.
    until grep -o "The cluster is ready" "$work/cluster.log"; do
        kill -0 "$cluster"
        sleep 0.1
    done
    "$1" put installed "$1" -endpoints "http://localhost:$VIKDB_PORT" >/dev/null
    diff <(echo "$1") <("$1" get installed -endpoints "http://localhost:$((VIKDB_PORT + 4))")
}

# Prints the code blocks of a page in one language, from the given number to another, or to the last.
blocks() {
    awk -v fence="\`\`\`$2" -v first="$3" -v last="${4:-1000}" \
        '/^```/ { inside = $0 == fence && ++count >= first && count <= last; next } inside' "$1"
}

check_programs() {
    step "swift package experimental-install"
    (
        # shellcheck source=scripts/build/release-settings.sh
        source scripts/build/release-settings.sh
        XDG_CONFIG_HOME=$work "$swift" package "${release_flags[@]}" experimental-install --product vikdb
    )
    start_cluster "$work/swiftpm/bin/vikdb"

    step "make deb, with the programs of make build"
    VIKDB_BINARIES=$PWD/.build/release make --no-print-directory -C "$repository" deb
    dpkg-deb --extract "$repository"/dist/vikdb_*.deb "$work/root"
    start_cluster "$work/root/usr/bin/vikdb"
    stop_cluster

    step "the Python client, from a wheel and by a git URL"
    PATH=$PWD/.build/release:$PATH Tests/Integration/Install/python-client-install-check.sh "$repository"
}

# Other packages get version ranges. The shared cache would keep a copy of the temporary repository.
swift_in_app() {
    env -u VIKDB_PINNED "$swift" "$@" --quiet --package-path "$app" --cache-path "$work/cache" \
        --build-system native -debug-info-format none
}

# Builds the examples of $work/NAME.md as $work/NAME.
build_examples() {
    # The example's key must not expire before it is scanned, however busy the machine is.
    blocks "$work/$1.md" swift 2 | sed 's|after(.seconds(2))|after(.seconds(10))|' |
        sed "s|:8080\"|:$VIKDB_PORT\"|; s|:8082\"|:$((VIKDB_PORT + 2))\"|; s|:8084\"|:$((VIKDB_PORT + 4))\"|" \
            >"$app/Sources/hello/main.swift"
    swift_in_app build --product hello
    cp "$app/.build/debug/hello" "$work/$1"
}

check_dependency() {
    local examples
    step "VikClient by a path"
    mkdir -p "$app/Sources/hello"
    blocks "$page" swift 1 1 >"$app/Package.swift"
    cp "$page" "$work/current.md"
    git show "$(cat scripts/release/last-release.txt):$page" >"$work/released.md"
    for examples in released current; do build_examples "$examples"; done

    step "vikdb by a git URL"
    sed -i "s|name: \"VikDB\", path: \"../VikDB\"|url: \"file://$repository\", branch: \"main\"|" "$app/Package.swift"
    grep -q file:// "$app/Package.swift"
    swift_in_app build --product vikdb

    for examples in released current; do
        step "the $examples examples of VikClient"
        start_cluster "$app/.build/debug/vikdb"
        timeout 60 "$work/$examples" | tee "$work/output"
        diff <(blocks "$work/$examples.md" text 1) "$work/output"
    done
    if grep -E 'swift-configuration|swift-service-lifecycle' "$app/Package.resolved"; then
        echo "Those packages are fetched without the trait Services." >&2
        exit 1
    fi

    step "the example service"
    # It takes the place of the first package, whose compiled dependencies it reuses.
    rm -r "$app/Sources" "$app/Package.resolved"
    cp -r "$repository"/clients/swift-example/* "$app"
    VIKDB_REPOSITORY=file://$repository VIKDB_ENDPOINTS=http://localhost:$VIKDB_PORT swift_in_app test
    stop_cluster
    PATH=$app/.build/debug:$PATH PYTHONPATH=scripts/measure python3 -B "$app/Tests/outages.py" mailer
}

# The working tree as a repository of its own, so that uncommitted changes are tested too.
git init --quiet --initial-branch main "$repository"
git ls-files -z --cached --others --exclude-standard | tar --create --null --ignore-failed-read --files-from - |
    tar --extract --directory "$repository"
git -C "$repository" add --all
git -C "$repository" -c user.name=VikDB -c user.email=vikdb@localhost commit --quiet --no-gpg-sign --message VikDB

[ "$part" = dependency ] || check_programs
[ "$part" = programs ] || check_dependency
step "the installations work"
