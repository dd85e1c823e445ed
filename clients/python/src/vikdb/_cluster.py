"""Real nodes on loopback, for `vikdb.testing`."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from ._sandbox import test_node_urls

# Generous, because a machine that runs tests may be busy.
START_TIME = 60


class Node:
    """One `vikdb` process.

    Attributes:
        url: Its endpoint.
        directory: Its data.
        log: What it has written to standard error.
    """

    def __init__(self, url: str, directory: Path, command: list[str]) -> None:
        self.url = url
        self.directory = directory
        self.log = directory.with_suffix(".log")
        self._command = command
        self._process: subprocess.Popen[bytes] | None = None
        self._is_frozen = False

    @property
    def is_running(self) -> bool:
        """Whether it is neither killed nor frozen."""
        return self._process is not None and not self._is_frozen

    def start(self) -> None:
        """Starts it with the data that it had, unless it has a process."""
        if self._process is None:
            with self.log.open("ab") as log:
                self._process = subprocess.Popen(
                    self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=_environment_without_vikdb()
                )

    def kill(self) -> None:
        """Ends it without warning, so that connections to it are refused."""
        if self._process:
            self._process.kill()
            self._process.wait()
        self._process = None
        self._is_frozen = False

    def freeze(self) -> None:
        """Suspends it, so that it accepts connections but never responds."""
        if self._process is None:
            raise RuntimeError(f"the node at {self.url} was killed: start it before you freeze it")
        if not self._is_frozen:
            self._process.send_signal(signal.SIGSTOP)
            os.waitpid(self._process.pid, os.WUNTRACED)
            self._is_frozen = True

    def thaw(self) -> None:
        """Lets a frozen node continue."""
        if self._process:
            self._process.send_signal(signal.SIGCONT)
        self._is_frozen = False

    def _raise_if_exited(self) -> None:
        if self._process and self._process.poll() is not None:
            raise RuntimeError(f"the node at {self.url} has exited:\n{self.log.read_text(errors='replace')[-2000:]}")


class Cluster:
    """Nodes that run during a `with` block. Their files are temporary.

    Args:
        size: The number of nodes. A single one runs standalone.
        flags: More flags for each node.
        program: The server, by default the `vikdb` on PATH.
        tls: How to reach the nodes, if the flags turn on HTTPS.
    """

    def __init__(
        self, size: int = 3, flags: Sequence[str] = (), *, program: str = "vikdb", tls: ssl.SSLContext | None = None
    ) -> None:
        if size < 1:
            raise ValueError(f"a cluster needs at least one node, not {size}")
        if (path := shutil.which(program)) is None:
            raise FileNotFoundError(f"cannot find {program}: install the VikDB server, and put it on PATH")
        self.nodes: list[Node] = []
        self._size = size
        self._flags = list(flags)
        self._program = path
        self._tls = tls
        self._resources = contextlib.ExitStack()

    @property
    def endpoints(self) -> list[str]:
        """The nodes' URLs, for `Client`."""
        return [node.url for node in self.nodes]

    def __enter__(self) -> "Cluster":
        with contextlib.ExitStack() as resources:
            directory = Path(resources.enter_context(tempfile.TemporaryDirectory(prefix="vikdb-")))
            ports = [resources.enter_context(_reserve_port()).getsockname()[1] for _ in range(2 * self._size)]
            self._peers = [f"127.0.0.1:{port}" for port in ports[self._size :]]
            self.nodes = [self._make_node(directory, index, port) for index, port in enumerate(ports[: self._size])]
            for node in self.nodes:
                resources.callback(node.kill)
                node.start()
            self.leader()
            test_node_urls.update(self.endpoints)
            resources.callback(test_node_urls.difference_update, self.endpoints)
            self._resources = resources.pop_all()
        return self

    def __exit__(self, *exception: object) -> None:
        self._resources.close()

    def leader(self) -> Node:
        """Waits until all running nodes are ready and one of them leads, and returns that one."""
        deadline = time.monotonic() + START_TIME
        reason = "there is no leader"
        while time.monotonic() < deadline:
            try:
                leaders = [node for node in self.nodes if node.is_running and self._is_leader(node)]
                if len(leaders) == 1:
                    return leaders[0]
            except (OSError, http.client.HTTPException) as error:
                reason = str(error)
            time.sleep(0.05)
        raise TimeoutError(f"the cluster is not ready after {START_TIME} s: {reason}")

    def _is_leader(self, node: Node) -> bool:
        node._raise_if_exited()
        self._get(node, "/readyz")
        return self._size == 1 or json.loads(self._get(node, "/health"))["role"] == "leader"

    def _get(self, node: Node, path: str) -> bytes:
        address = urlsplit(node.url).netloc
        if self._tls:
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(address, timeout=5, context=self._tls)
        else:
            connection = http.client.HTTPConnection(address, timeout=5)
        with contextlib.closing(connection):
            connection.request("GET", path)
            response = connection.getresponse()
            body = response.read()
        if response.status != 200:
            raise ConnectionError(f"{node.url}{path}: {body.decode()}")
        return body

    def _make_node(self, parent: Path, index: int, port: int) -> Node:
        name = f"node{index + 1}"
        command = [self._program, "-addr", f"127.0.0.1:{port}", "-data-dir", str(parent / name)]
        if self._size > 1:
            command += ["-node-id", name, "-cluster", ",".join(self._peers)]
            command += ["-replication-port", self._peers[index].rpartition(":")[2]]
        scheme = "https" if self._tls else "http"
        return Node(f"{scheme}://127.0.0.1:{port}", parent / name, command + self._flags)


def _reserve_port() -> socket.socket:
    """A bound socket that never listens. On Linux a node can share its port, but no other socket is assigned it."""
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", 0))
    return sock


def _environment_without_vikdb() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if not name.startswith("VIKDB_")}
