#!/usr/bin/env python3
"""Measures `vikdb lock`: whether jobs ever overlap under faults, and how fast many waiters take turns.

    make build
    scripts/measure/locks.py soak --seconds 600 --seed 7
    scripts/measure/locks.py queue --waiters 200 --program /usr/bin/vikdb

In the soak, three loops compete for one lock while nodes and `vikdb lock` processes are killed, frozen and signalled.
Each job also takes a `flock`, which all its descendants inherit. A job that finds it taken has overlapped with another.
"""
import argparse
import collections
import contextlib
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time

from cluster import ROOT, Cluster, wait_for

TTL = 5
# Its descendants leave the process group and the session, and one ignores SIGTERM.
JOB = """
trap 'exit 1' INT TERM
exec 9>>witness
flock -n 9 || echo "$VIKDB_FENCE" >>overlaps
echo "$VIKDB_FENCE" >>turns
(trap '' TERM; sleep "$1") &
setsid sleep "$1" &
timeout 60 sleep "$1"
wait
"""


class Contender(threading.Thread):
    """Runs jobs under the lock, one after another."""

    def __init__(self, command: list[str], directory: str, seed: int, done: threading.Event) -> None:
        super().__init__()
        self.command, self.directory, self.done = command, directory, done
        self.random = random.Random(seed)
        self.statuses: collections.Counter[int] = collections.Counter()
        self.process: subprocess.Popen[bytes] | None = None

    def run(self) -> None:
        while not self.done.is_set():
            # Some jobs last longer than their lease.
            seconds = self.random.choices([0.05, 0.5, TTL + 3], [14, 5, 1])[0]
            self.process = subprocess.Popen([*self.command, str(seconds)], cwd=self.directory, start_new_session=True,
                                            stderr=subprocess.DEVNULL)
            self.statuses[self.process.wait()] += 1

    def signal(self, number: int, group: bool = False) -> subprocess.Popen[bytes] | None:
        process = self.process
        if process and process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(-process.pid if group else process.pid, number)
        return process


def family(process: int) -> list[int]:
    """A process and its descendants."""
    children = []
    with contextlib.suppress(OSError):
        for listing in pathlib.Path(f"/proc/{process}/task").glob("*/children"):
            children += read_numbers(str(listing))
    return [process, *(member for child in children for member in family(child))]


def inject(cluster: Cluster, contenders: list[Contender], chance: random.Random) -> str:
    """Causes one fault, undoes it, and returns its name."""
    fault = chance.choice(["kill a node", "freeze a node", "freeze a majority", "SIGKILL", "SIGKILL to the group",
                           "SIGSTOP", "SIGTERM", "SIGTERM to each process", "SIGINT", "SIGHUP"])
    contender, pause = chance.choice(contenders), chance.uniform(0.5, TTL + 2)
    if fault == "kill a node":
        node = chance.choice(cluster.nodes)
        node.stop(kill=True)
        cluster.start(node)
    elif fault.startswith("freeze"):
        nodes = chance.sample(cluster.nodes, 2 if "majority" in fault else 1)
        for number in (signal.SIGSTOP, signal.SIGCONT):
            for node in nodes:
                node.process.send_signal(number)
            time.sleep(pause if number == signal.SIGSTOP else 0)
    elif "each" in fault:
        # As a service manager does.
        process = contender.process
        for member in family(process.pid) if process and process.returncode is None else []:
            with contextlib.suppress(ProcessLookupError):
                os.kill(member, signal.SIGTERM)
    else:
        process = contender.signal(signal.Signals[fault.split()[0]], group="group" in fault)
        if process and fault == "SIGSTOP":
            time.sleep(pause)
            process.send_signal(signal.SIGCONT)
    return fault


def soak(cluster: Cluster, options: argparse.Namespace) -> None:
    chance, done = random.Random(options.seed), threading.Event()
    command = [options.program, "lock", "job", "-ttl", str(TTL), "-endpoints", cluster.urls,
               "--", "sh", "-c", JOB, "sh"]
    contenders = [Contender(command, cluster.directory, chance.getrandbits(32), done) for _ in range(3)]
    faults: collections.Counter[str] = collections.Counter()
    end = time.monotonic() + options.seconds
    try:
        for contender in contenders:
            contender.start()
        while time.monotonic() < end:
            time.sleep(chance.uniform(0.2, 2))
            faults[inject(cluster, contenders, chance)] += 1
    finally:
        done.set()
        while any(contender.is_alive() for contender in contenders):
            for contender in contenders:
                contender.signal(signal.SIGKILL)
                contender.join(0.1)
    turns, overlaps = (read_numbers(f"{cluster.directory}/{name}") for name in ("turns", "overlaps"))
    statuses = sum((contender.statuses for contender in contenders), collections.Counter[int]())
    is_ordered = turns == sorted(set(turns))
    print(f"faults: {dict(faults.most_common())}\nexit statuses: {dict(statuses.most_common())}")
    print(f"{len(turns)} jobs, {len(overlaps)} overlaps, fencing tokens {'rise' if is_ordered else 'DO NOT RISE'}")
    if overlaps or not turns or not is_ordered:
        sys.exit(1)


def read_numbers(path: str) -> list[int]:
    return [int(word) for word in pathlib.Path(path).read_text().split()] if os.path.exists(path) else []


def queue(cluster: Cluster, options: argparse.Namespace) -> None:
    leader = cluster.wait_for_leader()
    leader.request("PUT", "/raw/job", "someone")
    command = [options.program, "lock", "job", "-ttl", "1h", "-endpoints", cluster.urls, "--", "true"]
    waiters: list[subprocess.Popen[bytes]] = []
    try:
        # Started all at once, they starve each other of CPU, and some time out before their first response.
        while count := min(50, options.waiters - len(waiters)):
            waiters.extend(subprocess.Popen(command, stderr=subprocess.DEVNULL) for _ in range(count))
            wait_for("the waiters' leases", lambda: leader.request("GET", "/lease").count('"id"') >= len(waiters), 60)
        time.sleep(3)
        entries, start = leader.metric("vikdb_commit_index"), time.monotonic()
        leader.request("DELETE", "/raw/job")
        failures = sum(waiter.wait() != 0 for waiter in waiters)
        seconds, entries = time.monotonic() - start, leader.metric("vikdb_commit_index") - entries
    finally:
        for waiter in waiters:
            waiter.kill()
    print(f"{options.waiters} waiters served in {seconds:.1f} s with {entries:.0f} log entries, {failures} failures")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("measurement", choices=["soak", "queue"])
    parser.add_argument("--program", type=os.path.abspath, default=f"{ROOT}/vikdb")
    parser.add_argument("--seconds", type=int, default=300, help="of the soak")
    parser.add_argument("--seed", type=int, default=1, help="of the soak")
    parser.add_argument("--waiters", type=int, default=200, help="in the queue, at most 1,000")
    options = parser.parse_args()
    with Cluster(None, program=options.program) as cluster:
        cluster.wait_for_leader()
        (soak if options.measurement == "soak" else queue)(cluster, options)


if __name__ == "__main__":
    main()
