#!/usr/bin/env python3
"""Compares VikDB with other systems on this machine, in alternating rounds, and prints a Markdown table for each part:
  commits   in-process commits with 1 to 1,000 clients; one client is compared with floor.c
  tails     in-process tail latency, in an open loop at 70 % of the peak of 64 clients
  puts      HTTP puts with 1, 32 and 256 connections on three nodes, against etcd's JSON gateway and its gRPC
  one-node  the same on one node
  gets      linearizable HTTP gets at the leader and at a follower, against the same two
  new-keys  three million puts of new keys, against a million puts on 100,000 keys (--long)
  storage   the log and the engine, against RocksDB (--storage)
CPU time is per operation, summed over all nodes and any in-process clients. Other clients are counted separately,
because they differ: wrk for HTTP, and etcd's Go client, with that many requests on one connection, for gRPC.

    make build
    scripts/measure/peers.py                        about 40 minutes, in 7 rounds
    scripts/measure/peers.py --long --storage       all parts
    scripts/measure/peers.py --compare ../earlier   also measures `vikdb` and `vikbench` from that directory
    scripts/measure/peers.py --etcd ~/etcd/etcd     measures that etcd instead of the one on the PATH
    scripts/measure/peers.py --quick                a smoke test that takes a minute or two

Needs `./vikdb`, `./vikbench` and an otherwise idle machine. Skips measurements whose programs are missing (Debian:
etcd-server, wrk, golang-go, golang-etcd-server-dev, rocksdb-tools, build-essential). Leaves nothing behind.
"""
import argparse
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

import load
import rounds
from cluster import ROOT, Cluster, end_at_signals, settle
from etcd import etcd_cluster
from table import print_head, print_results, print_row

OURS, EARLIER, ETCD, FLOOR = "VikDB", "earlier", "etcd", "floor"
GATEWAY, GRPC = "etcd, JSON gateway", "etcd, gRPC"
WRK, ROCKSDB, GO = "wrk", "RocksDB", "Go"
# Where Debian's packages put Go sources.
GOPATH = "/usr/share/gocode"
# The executable that each needs, and the Debian package that provides it.
PACKAGES = {FLOOR: ("cc", "build-essential"), ETCD: ("etcd", "etcd-server"), WRK: ("wrk", "wrk"),
            ROCKSDB: ("db_bench", "rocksdb-tools"), GO: ("go", "golang-go, golang-etcd-server-dev")}
# Nodes, clients, and enough puts for a few seconds.
COMMITS = {
    "1 client": (3, 1, 4_000),
    "64 clients": (3, 64, 120_000),
    "64 clients, five nodes": (5, 64, 80_000),
    "256 clients": (3, 256, 200_000),
    "1,000 clients": (3, 1_000, 300_000),
}
# Keys and puts.
NEW_KEYS = {
    "3 million puts of new keys": (3_000_000, 3_000_000),
    "a million puts on 100,000 keys": (100_000, 1_000_000),
}
PUTS = {f"{connections} connection{'s' * (connections > 1)}": connections for connections in (1, 32, 256)}
GETS = {"at the leader": True, "at a follower": False}
VIKDB_GET = ("GET", 'path = "/kv/" .. key(all)')
ETCD_GET = ("POST", """path = "/v3/kv/range" body = '{"key":"' .. key(all) .. '"}'""")


def has(peer):
    has_sources = peer != GO or os.path.isdir(f"{GOPATH}/src/go.etcd.io/etcd/clientv3")
    return has_sources and shutil.which(PACKAGES[peer][0]) is not None


def say(text):
    print(text, file=sys.stderr, flush=True)


