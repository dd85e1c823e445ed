"""A running cluster of VikDB or etcd, which measures what a piece of work costs."""
import base64
import contextlib
import ctypes
import json
import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from cluster import Cluster, Node
from rounds import Figures

CPU, CLIENT_CPU, RATE, P99 = "CPU µs", "client's CPU µs", "per second", "p99 ms"
# The most operations in a transaction on etcd's routes.
BATCH = 128
HERE = os.path.dirname(os.path.abspath(__file__))


class CommandFailure(SystemExit):
    pass


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


@dataclass
class Store:
    cluster: Cluster
    # For the commands that are measured.
    variables: dict[str, str]
    leader: Node = field(init=False)

    def __post_init__(self) -> None:
        self.leader = self.cluster.wait_for_leader()
        address = f"127.0.0.1:{self.leader.api}"
        follower = next(node for node in self.cluster.nodes if node is not self.leader)
        self.variables |= {
            "LEADER": address, "FOLLOWER": f"127.0.0.1:{follower.api}", "URL": self.leader.url, "HERE": HERE,
            "VIKDB_ENDPOINTS": self.leader.url, "XDG_STATE_HOME": self.cluster.directory,
            "ETCDCTL_ENDPOINTS": self.leader.url, "ETCDCTL_COMMAND_TIMEOUT": "10m"}

    def write(self, pairs: Sequence[tuple[bytes, bytes]]) -> int:
        """Returns the version after the last write."""
        for start in range(0, len(pairs), BATCH):
            puts = [{"request_put": {"key": encoded(key), "value": encoded(value)}}
                    for key, value in pairs[start:start + BATCH]]
            response = self.leader.request("POST", "/v3/kv/txn", json.dumps({"success": puts}))
        return int(json.loads(response)["header"]["revision"])

    def node_seconds(self) -> float:
        """The CPU time of all nodes. /proc has it only to 10 ms."""
        total, clock = 0.0, ctypes.c_int()
        for node in self.cluster.nodes:
            ctypes.CDLL(None).clock_getcpuclockid(node.process.pid, ctypes.byref(clock))
            total += time.clock_gettime(clock.value)
        return total

    def wait_until_idle(self) -> float:
        """Returns the nodes' CPU time as of when they became idle."""
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline:
            before = self.node_seconds()
            time.sleep(0.1)
            if self.node_seconds() - before < 0.01:
                return before
        raise SystemExit("the nodes' background work does not end")

    def measure(self, work: Callable[[], tuple[int, float]]) -> Figures:
        """`work` returns how many items it has handled, and its client's CPU seconds. The figures are per item.

        The flushes and merges that follow the work count too.
        """
        self.wait_until_idle()
        before, start = self.node_seconds(), time.monotonic()
        items, client = work()
        elapsed, nodes = time.monotonic() - start, self.wait_until_idle() - before
        return {CPU: (nodes + client) / items * 1e6, CLIENT_CPU: client / items * 1e6, RATE: items / elapsed}

    def run(self, command: str, until: bytes | None = None) -> tuple[bytes, float]:
        """Returns the end of a shell command's output, and its CPU seconds.

        A command that never ends is killed once it has printed `until`.
        """
        with tempfile.TemporaryFile() as errors, subprocess.Popen(
            ["bash", "-c", command], cwd=self.cluster.directory, env=self.variables, bufsize=0, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors,
        ) as process:
            assert process.stdout
            tail, is_found = b"", False
            try:
                while not is_found and (piece := process.stdout.read(1 << 16)):
                    tail = tail[-1000:] + piece
                    is_found = until is not None and until in tail
                if not is_found:
                    os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            _, status, usage = os.wait4(process.pid, 0)
            if not (is_found if until else status == 0):
                errors.seek(0)
                raise CommandFailure(f"{command} failed:\n{errors.read().decode(errors='replace')}")
        return tail, usage.ru_utime + usage.ru_stime
