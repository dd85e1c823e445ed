"""The Python client as the shared scenarios see it. Its twins are VikScenarioDriver and clients/go/internal/driver.

    scenario_driver.py TIMEOUT

Each line of input names a method of `Driver`, followed by a key and numbers. The response is one line: the result,
"ok" if there is none, or "error" and a code. Endpoints and credentials come from the VIKDB_* variables.
"""

import logging
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import vikdb


class Driver:
    def __init__(self, db):
        self.db = db
        self._locks = set()
        self._registrations = []
        self._sums = set()

    def describe(self):
        """All that printing the client or its settings shows."""
        return f"{self.db} {self.db!r} {vars(self.db)}"

    def increment(self, key):
        return self.db.increment(key)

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
    driver = Driver(vikdb.Client(timeout=float(sys.argv[1])))
    for line in sys.stdin:
        command, *words = line.split()
        try:
            result = getattr(driver, command)(*words[:1], *map(int, words[1:]))
        except vikdb.Error as error:
            result = f"error {error.code}"
        print("ok" if result is None else result, flush=True)


if __name__ == "__main__":
    main()
