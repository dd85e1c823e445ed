"""A retry takes another path: behind nginx, behind a TCP load balancer, and with slow name lookups."""

import contextlib
import http.client
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from proxies import nginx
from support import PATIENCE, eventually, success

import vikdb
from vikdb import _resolver, txn
from vikdb.testing import Cluster


@pytest.fixture(scope="module")
def proxied(tmp_path_factory):
    with Cluster(flags=["-forward-writes", "-max-range-limit", "2"]) as cluster:
        with nginx(cluster, tmp_path_factory.mktemp("nginx")) as address:
            yield cluster, address


def fetch(address, path, headers=None):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("GET", path, headers=headers or {})
        return json.load(connection.getresponse())


def node_behind(proxied, route, turn):
    cluster, address = proxied
    name = fetch(address, "/cluster/status", route.headers(turn))["node_id"]
    (node,) = [node for node in cluster.nodes if node.directory.name == name]
    return node


def test_nginx_takes_another_node_for_each_retry(proxied):
    route = vikdb.Client(proxied[1])._router.route
    for first in range(10):
        assert len({node_behind(proxied, route, first + retry) for retry in range(3)}) == 3


def test_a_snapshot_scan_stays_at_its_node_behind_nginx(proxied, key):
    db = vikdb.Client(proxied[1], timeout=PATIENCE)
    db.transaction(then=[txn.put(f"{key}{number}", "") for number in range(9)])
    keys = []
    for entry in db.scan(key, snapshot=True):
        keys.append(entry.key)
        # As after the failure of another call.
        db._router.route.turn += 1
    assert len(keys) == 9

    # Other clients, like curl, send no Vik-Route.
    page = {"next_path": f"/kv/range?prefix={key}&snapshot=true"}
    count = 0
    while "next_path" in page:
        page = fetch(proxied[1], page["next_path"])
        count += len(page["items"])
    assert count == 9


class Balancer:
    """Responds to everything, until `drop_node` makes the connections that are open at that time silent."""

    def __init__(self, concurrency):
        self.requests_to_dropped_node = 0
        self._generation = 0
        self._barrier = threading.Barrier(concurrency)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def drop_node(self):
        self._generation += 1

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                arguments = [self._listener.accept()[0], self._generation]
                threading.Thread(target=self._serve, args=arguments, daemon=True).start()

    def _serve(self, connection, generation):
        with connection, contextlib.suppress(OSError):
            while connection.recv(4096):
                if generation != self._generation:
                    self.requests_to_dropped_node += 1
                    continue
                if generation == 0:
                    self._barrier.wait(PATIENCE)
                connection.sendall(b'HTTP/1.1 200 OK\r\nETag: "1"\r\nVik-Index: 1\r\nContent-Length: 0\r\n\r\n')


@pytest.mark.real_time
def test_a_retry_does_not_take_another_connection_to_the_node_that_a_balancer_has_dropped():
    with contextlib.closing(Balancer(8)) as balancer, vikdb.Client(balancer.address, timeout=2) as db:
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(db.get, "abcdefgh"))
        balancer.drop_node()
        assert all(db.get("a") for _ in range(8))
        assert balancer.requests_to_dropped_node == 1


@pytest.fixture
def name_server(monkeypatch):
    """Resolves every name to loopback, but only while `responds` is set."""

    class NameServer:
        responds = threading.Event()
        names = []

    def look_up(host, port, **options):
        NameServer.names.append(host)
        NameServer.responds.wait(PATIENCE)
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    yield NameServer
    NameServer.responds.set()


def test_a_lookup_that_outlasts_its_attempt_serves_the_next(fake_node, name_server, caplog):
    caplog.set_level("DEBUG", "vikdb")
    db = vikdb.Client(fake_node(success(version=1)).url.replace("127.0.0.1", "node.test"), timeout=PATIENCE)
    db._router.max_silence = 0.05
    with ThreadPoolExecutor() as threads:
        entry = threads.submit(db.get, "a")
        eventually(lambda: caplog.text.count("not resolved in time") >= 2)
        assert name_server.names == [b"node.test"]
        name_server.responds.set()
        assert entry.result().version == 1


def test_a_slow_lookup_starts_those_of_the_other_endpoints(fake_node, name_server):
    url = fake_node(success(version=1)).url
    db = vikdb.Client([url.replace("127.0.0.1", f"{name}.test") for name in "abc"], timeout=600)
    db._router.max_silence = 600
    with ThreadPoolExecutor() as threads:
        entry = threads.submit(db.get, "a")
        eventually(lambda: len(name_server.names) == 3)
        name_server.responds.set()
        assert entry.result().version == 1


def test_known_addresses_are_used_while_the_name_server_hangs(fake_node, name_server, monkeypatch):
    monkeypatch.setattr(_resolver, "SLOW_LOOKUP", 0.01)
    db = vikdb.Client(fake_node(success(version=1)).url.replace("127.0.0.1", "node.test"), timeout=PATIENCE / 2)
    name_server.responds.set()
    db.get("a")
    name_server.responds.clear()
    assert db.get("a").version == 1


@pytest.mark.real_time
def test_a_hung_name_lookup_does_not_outlast_the_timeout(name_server):
    with pytest.raises(vikdb.Unavailable, match="not resolved in time"):
        vikdb.Client("node.test:1", timeout=0.2).get("a")


def test_a_host_name_is_resolved(cluster, key):
    assert vikdb.Client(cluster.endpoints[0].replace("127.0.0.1", "localhost"), timeout=PATIENCE).increment(key) == 1
