"""A steady load for aging.py that uses most features, checks their results, and keeps the size of the data constant."""
import random
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "clients/python/src"))

import vikdb  # noqa: E402
from vikdb import txn  # noqa: E402

PREFIX = "data/"
KEYS = 2000
VALUE_SIZES = [30, 300, 3000, 10_000]
QUEUE_LENGTH = 100


def require(condition: bool, problem: str) -> None:
    if not condition:
        raise RuntimeError(problem)


def connect(endpoints: list[str]) -> vikdb.Client:
    return vikdb.Client(endpoints, timeout=60)


def read_values(endpoint: str) -> dict[str, bytes]:
    with connect([endpoint]) as client:
        return {entry.key: entry.value for entry in client.scan(PREFIX)}


class MixedLoad:
    def __init__(self, endpoints: list[str], seed: int) -> None:
        # What the cluster must hold under PREFIX. It is complete only while the load is not running.
        self.values: dict[str, bytes] = {}
        self._endpoints = endpoints
        self._client = connect(endpoints)
        self._random = random.Random(seed)
        self._latencies: dict[str, deque[float]] = {"put": deque(), "get": deque()}
        self._stopped = threading.Event()

    @contextmanager
    def running(self) -> Iterator[threading.Event]:
        """Yields an event that is set if the load fails. The failure is raised at the end of the block."""
        rates: dict[Callable[[int], None], float] = {
            self._change_value: 40, self._advance_queue: 10, self._put_expiring_key: 10, self._increment_under_lock: 1,
            self._abandon_lease: 1, self._watch_and_read_history: 2, self._scan_pinned_state: 0.1,
        }
        with self._client, self._client.mirror(PREFIX) as mirror, self._client.lock("held-throughout"):
            with ThreadPoolExecutor(len(rates)) as pool:
                workers = [pool.submit(self._repeat, step, rate) for step, rate in rates.items()]
                try:
                    yield self._stopped
                finally:
                    self._stopped.set()
            for worker in workers:
                worker.result()
            deadline = time.monotonic() + 60
            while {key: entry.value for key, entry in mirror.snapshot().items()} != self.values:
                require(time.monotonic() < deadline, "the mirror differs from the acknowledged writes")
                time.sleep(0.1)

    def take_latencies(self) -> dict[str, list[float]]:
        """The seconds that each put and get has taken since the last call."""
        return {name: [times.popleft() for _ in range(len(times))] for name, times in self._latencies.items()}

    def _repeat(self, step: Callable[[int], None], rate: float) -> None:
        began = time.monotonic()
        number = 0
        try:
            while not self._stopped.wait(began + number / rate - time.monotonic()):
                step(number)
                number += 1
        finally:
            self._stopped.set()

    @contextmanager
    def _timed(self, name: str) -> Iterator[None]:
        began = time.monotonic()
        yield
        self._latencies[name].append(time.monotonic() - began)

    def _change_value(self, number: int) -> None:
        key = f"{PREFIX}{self._random.randrange(KEYS)}"
        with self._timed("get"):
            entry = self._client.get(key)
        require((entry.value if entry else None) == self.values.get(key), f"{key} has a wrong value")
        if number % 10 == 0:
            self._client.delete(key)
            self.values.pop(key, None)
            return
        self.values[key] = self._random.randbytes(self._random.choice(VALUE_SIZES))
        with self._timed("put"):
            self._client.put(key, self.values[key])

    def _advance_queue(self, number: int) -> None:
        """No key is used twice, so tombstones pile up before the head of the queue unless merges drop them."""
        oldest = number - QUEUE_LENGTH
        operations = [txn.put(f"queue/{number:09}", "job")]
        if oldest >= 0:
            head = [entry.key for entry in self._client.scan("queue/", limit=1)]
            require(head == [f"queue/{oldest:09}"], f"the queue begins with {head} instead of job {oldest}")
            operations.append(txn.delete(head[0]))
        self._client.transaction(then=operations)

    def _put_expiring_key(self, number: int) -> None:
        self._client.put(f"sessions/{number}", "user", ttl=20)

    def _increment_under_lock(self, number: int) -> None:
        with self._client.lock(f"locks/{number}"):
            total = self._client.increment("counter")
        require(total == number + 1, f"the counter is {total} after {number + 1} increments")

    def _abandon_lease(self, number: int) -> None:
        self._client.put(f"services/{number}", "address", lease=self._client.grant_lease(30))

    def _watch_and_read_history(self, number: int) -> None:
        """Uses new connections, at each node in turn."""
        with connect([self._endpoints[number % len(self._endpoints)]]) as client:
            version = client.put("setting", f"old {number}")
            client.put("setting", f"new {number}")
            with client.watch("setting", after=version, timeout=60) as changes:
                new = next(changes).entry
            old = client.get("setting", at=version)
        require(new is not None and new.text == f"new {number}", f"the watch after version {version} gave {new}")
        require(old is not None and old.text == f"old {number}", f"the read at version {version} gave {old}")

    def _scan_pinned_state(self, number: int) -> None:
        keys = [entry.key for entry in self._client.scan(PREFIX, keys_only=True, snapshot=True)]
        require(keys == sorted(set(keys)), f"scan {number} is out of order")
