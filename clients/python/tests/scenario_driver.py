"""The Python client as the shared scenarios see it. Its twins are VikScenarioDriver and clients/go/internal/driver.

    scenario_driver.py TIMEOUT

Each line of input names a method of `Driver`, followed by a key and numbers. The response is one line: the result,
"ok" if there is none, or "error" and a code. Endpoints and credentials come from the VIKDB_* variables.
"""

import asyncio
import contextlib
import logging
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import vikdb
from vikdb import txn


class BackgroundCalls:
    """Calls that share an `AsyncClient`. Each is known by its text: a method's name, and arguments after colons."""

    def __init__(self, timeout):
        self._db = vikdb.AsyncClient(timeout=timeout)
        self._tasks = {}
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    async def begin(self, calls):
        self._tasks |= {call: asyncio.create_task(self._result_of(*call.split(":"))) for call in calls}

    async def cancel(self, calls):
        for call in calls:
            self._tasks[call].cancel()

    async def results(self, calls):
        tasks = [self._tasks[call] for call in calls]
        return ["cancelled" if task.cancelled() else task.result() if task.done() else "pending" for task in tasks]

    async def get(self, key, number=0):
        """Returns the version, the value's size and start, the lease, and the seconds left. A twin may add more.

        The number only tells gets of one key apart.
        """
        if (entry := await self._db.get(key)) is None:
            return "missing"
        lifetime = "never" if entry.expires_in is None else entry.expires_in
        return f"{entry.version} {len(entry.value)}={entry.value[:16].decode()} {entry.lease or 0} {lifetime}"

    async def put(self, key, size):
        """Like the other writes, it returns its version."""
        return await self._db.put(key, "x" * int(size))

    async def put_if(self, key, version):
        return await self._db.put(key, "x", if_version=int(version))

    async def delete(self, key):
        return await self._db.delete(key)

    async def add(self, key):
        """Increments in a transaction."""
        return (await self._db.transaction(then=[txn.increment(key)])).version

    async def _result_of(self, name, *arguments):
        try:
            return str(await getattr(self, name)(*arguments))
        except vikdb.Error as error:
            print(error, file=sys.stderr)
            return f"error {error.code}" + " unknown" * (error.outcome == "unknown")


