#!/usr/bin/env python3
"""Measures the Python client: many tasks at one lock, and the cost of a get or put.

    make build
    scripts/python-client-test.sh --version        # installs h11
    .build-python-client/bin/python scripts/measure/python-client.py --baseline COMMIT

It runs against three local nodes, and fails if a measurement misses its target. With --baseline, the calls' CPU time is
compared with that of the client in that commit.
"""
import argparse
import asyncio
import importlib.util
import os
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
SOURCES = "clients/python/src"
sys.path.insert(0, str(ROOT / SOURCES))

import vikdb  # noqa: E402
from vikdb._cluster import Cluster  # noqa: E402

TASKS = 1_000
DESCRIPTORS = 64
CALLS = 3_000
# Between two copies of the same code, the CPU time of a call differs by about this much.
NOISE = 1.02


def open_descriptors() -> int:
    return len(os.listdir("/dev/fd")) - 1


def start(step: str) -> "subprocess.Popen[str]":
    """Runs a measurement in a process of its own."""
    return subprocess.Popen([sys.executable, __file__, "--step", step], text=True, stdout=subprocess.PIPE)


def finish(process: "subprocess.Popen[str]") -> str:
    output = process.communicate()[0].strip()
    if process.returncode != 0:
        sys.exit(f"{output}\nThat misses the target.")
    return output


async def pass_one_lock() -> bool:
    resource.setrlimit(resource.RLIMIT_NOFILE, (DESCRIPTORS, DESCRIPTORS))
    db = vikdb.AsyncClient()
    most_descriptors = 0

    async def take_turn() -> None:
        nonlocal most_descriptors
        async with db.lock("lock"):
            # Not an increment, so that two holders would lose a count.
            entry = await db.get("turns")
            await asyncio.sleep(0.01)
            await db.put("turns", str(int(entry.text) + 1 if entry else 1))
            most_descriptors = max(most_descriptors, open_descriptors())

    began = time.monotonic()
    await asyncio.gather(*(take_turn() for _ in range(TASKS)))
    entry = await db.get("turns")
    turns = int(entry.text) if entry else 0
    print(f"{turns} of {TASKS} tasks held one lock for 10 ms each, in {time.monotonic() - began:.1f} s, "
          f"with at most {most_descriptors} of {DESCRIPTORS} descriptors")
    return turns == TASKS


def compete() -> bool:
    db = vikdb.Client()

    def turns() -> int:
        entry = db.get("turns")
        return int(entry.text) if entry else 0

    while turns() == 0:
        time.sleep(0.05)
    waits = []
    for _ in range(20):
        before = turns()
        with db.lock("lock"):
            waits.append(turns() - before)
    print(f"another process got it {len(waits)} times meanwhile, each after at most {max(waits)} of their turns")
    return turns() < TASKS


def load_client(commit: str, directory: str) -> ModuleType:
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", commit, SOURCES])
    subprocess.run(["tar", "-xC", directory], input=archive, check=True)
    spec = importlib.util.spec_from_file_location("baseline", Path(directory, SOURCES, "vikdb/__init__.py"))
    assert spec and spec.loader
    sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[spec.name])
    return sys.modules[spec.name]


async def time_calls(clients: list[Any], method: str, *arguments: str) -> list[float]:
    """Each client's median CPU time in microseconds. They take turns, so that a busy moment affects all alike."""
    costs: list[list[float]] = [[] for _ in clients]
    for _ in range(CALLS):
        for client, samples in zip(clients, costs, strict=True):
            began = time.thread_time()
            if asyncio.iscoroutine(result := getattr(client, method)(*arguments)):
                await result
            samples.append((time.thread_time() - began) * 1e6)
    return [statistics.median(samples) for samples in costs]


def compare_calls(baseline: str | None) -> None:
    with tempfile.TemporaryDirectory() as directory:
        packages = [vikdb, load_client(baseline, directory)] if baseline else [vikdb]
    is_slower = False
    for kind in ("Client", "AsyncClient"):
        clients = [getattr(package, kind)() for package in packages]
        for method, *arguments in (("put", "key", "value"), ("get", "key")):
            now, *before = asyncio.run(time_calls(clients, method, *arguments))
            comparison = "".join(f"; {cost:.0f} µs in {baseline}" for cost in before)
            print(f"{kind}.{method}: {now:.0f} µs of CPU{comparison}")
            is_slower |= any(now > cost * NOISE for cost in before)
    if is_slower:
        sys.exit("That misses the target.")


STEPS: dict[str, Callable[[], bool]] = {
    "queue": lambda: asyncio.run(pass_one_lock()),
    "compete": compete,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default=str(ROOT / "vikdb"), help="the server")
    parser.add_argument("--baseline", metavar="COMMIT", help="an earlier client, to compare the calls with")
    parser.add_argument("--step", choices=STEPS, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.step:
        sys.exit(0 if STEPS[options.step]() else 1)
    for name in [name for name in os.environ if name.startswith("VIKDB_")]:
        del os.environ[name]
    with Cluster(program=options.program) as cluster:
        os.environ["VIKDB_ENDPOINTS"] = ",".join(cluster.endpoints)
        with start("queue") as queue, start("compete") as competitor:
            try:
                print(finish(queue), finish(competitor), sep="\n", flush=True)
            finally:
                competitor.kill()
        compare_calls(options.baseline)


if __name__ == "__main__":
    main()
