"""What stands between clients and nodes in production."""

import contextlib
import queue
import random
import select
import socket
import socketserver
import subprocess
import threading
import time
from collections import deque

import pytest
from support import PATIENCE, REPOSITORY, endpoints_from

import vikdb
from vikdb._cluster import _reserve_port
from vikdb._route import _first_turn


@contextlib.contextmanager
def nginx(cluster, directory, first=None):
    """Configured as in the manual. Yields its address. A client's first attempts go to the node `first`."""
    if subprocess.run("nginx -e stderr -v", shell=True, capture_output=True).returncode != 0:
        pytest.skip("needs nginx 1.20 or later")
    rules = (REPOSITORY / "deploy/proxies/nginx.conf").read_text(encoding="utf-8")
    urls = deque(endpoints_from(cluster, first or cluster.nodes[0]))
    urls.rotate(_first_turn() % len(urls))
    for number, url in enumerate(urls, start=1):
        rules = rules.replace(f"10.0.0.{number}:8080", url.removeprefix("http://"))
    folders = " ".join(f"{name}_temp_path {name};" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    with _reserve_port() as reservation:
        address = f"127.0.0.1:{reservation.getsockname()[1]}"
        rules = rules.replace("listen 80;", f"listen {address};")
        main = "daemon off; master_process off; pid nginx.pid; events {}"
        (directory / "nginx.conf").write_text(f"{main} http {{ access_log off; {folders} {rules} }}")
        with subprocess.Popen(["nginx", "-p", directory, "-e", "error.log", "-c", "nginx.conf"]) as process:
            try:
                vikdb.Client(address, timeout=PATIENCE).get("a")
                yield address
            finally:
                process.kill()


class ConnectionBalancer(socketserver.ThreadingTCPServer):
    """Gives each connection to a random node that is ready, as a Kubernetes Service does; or to the node `only`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, cluster, only=None):
        super().__init__(("127.0.0.1", 0), None)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.endpoints = [self.address]
        self.only = only
        self.connections = 0
        self.delay = 0
        self._nodes = cluster.nodes
        self._generator = random.Random(1)
        self._is_accepting = threading.Event()
        self._is_accepting.set()
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *exception):
        self.shutdown()
        self.server_close()

    @contextlib.contextmanager
    def ignoring_connections(self):
        """Fills the backlog."""
        self._is_accepting.clear()
        self.socket.listen(0)
        try:
            with socket.create_connection(self.server_address):
                yield
        finally:
            self.socket.listen(self.request_queue_size)
            self._is_accepting.set()

    def get_request(self):
        self._is_accepting.wait(PATIENCE)
        return super().get_request()

    def finish_request(self, client, address):
        self.connections += 1
        node = self.only or self._generator.choice([node for node in self._nodes if node.is_running])
        port = int(node.url.rpartition(":")[2])
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as upstream:
            peers = {client: upstream, upstream: client}
            for each in peers:
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for source in select.select(peers, [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    if source is client:
                        time.sleep(self.delay)
                    peers[source].sendall(data)


class SlowLink(socketserver.ThreadingTCPServer):
    """The network to one node, with a round trip in seconds and a rate of uploads in bytes per second."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, node, round_trip=0, rate=None, address=("127.0.0.1", 0)):
        super().__init__(address, None)
        # What waits in this buffer has not crossed the link yet, although the client takes it for delivered.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 15)
        self.port = self.server_address[1]
        self.url = f"{node.url.partition(':')[0]}://127.0.0.1:{self.port}"
        self.is_flowing = threading.Event()
        self.is_flowing.set()
        self.is_down = False
        self.clients = []
        self._destination = ("127.0.0.1", int(node.url.rpartition(":")[2]))
        self._round_trip = round_trip
        self._rate = rate
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *exception):
        self.shutdown()
        self.server_close()

    def finish_request(self, client, address):
        self.clients.append(address)
        # Loopback has connected at once.
        time.sleep(self._round_trip)
        with contextlib.suppress(OSError), socket.create_connection(self._destination) as upstream:
            pieces = {client: queue.SimpleQueue(), upstream: queue.SimpleQueue()}
            senders = [threading.Thread(target=self._deliver, args=pair, daemon=True) for pair in pieces.items()]
            for sender in senders:
                sender.start()
            with contextlib.suppress(OSError):
                self._receive(client, upstream, pieces)
            for sender, waiting in zip(senders, pieces.values(), strict=True):
                waiting.put(None)
                sender.join()

    def _receive(self, client, upstream, pieces):
        while True:
            for source in select.select([client, upstream], [], [])[0]:
                if not (data := source.recv(16384)) or self.is_down:
                    return
                if source is client and self._rate:
                    time.sleep(len(data) / self._rate)
                pieces[upstream if source is client else client].put((time.monotonic() + self._round_trip / 2, data))

    def _deliver(self, destination, pieces):
        with contextlib.suppress(OSError):
            destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for arrival, data in iter(pieces.get, None):
                time.sleep(max(0, arrival - time.monotonic()))
                self.is_flowing.wait(PATIENCE)
                destination.sendall(data)


@contextlib.contextmanager
def unresponsive(address, accepts):
    """A frozen process, whose kernel accepts connections, or else a dead machine."""
    with socket.create_server(address, backlog=128 if accepts else 0) as listener, contextlib.ExitStack() as stack:
        if not accepts:
            # Linux ignores further attempts while the backlog is full.
            stack.enter_context(socket.create_connection(listener.getsockname()))
        yield listener.getsockname()
