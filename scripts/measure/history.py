#!/usr/bin/env python3
"""Measures what history costs on a standalone ./vikdb, beside one with `-history 0`.

    scripts/measure/history.py [--seconds 600] [--dir DIRECTORY]

First 1,000 keys are overwritten at full speed, and a queue is filled and emptied. The node is then restarted, so that
its own cache is cold, and read. Last, a prefix with 100,000 keys is deleted and restored with `vikdb undo`.
"""
import argparse
import base64
import glob
import http.client
import json
import os
import random
import statistics
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import ROOT, Cluster, Node, wait_for

KEYS, VALUE_BYTES, WRITERS, READS, UNDONE_KEYS = 1000, 100, 4, 2000, 100_000
MIB = 1 << 20


def batch(keys: list[str]) -> str:
    return json.dumps({"keys": [base64.b64encode(key.encode()).decode() for key in keys],
                       "values": [base64.b64encode(os.urandom(VALUE_BYTES)).decode() for _ in keys]})


def write(node: Node, method: str, path: str, body: str | None = None) -> int:
    while True:
        try:
            return int(json.loads(node.request(method, path, body))["version"])
        except ValueError as error:
            if not str(error).startswith("429"):
                raise
            time.sleep(0.05)


def table_bytes(node: Node) -> int:
    total = 0
    for path in glob.glob(f"{node.directory}/sst/*.sst"):
        try:
            total += os.stat(path).st_size
        except FileNotFoundError:
            continue
    return total


def overwrite(node: Node, seconds: float) -> dict[str, float]:
    body, end = batch([f"hot/{number:04}" for number in range(KEYS)]), time.monotonic() + seconds

    def run() -> int:
        count = 0
        while time.monotonic() < end:
            write(node, "POST", "/kv/batch", body)
            count += KEYS
        return count

    history, tables = 0.0, 0
    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(run) for _ in range(WRITERS)]
        while time.monotonic() < end:
            history, tables = max(history, node.metric("vikdb_history_size_bytes")), max(tables, table_bytes(node))
            time.sleep(0.1)
    count = sum(writer.result() for writer in writers)
    return {"overwrites, millions": count / 1e6, "overwrites per second": count / seconds,
            "most history, MiB": history / MIB, "most in all table files, MiB": tables / MIB,
            "peak memory, MiB": node.high_water}


def use_queue(node: Node, batches: int) -> None:
    for number in range(batches):
        write(node, "POST", "/kv/batch", batch([f"queue/{number:05}/{item:04}" for item in range(KEYS)]))
        write(node, "DELETE", f"/kv/range?prefix=queue/{number:05}/")
    write(node, "PUT", "/raw/queue/last", "job")


def median_microseconds(node: Node, paths: list[str]) -> float:
    connection, times = http.client.HTTPConnection("127.0.0.1", node.api), []
    for path in paths:
        start = time.perf_counter()
        connection.request("GET", path)
        response = connection.getresponse()
        response.read()
        times.append(time.perf_counter() - start)
        assert response.status == 200, f"{path}: {response.status}"
    return statistics.median(times) * 1e6


def read(cluster: Cluster, node: Node, last: int) -> dict[str, float]:
    node.stop()
    cluster.start(node)
    cluster.wait_for_leader()
    wait_for("the replay", lambda: node.metric("vikdb_applied_index") >= node.metric("vikdb_last_index") > 0)
    cold = [f"/raw/undo/{number:06}" for number in range(0, UNDONE_KEYS, UNDONE_KEYS // READS)]
    hot = [f"/raw/hot/{random.randrange(KEYS):04}" for _ in range(READS)]
    figures = {"cold get, p50 us": median_microseconds(node, random.sample(cold, len(cold))),
               "get, p50 us": median_microseconds(node, hot),
               "queue's head, p50 us": median_microseconds(node, ["/kv/range?prefix=queue/&limit=1"] * READS)}
    if history := json.loads(node.request("GET", "/health")).get("history"):
        first = max(history["oldest"], 1000)
        past = [f"{path}?at={random.randint(first, last)}" for path in hot]
        figures["earlier get, p50 us"] = median_microseconds(node, past)
    return figures | {"memory after reading, MiB": node.high_water}


def undo(node: Node, since: int) -> dict[str, float]:
    def vikdb(*arguments: str) -> "subprocess.Popen[bytes]":
        command = [f"{ROOT}/vikdb", *arguments, "-prefix", "undo/", "-endpoints", f"127.0.0.1:{node.api}"]
        return subprocess.Popen(command, stdout=subprocess.DEVNULL, env=os.environ | {"XDG_STATE_HOME": node.directory})

    vikdb("delete").wait()
    start = time.monotonic()
    _, status, usage = os.wait4(vikdb("undo", "-yes", "-since", str(since)).pid, 0)
    seconds = time.monotonic() - start
    count, path = 0, "/kv/range?prefix=undo/&count_only=true"
    while path:
        page = json.loads(node.request("GET", path))
        count, path = count + page["count"], page.get("next_path")
    assert status == 0 and count == UNDONE_KEYS, f"status {status}, {count} keys"
    return {"undo, s": seconds, "memory of vikdb undo, MiB": usage.ru_maxrss / 1024}


def measure(options: argparse.Namespace, history: str) -> dict[str, float]:
    with Cluster(options.dir, ["-history", history], count=1) as cluster:
        node = cluster.wait_for_leader()
        for start in range(0, UNDONE_KEYS, KEYS):
            write(node, "POST", "/kv/batch", batch([f"undo/{start + number:06}" for number in range(KEYS)]))
        figures = overwrite(node, options.seconds)
        use_queue(node, options.queue // KEYS)
        last = write(node, "PUT", "/raw/last", "")
        figures |= read(cluster, node, last)
        return figures | (undo(node, last) if history != "0" else {})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=600, help="how long each node is overwritten")
    parser.add_argument("--queue", type=int, default=1_000_000, help="keys that pass through the queue")
    parser.add_argument("--dir", help="where the nodes keep their files")
    options = parser.parse_args()
    without, kept = measure(options, "0"), measure(options, "24h")
    print(f"{'':32}{'-history 0':>12}{'default':>12}")
    for name, figure in kept.items():
        print(f"{name:32}{f'{without[name]:,.1f}' if name in without else '':>12}{figure:12,.1f}")


if __name__ == "__main__":
    main()
