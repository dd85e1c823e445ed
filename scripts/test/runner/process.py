"""Runs one job, and cleans up after it."""

from __future__ import annotations

import contextlib
import glob
import os
import shutil
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass

from .counts import Counts
from .jobs import Job, Kind
from .stalls import Freezer


@dataclass(frozen=True)
class Result:
    output: str
    counts: Counts
    # Empty if the job has passed.
    problem: str
    seconds: float
    # With that of the job's nodes.
    cpu_seconds: float
    freezes: list[float]

    def failure_report(self) -> list[str]:
        """The output without the tests that passed. Its last lines stay, since they show where a job hung."""
        lines = self.output.splitlines()
        return [line for line in lines[:-5] if not line.startswith(("◇ ", "✔ "))] + lines[-5:]


class JobProcess:
    def __init__(self, job: Job, freezer: Freezer | None) -> None:
        self.job = job
        self.started = time.monotonic()
        self._freezer = freezer
        self._cpu_seconds = 0.0
        self._output = tempfile.TemporaryFile()
        # It is removed here, since a test that fails or is killed cannot clean up. Some nodes run as another user.
        self._directory = tempfile.mkdtemp(prefix="vikdb-")
        os.chmod(self._directory, 0o755)
        command = ["nice", "-n", "19", *job.command] if job.kind is Kind.COMPUTING else job.command
        self._process = subprocess.Popen(
            freezer.wrap(command) if freezer else command,
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=self._output,
            env={**os.environ, "TMPDIR": self._directory},
            # A process group lets the nodes be ended together with their test. A new session would do that too, but
            # the kernel may compare priorities only within a session.
            preexec_fn=os.setpgrp,
        )

    def has_exited(self) -> bool:
        pid, status, usage = os.wait4(self._process.pid, os.WNOHANG)
        if pid:
            self._process.returncode = os.waitstatus_to_exitcode(status)
            self._cpu_seconds = usage.ru_utime + usage.ru_stime
        return pid != 0

    def finish(self) -> Result:
        """Kills the job unless it has exited."""
        is_late = self._process.returncode is None
        self._clean_up()
        with self._output:
            self._output.seek(0)
            output = self._output.read().decode(errors="replace")
        counts = self.job.count_tests(output)
        if is_late:
            problem = "took longer than VIK_TEST_SECONDS"
        elif self._process.returncode != 0:
            problem = f"exit status {self._process.returncode}"
        elif not counts.ran and not counts.skipped:
            problem = "no summary of tests that ran"
        else:
            problem = ""
        return Result(
            output=output,
            counts=counts,
            problem=problem,
            seconds=time.monotonic() - self.started,
            cpu_seconds=self._cpu_seconds,
            freezes=self._freezer.freezes if self._freezer else [],
        )

    def _clean_up(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        kill_users_of(self._directory)
        if self._freezer:
            self._freezer.close()
        remove_network(self._process.pid)
        shutil.rmtree(self._directory, ignore_errors=True)


def kill_users_of(directory: str) -> None:
    """Kills the processes that have left a job's process group. They still have its private TMPDIR."""
    variable = os.fsencode(f"TMPDIR={directory}")
    for path in glob.glob("/proc/[0-9]*"):
        with contextlib.suppress(OSError), open(f"{path}/environ", "rb") as environment:
            if variable in environment.read().split(b"\0"):
                os.kill(int(os.path.basename(path)), signal.SIGKILL)


def remove_network(pid: int) -> None:
    """Removes the devices and namespaces of NetworkNamespaces.swift that a killed test process has left."""
    for path in glob.glob(f"/sys/class/net/vk{pid}[a-z]*"):
        subprocess.run(["ip", "link", "delete", os.path.basename(path)], check=False)
    for path in glob.glob(f"/run/netns/vk{pid}[a-z]*"):
        subprocess.run(["ip", "netns", "delete", os.path.basename(path)], check=False)
