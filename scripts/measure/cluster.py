"""A local `./vikdb` cluster, of three nodes by default, for the scripts in this directory."""
from __future__ import annotations

import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


# The sockets that hold the ports of free_port().
reservations = []


def wait_for(what, condition, seconds=600, explain=lambda: ""):
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > deadline:
            sys.exit(f"{what} did not happen in {seconds} s{explain()}")
        time.sleep(0.05)
    return found


def free_port():
    """A port that the kernel assigns to no other socket until this script ends.

    Its socket stays bound but never listens, so a server that sets SO_REUSEADDR can use the port.
    """
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    reservations.append(reservation)
    return reservation.getsockname()[1]


def end_at_signals():
    """Makes the first signal stop the script and its children. Later signals do not interrupt the cleanup."""
    numbers = [number for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
               if signal.getsignal(number) != signal.SIG_IGN]

    def end(*_):
        for number in numbers:
            signal.signal(number, signal.SIG_IGN)
        sys.exit("stopped")

    for number in numbers:
        signal.signal(number, end)


class Node:
    # The host that peers dial, and the one that the node listens on for them.
    dialled = listening = "127.0.0.1"
    # How to reach it, if it serves HTTPS.
    tls: ssl.SSLContext | None = None

    def __init__(self, number, directory, program):
        self.program = program
        self.label = f"node{number}"
        self.directory = f"{directory}/{self.label}"
        self.api, self.replication = free_port(), free_port()
        self.log_path = f"{directory}/{self.label}.log"
        self.process = None

    @property
    def client_port(self):
        return self.api

    @property
    def url(self):
        return f"{'https' if self.tls else 'http'}://127.0.0.1:{self.client_port}"

    def command(self, nodes):
        members = ",".join(f"{node.dialled}:{node.replication}" for node in nodes)
        replicated = ["-replication-port", str(self.replication), "-node-id", self.label, "-cluster", members]
        if self.dialled != self.listening:
            replicated += ["-advertise-replication", f"{self.dialled}:{self.replication}"]
        return [self.program, "-addr", f"127.0.0.1:{self.api}", "-wal-path", f"{self.directory}/wal",
                "-sstable-dir", f"{self.directory}/sst", *(replicated if len(nodes) > 1 else [])]

    def start(self, nodes, flags):
        with open(self.log_path, "a") as log:
            self.process = subprocess.Popen(
                [*self.command(nodes), *flags], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log)

    def stop(self, kill=False):
        if self.process:
            self.process.kill() if kill else self.process.terminate()
            self.process.wait()
            self.process = None

    def request(self, method, path, body=None):
        """Returns the response body. Raises ValueError unless the status is 200."""
        connection = (http.client.HTTPSConnection("127.0.0.1", self.api, timeout=10, context=self.tls) if self.tls
                      else http.client.HTTPConnection("127.0.0.1", self.api, timeout=10))
        connection.request(method, path, body, {"Content-Type": "application/json"} if body else {})
        response = connection.getresponse()
        text = response.read().decode()
        if response.status != 200:
            raise ValueError(f"{response.status}: {text}")
        return text

    def metric(self, name):
        return float(re.search(rf"^{name} (\S+)", self.request("GET", "/metrics"), re.MULTILINE)[1])

    @property
    def is_leader(self):
        try:
            status = json.loads(self.request("GET", "/cluster/status"))
            return status.get("mode") == "single-node" or status["is_leader"]
        except (OSError, ValueError, KeyError):
            return False

    def log_line(self, text):
        with open(self.log_path) as log:
            return next((line for line in log if text in line), None)

    def report(self):
        """The state of the process and the end of its log."""
        if self.process is None:
            return f"{self.label} is stopped"
        status = self.process.poll()
        state = "is running" if status is None else f"has exited with status {status}"
        with open(self.log_path, errors="replace") as log:
            last_lines = log.readlines()[-20:]
        return f"{self.label} {state}: {' '.join(self.process.args)}\n{''.join(last_lines)}"

    @property
    def high_water(self):
        with open(f"/proc/{self.process.pid}/status") as status:
            return int(re.search(r"VmHWM:\s+(\d+)", status.read())[1]) / 1024


def settle():
    """Waits out the previous run. Two seconds after memory is freed, a virtual machine may stall its disk."""
    os.sync()
    time.sleep(3)


class Cluster:
    """A context manager that starts the nodes, and kills them and removes their files on exit."""

    def __init__(self, parent, flags=(), count=3, node=Node, program=f"{ROOT}/vikdb"):
        self.directory = tempfile.mkdtemp(prefix="vik-measure-", dir=parent)
        self.flags = flags
        # Ensures that the nodes are also stopped when the script receives a signal.
        end_at_signals()
        self.nodes = [node(number + 1, self.directory, program) for number in range(count)]

    def __enter__(self):
        try:
            for node in self.nodes:
                self.start(node)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.stop(kill=True)
        shutil.rmtree(self.directory)

    def start(self, node):
        node.start(self.nodes, self.flags)

    def wait_for(self, what, condition, seconds):
        """On a timeout it shows the nodes' logs, which are about to be removed."""
        return wait_for(what, condition, seconds, lambda: "".join(f"\n{node.report()}" for node in self.nodes))

    def wait_for_leader(self):
        return self.wait_for("an election", lambda: next((node for node in self.nodes if node.is_leader), None), 30)

    @property
    def urls(self):
        return ",".join(f"http://127.0.0.1:{node.api}" for node in self.nodes)
