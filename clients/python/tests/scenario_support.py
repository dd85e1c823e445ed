"""Runs the program that stands for a client in the shared scenarios."""

import functools
import os
import select
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support import PATIENCE, REPOSITORY, eventually

LANGUAGES = ["python", "swift", "go"]
# No stall of the machine costs such a lock, and no scenario lasts until its first check.
LONG_TTL = 3600
GO_CLIENT = REPOSITORY / "clients/go"
GO_BUILDS = REPOSITORY / ".build-go"


def go_environment():
    """Without the user's settings, and without the network."""
    if subprocess.run("go doc sync/atomic.Uint64", shell=True, capture_output=True).returncode != 0:
        pytest.skip("needs Go 1.19 or later")
    return {name: value for name, value in os.environ.items() if not name.startswith("GO") or name == "GOROOT"} | {
        "GOENV": "off",
        "GOPROXY": "off",
        "GOTOOLCHAIN": "local",
        "GOCACHE": str(GO_BUILDS / "cache"),
        "GOFLAGS": "-buildvcs=false -modcacherw",
    }


def race_flags():
    """The race detector needs a C compiler."""
    return ["-race"] if shutil.which("gcc") else []


@functools.cache
def build_go_driver(detects_races):
    environment = go_environment()
    GO_BUILDS.mkdir(exist_ok=True)
    # Several test processes may build it at once.
    own = GO_BUILDS / f"driver-{os.getpid()}"
    flags = race_flags() if detects_races else []
    command = ["go", "build", *flags, "-o", own, "./internal/driver"]
    subprocess.run(command, cwd=GO_CLIENT, env=environment, check=True)
    return own.replace(GO_BUILDS / "".join(["driver", *flags]))


def driver_command(language, detects_races=True):
    if language == "python":
        return [sys.executable, Path(__file__).with_name("scenario_driver.py")]
    if language == "go":
        return ["env", "GORACE=halt_on_error=1", build_go_driver(detects_races)]
    program = shutil.which("VikScenarioDriver")
    assert program, "run scripts/build/swift-build.sh --product VikScenarioDriver first"
    return [program]


def with_hosts(hosts):
    """The start of a command that has this file as its /etc/hosts."""
    if subprocess.run("unshare --map-root-user --mount true", shell=True, capture_output=True).returncode != 0:
        pytest.skip("needs user namespaces")
    script = 'mount --bind "$0" /etc/hosts && exec "$@"'
    return ["env", "RESOLV_MULTI=on", "unshare", "--map-root-user", "--mount", "sh", "-c", script, hosts]


class ClientProcess:
    """Call it with a command of scenario_driver.py. A setting such as `token_file` becomes its VIKDB_* variable."""

    def __init__(self, command, endpoints, timeout=PATIENCE, descriptors=1024, **settings):
        settings["endpoints"] = ",".join(endpoints)
        environment = os.environ | {f"VIKDB_{name.upper()}": str(value) for name, value in settings.items()}
        # Otherwise the Swift client opens descriptors for each core.
        environment["NIO_SINGLETON_GROUP_LOOP_COUNT"] = "2"
        self._log = tempfile.NamedTemporaryFile()
        self.process = subprocess.Popen(
            ["prlimit", f"--nofile={descriptors}", *command, str(timeout)],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._log,
            bufsize=0,
        )

    def __call__(self, *words):
        self.process.stdin.write(" ".join(map(str, words)).encode() + b"\n")
        assert select.select([self.process.stdout], [], [], 3 * PATIENCE)[0], "the client did not respond"
        line = self.process.stdout.readline()
        assert line, "the client has exited"
        return line.decode().strip()

    def wait_until_holding(self, count):
        eventually(lambda: self("held") == str(count))

    @property
    def log(self):
        return Path(self._log.name).read_text(errors="replace")

    @property
    def warnings(self):
        return [line for line in self.log.splitlines() if "warning" in line.lower()]

    @property
    def descriptors(self):
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def close(self):
        with self._log, self.process:
            self.process.kill()
            # pytest shows it if the test has failed.
            print(self.log[-4000:], end="", file=sys.stderr)
