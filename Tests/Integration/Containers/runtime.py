"""Runs the image's files in namespaces, in place of a container runtime. It applies no limits and no seccomp."""

import contextlib
import itertools
import json
import os
import shlex
import signal
import subprocess
import tempfile
import time
from pathlib import Path

GATEWAY = "10.77.0.1"
_numbers = itertools.count(2)


def sh(script):
    return subprocess.run(["bash", "-ec", script], check=True, text=True, stdout=subprocess.PIPE).stdout.strip()


def wait_for(what, condition, seconds=180):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)
    return result


def create_network():
    assert os.getpid() == 1, "this must run in namespaces of its own: use make container-check"
    sh(f"""mount -t tmpfs tmpfs /run
        ip link set lo up
        ip link add containers address 02:77:00:00:00:01 up type bridge
        ip address add {GATEWAY}/24 dev containers""")


class Image:
    def __init__(self):
        folder = Path(os.environ["VIK_IMAGE"])
        config = json.loads((folder / "image.json").read_text())["Docker"]["config"]
        self.root = (folder / "root").resolve()
        self.environment = dict(entry.split("=", 1) for entry in config["Env"])
        self.user = config["User"]
        self.entrypoint = config["Entrypoint"]
        self.health_check = ["sh", "-c", config["Healthcheck"]["Test"][1]]

    def create_volume(self, folder, target):
        """As in Docker, it begins as a copy of the image's directory."""
        if not os.path.exists(folder):
            subprocess.run(["cp", "-a", f"{self.root}{target}", folder], check=True)
        return folder

    def as_user(self, environment, user=None, directory="/"):
        """The start of a command inside the image."""
        uid, _, gid = (user or self.user).partition(":")
        variables = [f"{name}={value}" for name, value in (self.environment | environment).items()]
        identity = ["--reuid", uid, "--regid", gid or "0", "--clear-groups", "--no-new-privs"]
        return ["/usr/bin/setpriv", *identity, "/usr/bin/env", "-i", "-C", directory, *variables]

    def isolate(self, command, mounts, hostname="container"):
        """A command that runs `command` as the first process, on the read-only image."""
        steps = [
            ["hostname", hostname],
            ["mount", "--bind", "-o", "ro", self.root, self.root],
            ["mount", "-t", "proc", "proc", self.root / "proc"],
            ["mount", "-t", "sysfs", "sysfs", self.root / "sys"],
            ["mount", "--bind", "/dev", self.root / "dev"],
            ["mount", "-t", "tmpfs", "shm", self.root / "dev/shm"],
            *(["mount", "--bind", source, f"{self.root}{target}"] for target, source in mounts.items()),
            ["exec", "chroot", self.root, *command],
        ]
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        return ["unshare", "--mount", "--uts", "--pid", "--fork", "--kill-child", "sh", "-ec", script]


class Container:
    """Has an address that no earlier one had. Its output goes to NAME.log."""

    def __init__(self, name, command, environment, mounts, domain="local", directory="/"):
        self.image = Image()
        number = next(_numbers)
        self.address = f"10.77.0.{number}"
        self.network = f"container{number}"
        sh(f"""ip netns add {self.network}
            ip link add {self.network} up master containers type veth peer name eth0 netns {self.network}
            ip -n {self.network} -batch - <<<'link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0'
            """)
        files = Path(tempfile.mkdtemp(dir="."))
        (files / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {name}.{domain} {name}\n")
        (files / "resolv.conf").write_text(f"nameserver {GATEWAY}\nsearch default.svc.cluster.local\n")
        mounts = mounts | {f"/etc/{file.name}": file for file in files.iterdir()}
        as_user = self.image.as_user(environment, directory=directory)
        isolated = self.image.isolate(as_user + command, mounts, name)
        self.process = subprocess.Popen(
            ["nsenter", f"--net=/run/netns/{self.network}", *isolated], stdout=subprocess.PIPE, stderr=subprocess.STDOUT
        )
        # As in runc, the container's user may open its output again.
        os.fchown(self.process.stdout.fileno(), int(self.image.user.partition(":")[0]), -1)
        with open(f"{name}.log", "a") as log:
            subprocess.Popen(["cat"], stdin=self.process.stdout, stdout=log)
        self._first = wait_for("the first process", lambda: self._find_first() or not self.is_running)
        self.enter = ["nsenter", "--target", str(self._first), "--mount", "--uts", "--net", "--pid", "--root", *as_user]

    def _find_first(self):
        found = subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True, text=True).stdout.strip()
        with contextlib.suppress(OSError):
            return found and os.path.samefile(f"/proc/{found}/root", self.image.root) and found

    @property
    def is_running(self):
        return self.process.poll() is None

    def run(self, *command, timeout=None):
        return subprocess.run([*self.enter, *command], capture_output=True, text=True, timeout=timeout)

    def is_healthy(self):
        return self.run(*self.image.health_check).returncode == 0

    def stop(self, seconds=20, signal_number=signal.SIGTERM):
        if self.is_running:
            os.kill(int(self._first), signal_number)
        self.process.wait(seconds)
        sh(f"ip link delete {self.network}; ip netns delete {self.network}")
