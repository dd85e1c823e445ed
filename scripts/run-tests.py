#!/usr/bin/env python3
"""Runs the tests of a built test program in several processes, and prints a line for each as it ends.

Tests with real nodes mostly wait, so several suites run at once. Tests that only compute fill the idle time, at the
lowest priority. Suites that measure time run one by one at the end. With CI=true, a skipped test is a failure.
"""

import argparse
import contextlib
import glob
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from typing import IO

# Modules that use no clock and no socket.
COMPUTING_MODULES = ("RaftTests", "SimulationTests", "StoreTests", "VikWireTests")
# Each suite of these modules gets a process of its own.
SUITE_BY_SUITE_MODULES = ("ProcessTests", "VikClientTests")
# Suites that assert how long something takes, or that no election happens.
TIMING_SUITES = re.compile(
    r"(Gateway(Socket|Forwarding)|HungLoop|Transport\w*|JoinClient|UnreadResponse|Watch"
    r"|Lock(Queue|Process)|Restart)Tests"
)
# The slowest suites start first, so that none is left running alone.
SLOW_SUITES = re.compile(
    r"ContinuousBackup|SnapshotCatchUp|Recipe|Membership|SwiftClient|BackupAndRecovery|StorageBenchmark|Lock|Undo"
)
SUMMARY = re.compile(r"^.{0,4}Test run with ([1-9]\d*) test", re.MULTILINE)
SKIPPED = re.compile(r"^.{0,4}(?:Test|Suite) .* skipped[:.].*$", re.MULTILINE)


@dataclass
class Job:
    """A set of tests for one process."""

    name: str
    suites: list[str]
    is_parallel: bool = False
    is_background: bool = False
    is_timed: bool = False


@dataclass
class Running:
    job: Job
    process: "subprocess.Popen[bytes]"
    output: IO[bytes]
    directory: str
    started: float
    cpu_seconds: float = 0


def suite_of(test: str) -> str:
    """`Module.Suite`, or `Module.Module/Suite` where an enum of the module's name holds its suites."""
    parts = test.split("/")
    module, _, outer = parts[0].partition(".")
    return "/".join(parts[:2]) if outer == module else parts[0]


def plan(tests: list[str]) -> list[Job]:
    simulator = Job("simulator", [], is_background=True)
    computing = Job("tests that only compute", [], is_parallel=True, is_background=True)
    in_process = Job("tests in one process", [], is_parallel=True)
    single = []
    for suite in sorted({suite_of(test) for test in tests}):
        module, name = suite.partition(".")[0], re.split("[./]", suite)[-1]
        if name == "RandomSeedsTests":
            simulator.suites.append(suite)
        elif module in COMPUTING_MODULES:
            computing.suites.append(suite)
        elif TIMING_SUITES.fullmatch(name):
            single.append(Job(name, [suite], is_timed=True))
        elif module in SUITE_BY_SUITE_MODULES:
            single.append(Job(name, [suite]))
        else:
            in_process.suites.append(suite)
    single.sort(key=lambda job: (job.is_timed, not SLOW_SUITES.match(job.name)))
    return [job for job in (simulator, computing, in_process, *single) if job.suites]


def can_start(job: Job, running: list[Running], limit: int) -> bool:
    foreground = [other for other in running if not other.job.is_background]
    if job.is_background:
        return True
    # The tests in one process keep all cores busy by themselves.
    if job.is_timed or any(other.job.is_parallel for other in foreground):
        return not foreground
    return len(foreground) < limit


def start(job: Job, command: list[str]) -> Running:
    def prepare() -> None:
        # A process group lets the nodes be ended together with their test.
        os.setpgid(0, 0)
        os.nice(19 if job.is_background else 0)

    pattern = "^(" + "|".join(re.escape(suite) for suite in job.suites) + ")(/|$)"
    arguments = [*command, "--parallel" if job.is_parallel else "--no-parallel", "--filter", pattern]
    output = tempfile.TemporaryFile()
    # It is removed here, since a test that fails or is killed cannot clean up. Some nodes run as another user.
    directory = tempfile.mkdtemp(prefix="vikdb-")
    os.chmod(directory, 0o755)
    environment = {**os.environ, "TMPDIR": directory}
    # Otherwise hundreds of nodes start at once, and starve each other past their timeouts.
    environment["SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH"] = str(4 * len(os.sched_getaffinity(0)))
    process = subprocess.Popen(
        arguments, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment, preexec_fn=prepare
    )
    return Running(job, process, output, directory, time.monotonic())