def output_of(command, **environment):
    """Returns a program's output. If this script is interrupted, kills the program and its children."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, start_new_session=True,
                          env={**os.environ, **environment}) as process:
        try:
            output = process.communicate()[0]
        except BaseException:
            os.killpg(process.pid, signal.SIGKILL)
            raise
    if process.returncode:
        sys.exit(f"{' '.join(command)} failed:\n{output}")
    return output


def vikbench(options, build, *flags):
    """Runs vikbench, including its warm-up and verification, and returns the report."""
    path = f"{options.scratch}/report.json"
    output_of([f"{options.builds[build]}/vikbench", "--dir", options.scratch, "--json", path, *map(str, flags)])
    with open(path, encoding="utf-8") as file:
        return json.load(file)


def figures(report, *latencies):
    names = {"p50": "p50, us", "p99": "p99, us", "p999": "p99.9, us", "max": "longest, us"}
    sample = {"a second": report["commits_per_second"]}
    sample.update((names[name], report["latency_us"][name]) for name in latencies)
    sample["CPU us"] = report["cpu_us_per_commit"]
    if failed := report["not_applied"] + report["unknown"]:
        sample["failed"] = failed
    return sample


def take_turns(options, works, sides, measure):
    return rounds.take_turns(options.runs, works, sides, measure, settle=(lambda: None) if options.quick else settle)


def floor_program(options):
    program = f"{options.scratch}/floor"
    if not os.path.exists(program):
        output_of(["cc", "-O2", "-pthread", "-o", program, f"{ROOT}/scripts/measure/floor.c"])
    return program


def measure_commits(options):
    def measure(work, side):
        nodes, clients, puts = COMMITS[work]
        puts //= options.shorter
        if side != FLOOR:
            return figures(
                vikbench(options, side, "--nodes", nodes, "--clients", clients, "--ops", puts), "p50", "p99")
        if clients > 1:
            return None
        report = json.loads(output_of([floor_program(options), options.scratch, str(puts)]))
        return {"a second": report["commits_per_second"], "p50, us": report["p50_us"], "p99, us": report["p99_us"],
                "CPU us": report["cpu_us_per_commit"]}

    sides = [*options.builds, *([FLOOR] if has(FLOOR) else [])]
    print_results("Commits in process", take_turns(options, COMMITS, sides, measure),
                [("64 clients, five nodes", "64 clients")])


def measure_tails(options):
    def measure(_, side):
        _, clients, puts = COMMITS["64 clients"]
        flags = ["--ops", puts // 2 // options.shorter]
        # Measure the peak just before the run, because the speed of a shared machine varies.
        rate = 0.7 * vikbench(options, side, *flags, "--clients", clients)["commits_per_second"]
        # Use more clients, so that puts do not queue for a free client during a pause.
        report = vikbench(options, side, *flags, "--clients", 4 * clients, "--rate", round(rate))
        return figures(report, "p50", "p99", "p999")

    work = "open loop at 70 % of the peak of 64 clients"
    print_results("Tails in process", take_turns(options, [work], list(options.builds), measure))


def measure_new_keys(options):
    def measure(work, side):
        keys, puts = (count // options.shorter for count in NEW_KEYS[work])
        # A short warm-up, since its keys are not new any more.
        report = vikbench(options, side, "--clients", 256, "--keys", keys, "--ops", puts, "--warmup", puts // 100)
        return figures(report, "p99", "p999", "max")

    print_results("New keys in process, 256 clients", take_turns(options, NEW_KEYS, list(options.builds), measure),
                [tuple(NEW_KEYS)])


def grpc_program(options):
    program = f"{options.scratch}/etcd-grpc"
    if not os.path.exists(program):
        say("building the gRPC client")
        output_of(["go", "build", "-o", program, f"{ROOT}/scripts/measure/etcd-grpc.go"],
                  GO111MODULE="off", GOPATH=GOPATH, GOCACHE=os.environ.get("GOCACHE", f"{options.scratch}/go-cache"))
    return program


def send(options, side, cluster, node, operation, connections, keys, seconds):
    """Runs the side's client with "put" or "get"."""
    if side == GRPC:
        command = [grpc_program(options), f"127.0.0.1:{node.api}", operation, connections, keys, seconds]
        return load.run_client(cluster, node, list(map(str, command)))
    put, get = (load.ETCD_PUT, ETCD_GET) if side == GATEWAY else (load.VIKDB_PUT, VIKDB_GET)
    lua = load.script(put if operation == "put" else get, keys, "in order")
    return load.run(cluster, node, lua, connections, seconds)


def over_network(options, side, nodes, connections, operation, keys=load.KEYS, at_leader=True):
    """Starts fresh nodes for each run, so that another side's idle nodes do not compete for CPU."""
    cluster = (etcd_cluster(options.scratch, nodes, PACKAGES[ETCD][0]) if side in (GATEWAY, GRPC) else
               Cluster(options.scratch, count=nodes, program=f"{options.builds[side]}/vikdb"))
    with cluster:
        leader = cluster.wait_for_leader()
        node = leader if at_leader else next(node for node in cluster.nodes if node is not leader)
        # The warm-up, which also writes the keys that the gets read.
        send(options, side, cluster, leader, "put", connections, keys, 1)
        return send(options, side, cluster, node, operation, connections, keys, options.seconds)


def network_sides(options):
    return [*options.builds, *([GATEWAY] if has(ETCD) else []), *([GRPC] if has(ETCD) and has(GO) else [])]


def measure_puts(options, nodes=3):
    def measure(work, side):
        return over_network(options, side, nodes, PUTS[work], "put")

    title = "Puts on one node" if nodes == 1 else "Puts"
    print_results(title, take_turns(options, PUTS, network_sides(options), measure))


def measure_gets(options):
    def measure(work, side):
        # Few enough to be written by the warm-up.
        return over_network(options, side, 3, 32, "get", keys=500, at_leader=GETS[work])

    print_results("Linearizable gets, 32 connections", take_turns(options, GETS, network_sides(options), measure))


