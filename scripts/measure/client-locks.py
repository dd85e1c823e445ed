#!/usr/bin/env python3
"""Measures both clients with many locks, through the programs of their shared scenarios.

    make test
    .build-python-client/bin/python scripts/measure/client-locks.py

It runs against three local nodes, and fails if a measurement misses its target.
"""
import contextlib
import importlib
import os
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "clients/python" / folder) for folder in ("src", "tests")]

from vikdb._cluster import Cluster  # noqa: E402

scenarios = importlib.import_module("scenario_support")

TTL = 30
HELD_LOCKS = 500
MAX_DESCRIPTORS = 400
WORKERS = 48
SECONDS = 60


def measure(language: str, cluster: Cluster) -> bool:
    command = scenarios.driver_command(language, detects_races=False)
    with contextlib.closing(scenarios.ClientProcess(command, cluster.endpoints)) as client:
        client("hold", f"{language}/held/", HELD_LOCKS, TTL)
        client.wait_until_holding(HELD_LOCKS)
        time.sleep(TTL)
        held = int(client("held"))
        descriptors = client.descriptors
        print(f"{language}: {held} of {HELD_LOCKS} held locks kept, with {descriptors} descriptors", flush=True)
        client("release")
        kept = int(client("compute", f"{language}/busy/", WORKERS, TTL, SECONDS))
        print(f"{language}: {kept} of {WORKERS} locks kept by workers that computed for {SECONDS} s", flush=True)
    return held == HELD_LOCKS and descriptors <= MAX_DESCRIPTORS and kept == WORKERS


def main() -> None:
    for name in [name for name in os.environ if name.startswith("VIKDB_")]:
        del os.environ[name]
    os.environ["PATH"] = f"{ROOT}/.build/release:{os.environ['PATH']}"
    os.environ["PYTHONPATH"] = sys.path[0]
    with Cluster() as cluster:
        results = [measure(language, cluster) for language in scenarios.LANGUAGES]
    if not all(results):
        sys.exit("That misses the target.")


if __name__ == "__main__":
    main()
