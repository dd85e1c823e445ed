#!/usr/bin/env bash
# Starts a cluster of three nodes on this machine. Its keys 1, 2 and 3 kill a node or start it again, Ctrl-C stops all.
#
#     scripts/run-cluster.sh                      data and logs go to ./data, and stay there for the next start
#     VIKDB_PORT=9080 scripts/run-cluster.sh      takes the six ports from 9080 on, with data of its own in ./data/9080
#     scripts/run-cluster.sh --check              only says whether the ports are free
set -euo pipefail
cd "$(dirname "$0")/.."

readonly port=${VIKDB_PORT:-8080}
if ! [[ $port =~ ^[1-9][0-9]{0,4}$ ]] || [ "$port" -gt 65530 ]; then
    echo "VIKDB_PORT is '$port': expected the first of six ports, from 1 to 65530" >&2
    exit 64
fi
readonly apis=("$port" "$((port + 2))" "$((port + 4))")
readonly cluster=localhost:$((port + 1)),localhost:$((port + 3)),localhost:$((port + 5))
if [ "$port" = 8080 ]; then data=data; else data=data/$port; fi
readonly data start_seconds=30 follower_seconds=10 stop_seconds=10

# Prints "PORT INODE" for each of the six ports that somebody listens on.
taken_ports() {
    local address state inode number
    while read -r _ address _ state _ _ _ _ _ inode _; do
        # 0A: it listens.
        [ "$state" = 0A ] || continue
        number=$((16#${address##*:}))
        if [ "$number" -ge "$port" ] && [ "$number" -le $((port + 5)) ]; then echo "$number $inode"; fi
    done < <(cat /proc/net/tcp /proc/net/tcp6 2>/dev/null) | sort -nu
}

# Fails, and says who has them, if not all ports are free.
check_ports() {
    local number inode process holder nodes="" holders=()
    local -A taken
    while read -r number inode; do
        process=$(find /proc/[0-9]*/fd -lname "socket:\[$inode\]" 2>/dev/null | head -n 1 | cut -d / -f 3) || true
        holder="a program of another user"
        if [ -n "$process" ]; then
            holder="process $process in $(readlink "/proc/$process/cwd"): $(tr '\0' ' ' <"/proc/$process/cmdline")"
        fi
        if [ -z "${taken[$holder]:-}" ]; then
            holders+=("$holder")
            if [ -n "$process" ] && [ "$(cat "/proc/$process/comm")" = vikdb ]; then nodes+=" $process"; fi
        fi
        taken[$holder]+="${taken[$holder]:+, }$number"
    done < <(taken_ports)
    [ ${#holders[@]} -gt 0 ] || return 0
    echo "The cluster needs the ports $port to $((port + 5)), and some are taken. Nothing was started or changed."
    for holder in "${holders[@]}"; do echo "  ${taken[$holder]}: $holder" | cut -c 1-100; done
    if [ -n "$nodes" ]; then
        echo "If your cluster runs in another terminal, use it, or stop it there with Ctrl-C (after Ctrl-Z: fg first)."
        echo "To stop these nodes from here: kill$nodes"
    fi
    echo "To use other ports: make run VIKDB_PORT=$((port < 60000 ? port + 1000 : 9080))"
    return 1
} >&2

check_ports || exit 1
if [ "${1:-}" = --check ]; then exit; fi

# The process of each node; empty once it has ended.
nodes=("" "" "")

# Sets `program` to the command of a node.
find_program() {
    local name=node$(($1 + 1))
    program=(
        ./vikdb -addr ":${apis[$1]}" -replication-port "$((apis[$1] + 1))" -node-id "$name" -cluster "$cluster"
        -wal-path "./$data/$name/wal" -sstable-dir "./$data/$name/sstables"
    )
}

start_node() {
    find_program "$1"
    # In a session of its own, so that Ctrl-C reaches only this script, which then stops the nodes.
    setsid "${program[@]}" 2>>"$data/node$(($1 + 1)).log" &
    nodes[$1]=$!
    # Otherwise bash reports its end in words of its own.
    disown "$!"
}

is_running() { [ -n "${nodes[$1]}" ] && kill -0 "${nodes[$1]}" 2>/dev/null; }

any_running() { is_running 0 || is_running 1 || is_running 2; }

signal_nodes() {
    local index
    for index in 0 1 2; do if is_running "$index"; then kill "-$1" "${nodes[index]}" 2>/dev/null || true; fi; done
}

stop_nodes() {
    trap - EXIT
    trap '' INT TERM HUP
    local waited=0
    signal_nodes TERM
    while any_running; do
        if [ "$waited" -ge $((stop_seconds * 10)) ]; then
            signal_nodes KILL
            echo "A node did not stop within $stop_seconds s and was killed." >&2 || true
            break
        fi
        sleep 0.1
        waited=$((waited + 1))
    done
}

# The terminal may be gone, so nothing depends on what is printed.
interrupted() {
    set +e
    printf '\nStopping\n' 2>/dev/null
    stop_nodes
    echo "Stopped; the data stays in ./$data" 2>/dev/null
    exit 0
}

trap stop_nodes EXIT
trap interrupted INT TERM HUP

# Without this, a crashed process keeps its ports for the seconds that the backtracer takes.
export SWIFT_BACKTRACE="${SWIFT_BACKTRACE:-enable=no}"
mkdir -p "$data"
for index in 0 1 2; do start_node "$index"; done
echo "Three nodes are starting; they log to ./$data/node1.log, ./$data/node2.log and ./$data/node3.log"

# Prints the number of the leader, if there is one.
leader() {
    local index
    for index in 0 1 2; do
        if curl -s -m 1 --noproxy '*' "http://localhost:${apis[index]}/cluster/status" |
            grep -q '"is_leader": *true'; then
            echo $((index + 1))
            return
        fi
    done
    return 1
}

give_up() {
    echo "$1" >&2
    tail -n 3 "${@:2}" >&2
    echo "To start from scratch, move ./$data away." >&2
    exit 1
}

deadline=$((SECONDS + start_seconds))
until leader=$(leader); do
    for index in 0 1 2; do
        name=node$((index + 1))
        is_running "$index" || give_up "$name has ended:" "$data/$name.log"
    done
    [ "$SECONDS" -lt "$deadline" ] ||
        give_up "No leader was elected within $start_seconds s; the end of the logs:" "$data"/node?.log
    sleep 0.1
done

is_ready() { curl -fs -m 1 --noproxy '*' -o /dev/null "http://localhost:${apis[$1]}/readyz"; }

# The commands below go to every node. One that stays unready does not keep the others from serving.
deadline=$((SECONDS + follower_seconds))
for index in 0 1 2; do
    until is_ready "$index"; do
        if ! is_running "$index" || [ "$SECONDS" -ge "$deadline" ]; then
            echo "node$((index + 1)) is not ready; ./$data/node$((index + 1)).log may say why."
            break
        fi
        sleep 0.1
    done
done
# Another node may lead by now.
if latest=$(leader); then leader=$latest; fi

# The other terminal probably has the same variables as this one.
exports=
if [ "$port" != 8080 ] || [ -n "${VIKDB_ENDPOINTS:-}" ]; then
    exports+="  export VIKDB_ENDPOINTS=http://localhost:$port"$'\n'
fi
if [ -n "${http_proxy:-}${all_proxy:-}${ALL_PROXY:-}" ]; then
    exports+="  export no_proxy=localhost,\$no_proxy"$'\n'
fi
cat <<END

The cluster is ready; node$leader leads. In another terminal:

$exports  ./vikdb put greeting hello && ./vikdb get greeting
  curl -X PUT http://localhost:${apis[1]}/raw/greeting -d "hello again"
  curl http://localhost:${apis[2]}/raw/greeting
  ./vikdb status

In a browser: http://localhost:$port/ui

END

# Reads a key for a moment, if there is a terminal. In the background a read would stop this script.
read_key() {
    local stat fields
    key=
    stat=$(<"/proc/$$/stat")
    read -ra fields <<<"${stat##*) }"
    if [ -t 0 ] && [ "${fields[2]}" = "${fields[5]}" ]; then
        read -rsn 1 -t 0.5 key || [ $? -gt 128 ] || sleep 0.5
    else
        sleep 0.5
    fi
}

if [ -t 0 ]; then
    echo "Press 1, 2 or 3 to kill or restart a node, and watch the others carry on."
else
    echo "If you kill a node, the others carry on, and the command to restart it appears here."
fi
echo "Ctrl-C stops all three nodes."
while true; do
    read_key
    for index in 0 1 2; do
        name=node$((index + 1))
        if [ "$key" = $((index + 1)) ]; then
            if is_running "$index"; then
                kill -KILL "${nodes[index]}" 2>/dev/null || true
                nodes[index]=
                echo "$name is killed. $key starts it again."
            else
                start_node "$index"
                echo "$name is starting."
            fi
        elif [ -n "${nodes[index]}" ] && ! is_running "$index"; then
            nodes[index]=
            echo "$name has ended; ./$data/$name.log may say why. To start it again:"
            find_program "$index"
            if [ -t 0 ]; then echo "  press $((index + 1))"; else echo "  ${program[*]}"; fi
        fi
    done
    if [ ! -t 0 ] && ! any_running; then
        echo "All nodes have ended." >&2
        exit 1
    fi
done