def has_ended(run: Running) -> bool:
    """Also records the CPU time of a job that has ended, with that of its nodes."""
    pid, status, usage = os.wait4(run.process.pid, os.WNOHANG)
    if pid:
        run.process.returncode = os.waitstatus_to_exitcode(status)
        run.cpu_seconds = usage.ru_utime + usage.ru_stime
    return pid != 0


def remove_network(pid: int) -> None:
    """Removes the devices and namespaces of NetworkNamespaces.swift that a killed test process has left."""
    for path in glob.glob(f"/sys/class/net/vk{pid}[a-z]*"):
        subprocess.run(["ip", "link", "delete", os.path.basename(path)], check=False)
    for path in glob.glob(f"/run/netns/vk{pid}[a-z]*"):
        subprocess.run(["ip", "netns", "delete", os.path.basename(path)], check=False)


def end(run: Running) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(run.process.pid, signal.SIGKILL)
    run.process.wait()
    remove_network(run.process.pid)
    shutil.rmtree(run.directory, ignore_errors=True)


def report(run: Running, is_late: bool, is_verbose: bool) -> tuple[int, bool]:
    """Prints the outcome of an ended job. Returns how many tests ran, and whether all is well."""
    with run.output:
        run.output.seek(0)
        text = run.output.read().decode(errors="replace")
    summary, skipped = SUMMARY.findall(text), SKIPPED.findall(text)
    # A failure may quote another summary, so the last one counts.
    count = int(summary[-1]) if summary else 0
    if is_late:
        problem = "took longer than VIK_TEST_SECONDS"
    elif run.process.returncode != 0:
        problem = f"exit status {run.process.returncode}"
    elif not summary:
        problem = "no summary of tests that ran"
    elif skipped and os.environ.get("CI") == "true":
        problem = "CI allows no skipped test"
    else:
        problem = ""
    for line in text.splitlines() if problem or is_verbose else skipped:
        print(line)
    outcome = f"FAILED, {problem}" if problem else "passed"
    times = f"{time.monotonic() - run.started:6.1f} s {run.cpu_seconds:6.1f} s CPU"
    print(f"{times}  {run.job.name}: {count} tests, {outcome}", flush=True)
    return count, not problem


def run_all(jobs: list[Job], command: list[str], limit: int, seconds: float, is_verbose: bool) -> bool:
    began, total = time.monotonic(), 0
    failed: list[str] = []
    running: list[Running] = []
    try:
        while jobs or running:
            while jobs and can_start(jobs[0], running, limit):
                running.append(start(jobs.pop(0), command))
            time.sleep(0.05)
            for run in list(running):
                is_late = time.monotonic() - run.started > seconds
                if not has_ended(run) and not is_late:
                    continue
                end(run)
                running.remove(run)
                count, has_passed = report(run, is_late, is_verbose)
                total += count
                if not has_passed:
                    failed.append(run.job.name)
    finally:
        for run in running:
            end(run)
    outcome = "FAILED: " + ", ".join(failed) if failed else "passed"
    print(f"\nTest run with {total} tests in {time.monotonic() - began:.0f} s {outcome}")
    return not failed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of VikDBPackageTests.xctest")
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the suites that match")
    parser.add_argument("--skip", default="^$", metavar="REGEX", help="leave out the suites that match")
    parser.add_argument("--verbose", action="store_true", help="also print the output of jobs that pass")
    options = parser.parse_args()
    limit = max(1, int(os.environ.get("VIK_TEST_JOBS", min(8, 3 * len(os.sched_getaffinity(0))))))
    seconds = float(os.environ.get("VIK_TEST_SECONDS", 1800))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    signal.signal(signal.SIGINT, lambda *_: sys.exit(130))

    command = [options.program, "--testing-library", "swift-testing"]
    listed = subprocess.run([*command, "--list-tests"], check=True, stdout=subprocess.PIPE, text=True).stdout.split()
    tests = [t for t in listed if re.search(options.only, suite_of(t)) and not re.search(options.skip, suite_of(t))]
    if not tests:
        print("No test matches.", file=sys.stderr)
        return 1
    return 0 if run_all(plan(tests), command, limit, seconds, options.verbose) else 1


if __name__ == "__main__":
    sys.exit(main())
