"""gevent, and the examples for web servers."""

import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, REPOSITORY, eventually

import vikdb
from vikdb.testing import Cluster

PATCHES = {
    "all": "from gevent import monkey; monkey.patch_all()",
    "not threads": "from gevent import monkey; monkey.patch_all(thread=False)",
    "after the import": "import vikdb; from gevent import monkey; monkey.patch_all(ssl=False)",
}


@pytest.mark.parametrize("patch", PATCHES)
def test_greenlets_share_blocks_without_seeing_an_event_loop(cluster, key, program, patch):
    source = f"""
        {PATCHES[patch]}
        import asyncio, os, sys, gevent, vikdb
        # Otherwise a pause of the machine during a revocation would print a warning.
        vikdb._keeper.REVOCATION_TIME = 60
        key = sys.argv[1]
        db = vikdb.Client([url.replace("127.0.0.1", "localhost") for url in sys.argv[2:]], timeout=60)
        def add_one():
            with db.lock(key + "/lock"):
                # Django refuses to work if there is one.
                assert asyncio._get_running_loop() is None
                count = int(db.get(key).text)
                gevent.sleep(0.001)
                db.put(key, str(count + 1))
        counts = []
        changes = db.watch(key, after=db.put(key, "0"))
        watcher = gevent.spawn(list, changes)
        with db.mirror(key, on_change=lambda state: counts.append(state[key].text)), db.register(key + "/up", ""):
            gevent.joinall([gevent.spawn(add_one) for _ in range(10)], raise_error=True)
            while counts[-1] != "10":
                gevent.sleep(0.01)
        changes.close()
        watcher.get()

        lock = db.lock(key + "/lock", ttl=600).acquire()
        gevent.spawn(db.delete, key + "/lock")
        print(lock.lost.wait())
        try:
            lock.release()
        except vikdb.LockLost:
            pass

        before = len(os.listdir("/dev/fd"))
        for _ in range(20):
            with db.lease():
                pass
        print(len(os.listdir("/dev/fd")) - before < 15)
        """
    assert program(source, key, *cluster.endpoints).finish().split() == ["True", "True"]


def test_closing_a_client_leaves_the_sockets_of_its_thread_to_that_thread(cluster, program):
    source = """
        import sys, threading, vikdb
        from vikdb._connection import Connection
        vikdb._keeper.REVOCATION_TIME = 60
        db = vikdb.Client(sys.argv[1:], timeout=60)
        with db.lease(ttl=600):
            close = Connection.close
            closers = []
            Connection.close = lambda self: (closers.append(threading.current_thread().name), close(self))
            db.close()
            print(closers.count("MainThread"))
        """
    assert program(source, *cluster.endpoints).finish() == "0"


def test_blocks_never_take_the_global_mutex_of_asyncio_which_gevent_patches(cluster, key, program):
    source = """
        import asyncio.mixins, sys, vikdb
        # Otherwise a pause of the machine during a revocation would print a warning.
        vikdb._keeper.REVOCATION_TIME = 60
        key = sys.argv[1]
        with asyncio.mixins._global_lock, vikdb.Client(sys.argv[2:], timeout=60) as db:
            with db.mirror(key), db.register(key + "/up", ""), db.lock(key + "/lock") as lock:
                print(lock.held)
        """
    assert program(source, key, *cluster.endpoints).finish() == "True"


@pytest.mark.real_time
def test_a_greenlet_that_never_yields_keeps_its_lock(cluster, key, program):
    source = """
        from gevent import monkey; monkey.patch_all()
        import sys, vikdb
        with vikdb.Client(sys.argv[2:]).lock(sys.argv[1], ttl=2) as lock:
            monkey.get_original("time", "sleep")(2)
            print(lock.held)
        """
    assert program(source, key, *cluster.endpoints).finish() == "True"


@pytest.fixture(scope="module")
def node():
    with Cluster(1) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def db(node):
    with vikdb.Client(node, timeout=PATIENCE) as client:
        for entry in client.scan():
            client.delete(entry.key)
        yield client


@contextlib.contextmanager
def serve(node, command):
    """Runs an example until the end of the block. Yields a function that requests its page."""

    def visit(_=None):
        with contextlib.closing(http.client.HTTPConnection(*listener.getsockname(), timeout=PATIENCE)) as connection:
            connection.request("GET", "/")
            return connection.getresponse().read().decode()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        with subprocess.Popen(
            [sys.executable, "-m", *command.format(listener.fileno()).split()],
            cwd=REPOSITORY / "clients/python/examples",
            env=os.environ | {"VIKDB_ENDPOINTS": node},
            pass_fds=[listener.fileno()],
        ) as server:
            try:
                yield visit
            finally:
                server.send_signal(signal.SIGTERM)


@pytest.mark.parametrize("options", ["-k gevent", "--threads 4 --preload"])
def test_the_gunicorn_example_works(node, db, options):
    with serve(node, "gunicorn --no-control-socket -b fd://{} -w 2 gunicorn_app:app " + options) as visit:
        eventually(lambda: len(list(db.scan("services/web/"))) == 2)
        with ThreadPoolExecutor(8) as threads:
            assert set(threads.map(visit, range(16))) == {f"hello {number}\n" for number in range(1, 17)}
        db.put("config/greeting", "moin")
        eventually(lambda: visit().startswith("moin"))
    assert list(db.scan("services/web/")) == []


def test_the_fastapi_example_works(node, db):
    with serve(node, "uvicorn --fd {} fastapi_app:app") as visit:
        with ThreadPoolExecutor(4) as threads:
            assert sorted(json.loads(page)["visits"] for page in threads.map(visit, range(8))) == list(range(1, 9))
        assert len(list(db.scan("services/web/"))) == 1
        db.put("config/greeting", "moin")
        eventually(lambda: json.loads(visit())["greeting"] == "moin")
    assert list(db.scan("services/web/")) == []
