#!/usr/bin/env python3
"""Runs tests in several processes, and prints a line for each as it ends. See docs/testing.md.

Tests with real nodes mostly wait, so several suites run at once. Tests that only compute fill the idle time, at the
lowest priority. Tests that are marked as needing real time run last, each in a process of its own. If one of those
fails during a measured stall, it runs once more. With CI=true, a skipped test is a failure.
"""

from __future__ import annotations

import argparse
import dataclasses
import os
import re
import signal
import sys
import time
from collections import Counter

from runner.counts import Counts
from runner.jobs import Job, Kind, in_starting_order, list_swift_tests, python_jobs, python_test_functions, swift_jobs
from runner.process import JobProcess, Result
from runner.stalls import Freezer, StallMonitor, own_cgroup


class Scheduler:
    def __init__(self, jobs: list[Job], skipped: Counter[str], stall_seed: int | None, is_verbose: bool) -> None:
        self._pending = in_starting_order(jobs)
        self._stall_seed = stall_seed
        self._is_verbose = is_verbose
        self._cores = len(os.sched_getaffinity(0))
        self._max_jobs = max(1, int(os.environ.get("VIK_TEST_JOBS", min(8, 3 * self._cores))))
        self._max_seconds = float(os.environ.get("VIK_TEST_SECONDS", 1800))
        self._monitor = StallMonitor()
        self._running: list[JobProcess] = []
        self._counts = Counts(skipped=skipped)
        self._failed: list[str] = []
        self._reruns: list[str] = []
        self._is_interrupted = False

    def run(self) -> int:
        """Returns the exit status."""
        began = time.monotonic()
        signal.signal(signal.SIGTERM, self._interrupt)
        signal.signal(signal.SIGINT, self._interrupt)
        # Under nohup it stays ignored.
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            signal.signal(signal.SIGHUP, self._interrupt)
        try:
            while self._pending or self._running:
                if self._is_interrupted:
                    return 130
                self._start_jobs()
                time.sleep(0.05)
                self._finish_jobs()
        finally:
            for process in self._running:
                process.finish()
        if self._counts.skipped and os.environ.get("CI") == "true":
            self._failed.append("CI=true allows no skipped test")
        self._print_summary(time.monotonic() - began)
        return 1 if self._failed else 0

    def _print_summary(self, seconds: float) -> None:
        if self._reruns:
            print("\nRan a second time after a stall: " + ", ".join(self._reruns))
        if self._counts.skipped:
            print("\nSkipped tests:")
            for reason, count in self._counts.skipped.most_common():
                print(f"{count:6}  {reason}")
            print('To run them, see "Skipped tests" in docs/testing.md.')
        problem = "FAILED: " + ", ".join(self._failed) if self._failed else ""
        print(f"\nAfter {seconds:.0f} s: {describe(self._counts, problem)}")

    def _interrupt(self, number: int, frame: object) -> None:
        """Only sets a flag, because an exception could cut a cleanup short and leave processes frozen."""
        self._is_interrupted = True

    def _start_jobs(self) -> None:
        for job in list(self._pending):
            if self._can_start(job.kind):
                self._pending.remove(job)
                self._running.append(JobProcess(job, self._freezer_for(job)))

    def _can_start(self, kind: Kind) -> bool:
        running = [process.job.kind for process in self._running]
        if kind is Kind.REAL_TIME and Kind.WAITING in running:
            return False
        # Waiting for a core does not count as a stall, so fewer of these run at once.
        real_time_jobs = max(1, self._max_jobs // 2)
        computing_jobs = min(self._cores, self._max_jobs)
        limits = {Kind.COMPUTING: computing_jobs, Kind.WAITING: self._max_jobs, Kind.REAL_TIME: real_time_jobs}
        return running.count(kind) < limits[kind]

    def _freezer_for(self, job: Job) -> Freezer | None:
        if self._stall_seed is None or job.is_rerun:
            return None
        parent = own_cgroup()
        if parent is None:
            raise SystemExit("Stalls need a writable cgroup v2: run as root, or under `systemd-run --user --scope`.")
        return Freezer(parent, seed=f"{self._stall_seed} {job.name}")

    def _finish_jobs(self) -> None:
        for process in list(self._running):
            if process.has_exited() or time.monotonic() - process.started > self._max_seconds:
                self._running.remove(process)
                machine_stall = self._monitor.longest_since(process.started)
                result = process.finish()
                self._record(process.job, result, stall=max([machine_stall, *result.freezes]))

    def _record(self, job: Job, result: Result, stall: float) -> None:
        may_run_again = job.kind is Kind.REAL_TIME and stall > 0 and not job.is_rerun
        if not result.problem:
            problem = ""
            self._counts.add(result.counts)
        elif may_run_again:
            problem = "failed, but needs real time and will run once more"
            self._reruns.append(job.name)
            self._pending.append(dataclasses.replace(job, is_rerun=True))
        else:
            problem = f"FAILED, {result.problem}"
            self._counts.add(result.counts)
            self._failed.append(job.name)
        if self._is_verbose:
            print(result.output, end="")
        elif result.problem:
            print("\n".join(result.failure_report()))
        times = f"{result.seconds:6.1f} s {result.cpu_seconds:6.1f} s CPU"
        note = f" (longest stall: {stall:.1f} s)" if stall else ""
        print(f"{times}  {job.name}: {describe(result.counts, problem)}{note}", flush=True)


def describe(counts: Counts, problem: str) -> str:
    skipped = f", {counts.skipped_total} skipped" if counts.skipped else ""
    return f"{counts.ran} ran{skipped}, {problem}" if problem else f"{counts.ran} passed{skipped}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the path of VikDBPackageTests.xctest")
    parser.add_argument("--pytest", metavar="SCRIPT", help="also run the Python tests, with this script")
    parser.add_argument("--skip-python", metavar="REASON", help="report the Python tests as skipped")
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the suites that match")
    parser.add_argument("--skip", default="^$", metavar="REGEX", help="leave out the suites that match")
    parser.add_argument("--stalls", type=int, metavar="SEED", help="freeze each job for 0.3 to 3 s at seeded moments")
    parser.add_argument("--verbose", action="store_true", help="also print the output of jobs that pass")
    options = parser.parse_args()

    def is_selected(name: str) -> bool:
        return bool(re.search(options.only, name)) and not re.search(options.skip, name)

    tests = [test for test in list_swift_tests(options.program) if is_selected(test.suite)]
    jobs = swift_jobs(options.program, tests)
    if options.pytest:
        jobs += [job for job in python_jobs(options.pytest) if is_selected(job.name)]
    skipped: Counter[str] = Counter()
    if options.skip_python:
        for file, count in python_test_functions().items():
            if is_selected(file):
                skipped[options.skip_python] += count
    if not jobs and not skipped:
        print("No test matches.", file=sys.stderr)
        return 1
    return Scheduler(jobs, skipped, options.stalls, options.verbose).run()


if __name__ == "__main__":
    sys.exit(main())
