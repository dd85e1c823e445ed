# shellcheck shell=bash
# Keeps the user's settings away from the tests, for scripts that source this file. They do so after their builds and
# downloads, which need those settings.

# A token, a proxy or a remote must not take a test to a real server. The others change what common programs do.
for variable in $(compgen -e); do
    case $variable in
        VIKDB_* | *_proxy | *_PROXY | RCLONE_* | AWS_* | GIT_* | CURL_* | NODE_OPTIONS | PYTHON* | PYTEST_* | \
            LANGUAGE | *COLOR* | COLUMNS | LINES | BASH_ENV | CDPATH | POSIXLY_CORRECT | \
            NOTIFY_SOCKET | WATCHDOG_* | JOURNAL_STREAM)
            unset "$variable"
            ;;
    esac
done
export LC_ALL=C.UTF-8 TZ=UTC TERM=xterm SHELL=/bin/sh PATH=$PATH:/usr/sbin:/sbin PYTHONDONTWRITEBYTECODE=1
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 RCLONE_CONFIG=/dev/null CURL_HOME=$PWD/scripts/test/runner

# The tests run programs from their directories, and put the paths into commands, LD_PRELOAD and socket addresses.
is_usable_temporary_directory() {
    local probe status=0
    # The runner adds a folder for each job, whose own script may source this file again.
    [[ $1 =~ ^[A-Za-z0-9_./-]{1,40}(/vikdb-[a-z0-9_]{8})?$ ]] || return
    probe=$(mktemp -q -p "$1") || return
    chmod +x "$probe"
    [ -x "$probe" ] || status=1
    rm "$probe"
    return "$status"
}

choose_temporary_directory() {
    local candidate directory
    for candidate in "${TMPDIR:-/tmp}" /tmp /var/tmp; do
        directory=$(realpath -m "$candidate")
        if is_usable_temporary_directory "$directory"; then
            [ "$candidate" = "${TMPDIR:-/tmp}" ] || echo "The tests use $directory instead." >&2
            export TMPDIR=$directory
            return
        fi
        echo "The tests cannot use $candidate: TMPDIR must be writable, executable, and a short plain path." >&2
    done
    return 1
}
choose_temporary_directory
