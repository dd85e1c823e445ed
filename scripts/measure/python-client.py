"""One workload through the Python client of VikDB, or through etcd3. Prints the same JSON as wrk does in load.py.

    python-client.py vikdb|etcd3 WORKLOAD SECONDS
"""
import importlib
import itertools
import json
import os
import sys
import time
from collections.abc import Callable

import values

BATCH = 1000


def main(library: str, name: str, seconds: str) -> None:
    module = importlib.import_module(library)
    is_etcd = library == "etcd3"
    db = module.client(*os.environ["LEADER"].split(":")) if is_etcd else module.Client()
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