class Driver:
    def __init__(self, timeout):
        self.db = vikdb.Client(timeout=timeout)
        self._timeout = timeout
        self._async_db = None
        self._calls = None
        self._locks = set()
        self._registrations = []
        self._sums = set()

    def describe(self):
        """All that printing the client or its settings shows."""
        return f"{self.db} {self.db!r} {vars(self.db)}"

    def increment(self, key):
        return self.db.increment(key)

    def get(self, key):
        entry = self.db.get(key)
        return entry.value.decode(errors="replace") if entry else "missing"

    def put(self, key, size):
        self.db.put(key, bytes(size))

    def create(self, key, number):
        """Stores a key if it is missing, with an idempotency key that ends with this number."""
        words = ["created"]
        self.db.put(
            key, "", if_exists=False, idempotency_key=f"{key}{number}", on_replay=lambda: words.append("replayed")
        )
        return " ".join(words)

    def create_in_transaction(self, key, number):
        result = self.db.transaction(when=[txn.absent(key)], then=[txn.put(key, "")], idempotency_key=f"{key}{number}")
        return ("then" if result else "else") + " replayed" * result.is_replayed

    def hurried_gets(self, key, milliseconds, count):
        """Cancels each call after that time. Returns how many have succeeded."""
        return self._hurry(lambda db: db.get(key), milliseconds, count)

    def hurried_increments(self, key, milliseconds, count):
        return self._hurry(lambda db: db.increment(key), milliseconds, count)

    def crowded_gets(self, key, milliseconds, callers):
        """Three hurried gets by each of many callers."""
        return self._hurry(lambda db: db.get(key), milliseconds, 3, callers)

    def begin(self, calls):
        """Starts calls of `BackgroundCalls` all at once, such as "get:a,put:b:5"."""
        self._calls = self._calls or BackgroundCalls(self._timeout)
        self._calls.run(self._calls.begin(calls.split(",")))

    def cancel(self, calls):
        self._calls.run(self._calls.cancel(calls.split(",")))

    def results(self, calls):
        """A cancelled call has "cancelled", or "cancelled unknown" if the client says that it may have been applied."""
        return ",".join(self._calls.run(self._calls.results(calls.split(","))))

    def get_at(self, key, version):
        entry = self.db.get(key, at=version)
        return entry.text if entry else "missing"

    def history(self, key):
        return len(list(self.db.history(key)))

    def scan(self, prefix):
        """Counts the keys of a snapshot, while other calls shuffle the client's connections."""
        count = 0
        with ThreadPoolExecutor(4) as threads:
            for entry in self.db.scan(prefix, snapshot=True):
                count += 1
                list(threads.map(self.db.get, [entry.key] * 4))
        return count

    def follow(self, prefix):
        """Keeps a copy of these keys, for `state`."""
        self._mirror = self.db.mirror(prefix, on_change=self._note_sum).start()

    def sums(self):
        """The sums of the numbers in all states that the copy has had."""
        return sorted(self._sums)

    def age(self):
        return self._mirror.age

    def updates(self, key, count):
        """Adds one that many times at once."""
        with ThreadPoolExecutor(count) as threads:
            list(threads.map(self.db.update, [key] * count, [lambda old: str(int(old.text) + 1 if old else 1)] * count))

    def register(self, key, ttl):
        """Keeps a key until `release`. Errors go to the log."""
        try:
            self._registrations.append(self.db.register(key, "here", ttl=ttl).start())
        except vikdb.Error as error:
            print(f"{key}: {error.code}", file=sys.stderr)

    def state(self):
        return " ".join(sorted(f"{key}={entry.text}" for key, entry in self._mirror.snapshot().items()))

    def hold(self, prefix, count, ttl):
        """Takes locks in the background, and holds each until it is lost or released."""
        for number in range(count):
            threading.Thread(target=self._hold, args=[f"{prefix}{number}", ttl, False], daemon=True).start()

    def lead(self, name, ttl):
        """Takes a lock in the background, and again after each loss."""
        threading.Thread(target=self._hold, args=[name, ttl, True], daemon=True).start()

    def held(self):
        return len(self._locks)

    def release(self):
        while self._registrations:
            self._registrations.pop().close()
        threads = [threading.Thread(target=self._locks.pop().release) for _ in range(len(self._locks))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def compute(self, prefix, count, ttl, seconds):
        """Computes under many locks at once. Returns how many were kept."""
        end = time.monotonic() + seconds
        barrier = threading.Barrier(count)

        def work(number):
            with self.db.lock(f"{prefix}{number}", ttl=ttl):
                barrier.wait()
                while time.monotonic() < end:
                    pass

        with ThreadPoolExecutor(count) as threads:
            jobs = [threads.submit(work, number) for number in range(count)]
        return sum(job.exception() is None for job in jobs)

    def locks(self, name, count):
        for _ in range(count):
            with self.db.lock(name):
                pass

    def puts(self, key, count):
        for _ in range(count):
            self.db.put(key, "value")

    def gets(self, key, count):
        for _ in range(count):
            self.db.get(key)

    def _hurry(self, call, milliseconds, count, callers=1):
        self._async_db = self._async_db or vikdb.AsyncClient(timeout=self._timeout)

        async def succeeds():
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(call(self._async_db), milliseconds / 1000)
                return True
            return False

        async def count_successes():
            return sum([await succeeds() for _ in range(count)])

        async def add_up():
            return sum(await asyncio.gather(*(count_successes() for _ in range(callers))))

        return asyncio.run(add_up())

    def _note_sum(self, snapshot):
        self._sums.add(sum(int(entry.text) for entry in snapshot.values() if entry.text.isdigit()))

    def _hold(self, name, ttl, repeats):
        while True:
            try:
                with self.db.lock(name, ttl=ttl) as lock:
                    self._locks.add(lock)
                    lock.lost.wait()
                    self._locks.discard(lock)
            except vikdb.LockLost as error:
                print(f"{name}: {error}", file=sys.stderr)
            if not repeats:
                return


def main():
    logging.basicConfig()
    driver = Driver(float(sys.argv[1]))
    for line in sys.stdin:
        command, *words = line.split()
        try:
            result = getattr(driver, command)(*words[:1], *map(int, words[1:]))
        except vikdb.Error as error:
            print(error, file=sys.stderr)
            result = f"error {error.code}" + " replayed" * error.is_replayed
        print("ok" if result is None else result, flush=True)


if __name__ == "__main__":
    main()