def measure_storage(options):
    keys = 1_000_000 // options.shorter
    table = output_of([f"{ROOT}/scripts/measure/compare-storage.sh", str(options.runs), str(keys)], TMPDIR=options.scratch)
    table = re.sub(r"(\d)-(\d)", r"\1 to \2", re.sub(r"\d{4,}", lambda digits: f"{int(digits[0]):,}", table))
    head, *rows = (re.split(r"\s{2,}", line.strip()) for line in table.splitlines())
    print_head(f"Log and engine, one thread, {keys:,} keys", head)
    for row in rows:
        print_row(row)


# For each part: its function, its required program, and its optional ones.
PARTS = {
    "commits": (measure_commits, None, FLOOR),
    "tails": (measure_tails, None, None),
    "new-keys": (measure_new_keys, None, None),
    "puts": (measure_puts, WRK, ETCD, GO),
    "one-node": (lambda options: measure_puts(options, nodes=1), WRK, ETCD, GO),
    "gets": (measure_gets, WRK, ETCD, GO),
    "storage": (measure_storage, ROCKSDB, None),
}


def version(name, program, flag="--version"):
    """The version that the program reports. Ignores the exit status, because wrk exits with 1."""
    text = subprocess.run([program, flag], capture_output=True, text=True, check=False).stdout
    return f"{name} {re.search(r'[0-9]+([.][0-9]+)+', text)[0]}"


def print_facts(options):
    report = vikbench(options, OURS, "--nodes", 1, "--clients", 1, "--ops", 100)
    machine = report["machine"]
    print(f"- {machine['processor']}, {machine['cores']} cores, {machine['memory_bytes'] / 2**30:.0f} GiB; "
          f"{machine['system']}")
    print(f"- {machine['file_system']}, fdatasync of 4 KiB: p50 {report['fdatasync_us_p50']:.0f} us")
    print_programs(options)
    print("- Values of 256 bytes")
    print(rounds.describe(options.runs))
    if options.shorter > 1:
        print("- **Too short to be quoted**: `--quick`")
    sys.stdout.flush()


def print_programs(options):
    peers = [peer for peer in PACKAGES if any(peer in PARTS[part] for part in options.parts)]
    versions = [version(name, f"{directory}/vikdb", "-version") for name, directory in options.builds.items()]
    versions += [version(peer, PACKAGES[peer][0], {WRK: "-v", GO: "version"}.get(peer, "--version"))
                 for peer in peers if has(peer) and peer != FLOOR]
    print(f"- {', '.join(versions)}")
    for program, package in (PACKAGES[peer] for peer in peers if not has(peer)):
        print(f"- **`{program}` is missing or incomplete** (Debian: {package}), so its measurements are skipped")


def parse():
    parser = argparse.ArgumentParser(
        description=__doc__.split("\n\n", maxsplit=1)[0], formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=rounds.MIN_ROUNDS, help="number of rounds; default: %(default)s")
    parser.add_argument("--seconds", type=int, default=4, help="duration of each run over HTTP or gRPC")
    parser.add_argument("--long", action="store_true", help="also measure new keys, which takes minutes")
    parser.add_argument("--storage", action="store_true", help="also run scripts/measure/compare-storage.sh")
    parser.add_argument("--only", nargs="+", choices=PARTS, metavar="PART", help=f"any of {', '.join(PARTS)}")
    parser.add_argument("--compare", type=os.path.abspath, metavar="DIR", help="also measure the build in DIR")
    parser.add_argument("--etcd", metavar="PROGRAM", help="the etcd to measure (default: the one on the PATH)")
    parser.add_argument("--quick", action="store_true", help="one short run of everything")
    parser.add_argument("--dir", type=os.path.abspath, help="where the nodes' files go (default: $TMPDIR or /tmp)")
    options = parser.parse_args()
    options.shorter = 20 if options.quick else 1
    if options.quick:
        options.runs = options.seconds = 1
    if min(options.runs, options.seconds) < 1:
        parser.error("--runs and --seconds must be at least 1")
    if options.dir and not os.path.isdir(options.dir):
        parser.error(f"no such directory: {options.dir}")
    if options.etcd:
        PACKAGES[ETCD] = (options.etcd, PACKAGES[ETCD][1])
        if not has(ETCD):
            parser.error(f"cannot find the executable {options.etcd}")
    options.builds = {OURS: ROOT}
    if options.compare:
        options.builds[EARLIER] = options.compare
    for directory in options.builds.values():
        for program in ("vikdb", "vikbench"):
            if not os.access(f"{directory}/{program}", os.X_OK):
                parser.error(f"cannot find {directory}/{program}" + " (make build)" * (directory == ROOT))
    extra = {"new-keys": options.long, "storage": options.storage}
    options.parts = options.only or [part for part in PARTS if extra.get(part, True)]
    return options


def main():
    options = parse()
    end_at_signals()
    with tempfile.TemporaryDirectory(prefix="vik-peers-", dir=options.dir) as options.scratch:
        print_facts(options)
        for part in options.parts:
            measure, needed, *_ = PARTS[part]
            if not needed or has(needed):
                measure(options)


if __name__ == "__main__":
    main()
