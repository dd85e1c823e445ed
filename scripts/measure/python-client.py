"""One workload through the Python client of VikDB, or through etcd3. Prints the same JSON as wrk does in load.py.

    python-client.py vikdb|etcd3 WORKLOAD SECONDS

The workloads crowd-get and crowd-put have 64 callers that share a client: tasks for VikDB, and threads for etcd3.
"""
import asyncio
import importlib
import itertools
import json
import os
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import values

BATCH = 1000
CALLERS = 64


class Crowd:
    """Callers that go through the keys in a closed loop."""

    def __init__(self, db: Any, operation: str) -> None:
        pairs = itertools.cycle([(f"python/many/{number}", value) for number, value in enumerate(values.mixed(BATCH))])
        self.db = db
        self.call = {"get": lambda: db.get(next(pairs)[0]), "put": lambda: db.put(*next(pairs))}[operation]
        self.latencies: list[float] = []

    def run_threads(self, seconds: float) -> None:
        def repeat() -> None:
            while (start := time.monotonic()) < self.start + seconds:
                self.call()
                self.latencies.append(time.monotonic() - start)

        with ThreadPoolExecutor(CALLERS) as threads:
            list(threads.map(lambda _: self.call(), range(CALLERS)))
            self.begin()
            for job in [threads.submit(repeat) for _ in range(CALLERS)]:
                job.result()
            self.report()

    async def run_tasks(self, seconds: float) -> None:
        async def repeat() -> None:
            while (start := time.monotonic()) < self.start + seconds:
                await self.call()
                self.latencies.append(time.monotonic() - start)

        async with self.db:
            await asyncio.gather(*(self.call() for _ in range(CALLERS)))
            self.begin()
            await asyncio.gather(*(repeat() for _ in range(CALLERS)))
            self.report()

    def begin(self) -> None:
        """The calls before have opened the connections, which would otherwise be the whole p99."""
        self.start, self.cpu = time.monotonic(), time.process_time()

    def report(self) -> None:
        elapsed, cpu, count = time.monotonic() - self.start, time.process_time() - self.cpu, len(self.latencies)
        p99 = sorted(self.latencies)[count * 99 // 100]
        print(json.dumps({"requests": count, "us": elapsed * 1e6, "failed": 0, "cpu": cpu, "p99": p99 * 1e6}))


def main(library: str, name: str, seconds: str) -> None:
    module = importlib.import_module(library)
    is_etcd = library == "etcd3"
    db = module.client(*os.environ["LEADER"].split(":")) if is_etcd else module.Client()
    if (operation := name.removeprefix("crowd-")) != name:
        if is_etcd:
            Crowd(db, operation).run_threads(float(seconds))
        else:
            asyncio.run(Crowd(module.AsyncClient(), operation).run_tasks(float(seconds)))
        return
    small, large = itertools.cycle(values.mixed(BATCH)), os.urandom(1 << 20)
    pairs = {f"python/many/{number}": next(small) for number in range(BATCH)}

    def put_many() -> None:
        if is_etcd:
            db.transaction(compare=[], success=[db.transactions.put(*pair) for pair in pairs.items()], failure=[])
        elif hasattr(db, "put_many"):
            db.put_many(pairs)
        else:
            db.transaction(then=[module.txn.put(*pair) for pair in pairs.items()])

    def lock() -> None:
        with db.lock("python/lock"):
            pass

    def put_if() -> None:
        if is_etcd:
            parts = db.transactions
            db.transaction([parts.version("python/small") > 0], [parts.put("python/small", next(small))], [])
        else:
            db.put("python/small", next(small), if_exists=True)

    works: dict[str, tuple[Callable[[], object], int]] = {
        "put": (lambda: db.put("python/small", next(small)), 1),
        "get": (lambda: db.get("python/small"), 1),
        "put-if": (put_if, 1),
        "put-large": (lambda: db.put("python/large", large), 1),
        "get-large": (lambda: db.get("python/large"), 1),
        "put-many": (put_many, BATCH),
        "scan": (lambda: list(db.get_prefix("python/many/") if is_etcd else db.scan("python/many/")), BATCH),
        "lock": (lock, 1),
    }
    work, keys = works[name]
    count, start, cpu = 0, time.monotonic(), time.process_time()
    while time.monotonic() - start < float(seconds):
        work()
        count += keys
    elapsed, cpu = time.monotonic() - start, time.process_time() - cpu
    print(json.dumps({"requests": count, "us": elapsed * 1e6, "failed": 0, "cpu": cpu}))


if __name__ == "__main__":
    main(*sys.argv[1:])
