"""A client of etcd's JSON gateway that hides nothing, and the clusters that the checks run against."""
import base64
import contextlib
import http.client
import json
import os
import queue
import socket
import sys
import tempfile
import threading

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "scripts", "measure"))
from cluster import ROOT, Cluster, free_port, wait_for  # noqa: E402, F401
from etcd import etcd_cluster  # noqa: E402


def vikdb_cluster():
    return Cluster(tempfile.gettempdir(), program=os.environ.get("VIKDB", f"{ROOT}/vikdb"))


def reference_cluster():
    return etcd_cluster(tempfile.gettempdir(), count=1)


def wait_until_serving(cluster):
    """Returns the leader, once every node serves reads."""
    def serves(node):
        try:
            return Client(node.api).post("kv/range", {"key": b64("any")})[0] == 200
        except OSError:
            return False

    wait_for("the start of the cluster", lambda: all(map(serves, cluster.nodes)), 60)
    return cluster.wait_for_leader()


def b64(data):
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Client:
    def __init__(self, port):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=20)

    def send(self, method, path, body=None):
        """Returns the status and the body. Like curl and lua-resty-etcd, it does not declare JSON."""
        self.connection.request(method, path, body)
        response = self.connection.getresponse()
        return response.status, response.read().decode()

    def post(self, route, message=None):
        status, text = self.send("POST", f"/v3/{route}", None if message is None else json.dumps(message))
        return status, json.loads(text)


class Watch:
    """Reads a watch chunk by chunk, and requires each chunk to be one message, as etcd3gw does."""

    def __init__(self, port, request, is_etcd=False):
        self.is_etcd = is_etcd
        body = json.dumps({"create_request": request})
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
