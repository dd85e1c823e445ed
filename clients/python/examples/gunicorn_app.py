"""A WSGI application whose workers follow their configuration and register themselves. Each request takes a lock.

Run it with `gunicorn gunicorn_app:app` in this directory, where gunicorn finds gunicorn.conf.py. It also works with
`-k gevent`, `--threads` and `--preload`.
"""

import os
import socket
from collections.abc import Callable

import vikdb
from vikdb import txn

# A client survives a fork. Mirrors and registrations do not, so each worker starts its own.
db = vikdb.Client()
config: vikdb.Mirror
registration: vikdb.Registration | None = None


def start() -> None:
    global config, registration
    config = db.mirror("config/").start()
    registration = db.register(f"services/web/{socket.gethostname()}-{os.getpid()}", "up", ttl=10).start()


def stop() -> None:
    if registration:
        registration.close()
        config.close()


def app(environ: dict[str, object], start_response: Callable[..., object]) -> list[bytes]:
    greeting = config.snapshot().get("config/greeting")
    with db.lock("invoices/lock", wait=30) as lock:
        result = db.transaction(
            when=[txn.version("invoices/lock", "==", lock.fence)], then=[txn.increment("invoices/last")]
        )
    if not result.succeeded:
        raise vikdb.LockLost("the lock was lost before the invoice was numbered")
    start_response("200 OK", [("Content-Type", "text/plain; charset=utf-8")])
    return [f"{greeting.text if greeting else 'hello'} {result.results[0].number}\n".encode()]
