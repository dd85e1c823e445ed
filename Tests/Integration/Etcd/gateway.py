"""A client of etcd's JSON gateway that hides nothing, and the clusters that the checks run against."""
import base64
import contextlib
import http.client
import json
import os
import queue
import secrets
import socket
import sys
import tempfile
import threading
import unittest
from collections.abc import Sequence
from typing import Any

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../scripts/measure"))
import bulk  # noqa: E402, F401
from cluster import ROOT, Cluster, Node, free_port, wait_for  # noqa: E402, F401
from etcd import etcd_cluster  # noqa: E402

PROGRAM = os.environ.get("VIKDB", f"{ROOT}/vikdb")
ROOT_TOKEN = f"root.{secrets.token_hex(32)}"
# For checks that send each request once. With the default timeout, a busy machine can cause an election, which fails
# the writes under way with code 14.
STABLE_LEADER_FLAGS = ("-election-timeout", "3000-4000")


def vikdb_cluster():
    return Cluster(tempfile.gettempdir(), STABLE_LEADER_FLAGS, program=PROGRAM)


class RootedNode(Node):
    """Sends the root token with the requests that tell whether it leads."""

    def request(self, method: str, path: str, body: str | None = None) -> str:
        status, text = Client(self.api, f"Bearer {ROOT_TOKEN}").send(method, path, body)
        if status != 200:
            raise ValueError(f"{status}: {text}")
        return text


class TokenCluster(Cluster):
    """Has what enforcing tokens takes: authenticated peers, and a root token."""

    def __init__(self, flags: Sequence[str] = ()) -> None:
        super().__init__(tempfile.gettempdir(), node=RootedNode, program=PROGRAM)
        self.flags = list(flags)
        for name, text in (("cluster-secret", secrets.token_hex(32)), ("root-token", ROOT_TOKEN)):
            descriptor, path = tempfile.mkstemp(dir=self.directory)
            with open(descriptor, "w") as file:
                file.write(text)
            self.flags += [f"-{name}-file", path]

    def administer(self, method: str, route: str, message: object = None) -> Any:
        body = None if message is None else json.dumps(message)
        return json.loads(self.wait_for_leader().request(method, f"/auth/{route}", body))

    def create_token(self, name: str, prefix: str) -> str:
        """Returns the secret of a token that may read and write the keys with this prefix."""
        rights = [f"read:{prefix}", f"write:{prefix}"]
        return self.administer("POST", "tokens", {"name": name, "allow": rights})["token"].partition(".")[2]

    def start_rotation(self, name: str) -> str:
        """Returns the new secret."""
        return self.administer("POST", f"tokens/{name}/rotation")["token"].partition(".")[2]

    def enforce(self) -> None:
        self.administer("PUT", "mode", {"mode": "enforce"})
        self.catch_up()

    def catch_up(self) -> None:
        """A linearizable read makes each node apply every earlier change."""
        for node in self.nodes:
            node.request("GET", "/auth/tokens")


def reference_cluster():
    return etcd_cluster(tempfile.gettempdir(), count=1)


def wait_until_serving(cluster):
    """Returns the leader, once every node serves reads."""
    def serves(node):
        try:
            token = ROOT_TOKEN if isinstance(cluster, TokenCluster) else None
            return Client(node.api, token).post("kv/range", {"key": b64("any")})[0] == 200
        except OSError:
            return False

    cluster.wait_for("the start of the cluster", lambda: all(map(serves, cluster.nodes)), 60)
    return cluster.wait_for_leader()


class TokenTestCase(unittest.TestCase):
    """Runs its tests at a follower that enforces tokens. Each test has a token of its own for the prefix /app/."""

    cluster: TokenCluster
    port: int

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cls.enterClassContext(TokenCluster(STABLE_LEADER_FLAGS))
        leader = wait_until_serving(cls.cluster)
        cls.port = next(node for node in cls.cluster.nodes if node is not leader).api
        cls.cluster.enforce()

    def setUp(self) -> None:
        self.name = self._testMethodName[:64]
        self.secret = self.cluster.create_token(self.name, "/app/")


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Client:
    def __init__(self, port: int, authorization: str | None = None) -> None:
        self.headers = {"Authorization": authorization} if authorization else {}
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)

    def send(self, method, path, body=None):
        """Returns the status and the body. Like curl and lua-resty-etcd, it does not declare JSON."""
        self.connection.request(method, path, body, self.headers)
        response = self.connection.getresponse()
        return response.status, response.read().decode()

    def post(self, route, message=None):
        status, text = self.send("POST", f"/v3/{route}", None if message is None else json.dumps(message))
        return status, json.loads(text)


class Watch:
    """Reads a watch chunk by chunk, and requires each chunk to be one message, as etcd3gw does."""

    def __init__(self, port, request, is_etcd=False, messages=None):
        self.is_etcd = is_etcd
        body = "".join(map(json.dumps, messages or [{"create_request": request}]))
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.sendall(
            f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        self.messages = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        with contextlib.suppress(ConnectionResetError), self.socket.makefile("rb") as stream:
            while stream.readline().strip():
                pass
            while size := int(stream.readline() or b"0", 16):
                chunk = stream.read(size + 2)
                # After a large message, etcd sends the newline as a chunk of its own.
                if chunk.strip() or not self.is_etcd:
                    self.messages.put(chunk)
        self.messages.put(b"null")

    def next(self, seconds=10):
        """Returns None at the end of the stream, and raises queue.Empty if it is silent."""
        return json.loads(self.messages.get(timeout=seconds))

    def close(self):
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()
