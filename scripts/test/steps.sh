# shellcheck shell=bash
# Timed steps, for scripts that source this file. At its exit, such a script prints the time of each step.

work=$(mktemp -d)
readonly work
background=()
: >"$work/times"

# Runs a command, and returns its status.
step() {
    local began=$SECONDS status=0 outcome=passed
    echo "== $*"
    local unfinished=$work/unfinished-$BASHPID
    echo "         interrupted  $*" >"$unfinished"
    "$@" || status=$?
    rm "$unfinished"
    [ "$status" = 0 ] || outcome=FAILED
    printf '%5d s  %s  %s\n' "$((SECONDS - began))" "$outcome" "$*" | tee -a "$work/times"
    return "$status"
}

start_in_background() {
    # Job control gives the command a process group, so that an early exit can interrupt its children too.
    set -m
    "$@" </dev/null >"$work/background-${#background[@]}.log" 2>&1 &
    background+=($!)
    set +m
}

# Prints the output of the background commands, and fails if one has failed.
finish_background() {
    local index status=0
    for index in "${!background[@]}"; do
        wait "${background[index]}" || status=$?
        unset "background[index]"
        cat "$work/background-$index.log"
    done
    return "$status"
}

finish_steps() {
    local group
    for group in "${background[@]}"; do kill -INT -- "-$group" 2>/dev/null || true; done
    finish_background || true
    echo
    cat "$work/times"
    cat "$work"/unfinished-* 2>/dev/null || true
    printf '%5d s  in all\n' "$SECONDS"
    rm -rf "$work"
}
trap finish_steps EXIT
