"""Finds the tests, and divides them into jobs."""

import enum
import json
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .counts import Counts, count_python_tests, count_swift_tests

# The tests in these targets assert nothing about real time, and use no socket.
COMPUTING_TARGETS = (
    "FuzzTests",
    "RaftTests",
    "SimulationTests",
    "VikClientCommandsTests",
    "VikLintTests",
    "VikNodeCommandsTests",
    "VikNodeTests",
    "VikPlatformTests",
    "VikStoreToolsTests",
    "VikStorageTests",
    "VikWireTests",
)
# The slowest jobs start first, so that none is left running alone.
SLOWEST_JOB = "VikGatewayTests/API"
SLOW_JOBS = re.compile(
    r"ContinuousBackup|SnapshotCatchUp|Recipe|Membership|SwiftClient|BackupAndRecovery|StorageBenchmark|Lock|Undo"
    r"|Vik(DB|Gateway|Network|Transport)Tests|test_lock|test_scenarios|Deployment|NetworkRoute|SetupMachine"
    r"|test_client_rules"
)
PYTHON_TESTS = Path(__file__).resolve().parents[3] / "clients/python/tests"


class Kind(enum.IntEnum):
    """In the order in which the jobs start."""

    COMPUTING = enum.auto()
    WAITING = enum.auto()
    REAL_TIME = enum.auto()


@dataclass(frozen=True)
class Job:
    """A command for one process."""

    name: str
    kind: Kind
    command: list[str]
    count_tests: Callable[[str], Counts]
    is_rerun: bool = False


@dataclass(frozen=True)
class SwiftTest:
    # `Module.Suite/function()`, or `Module.Module/Suite/function()` where an enum holds the module's suites.
    name: str
    # The target's folder and at most one folder below it, such as `VikGatewayTests/API`.
    folder: str
    is_real_time: bool

    @property
    def module(self) -> str:
        return self.name.partition(".")[0]

    @property
    def suite(self) -> str:
        return self.name.rpartition("/")[0] or self.name

    @property
    def suite_name(self) -> str:
        return re.split("[./]", self.suite)[-1]


def swift_command(program: str, *arguments: str) -> list[str]:
    return [program, "--testing-library", "swift-testing", "--no-parallel", *arguments]


def list_swift_tests(program: str) -> list[SwiftTest]:
    # The plain list has neither tags nor files. Swift 6.2 has tags only in version 1 of the stream, and later
    # releases take that number for version 0, which has them.
    version = ["--experimental-event-stream-version", "1"]
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as stream:
        arguments = ["--list-tests", "--event-stream-output-path", stream.name, *version]
        subprocess.run(swift_command(program, *arguments), check=True, stdout=subprocess.DEVNULL)
        records = [json.loads(line)["payload"] for line in stream]
    tests = []
    for record in records:
        if record["kind"] != "function":
            continue
        # An id ends with the source location.
        name = record["id"].rpartition("/")[0]
        file = Path(record["sourceLocation"]["_filePath"].rpartition("/Tests/")[2])
        folder = "/".join(file.parent.parts[:2])
        tests.append(SwiftTest(name, folder, is_real_time=".realTime" in record.get("_tags", [])))
    return tests


def job_of(test: SwiftTest) -> tuple[str, Kind]:
    """The name and the kind of the job that runs a test which does not need real time."""
    if test.module in COMPUTING_TARGETS:
        return test.folder, Kind.COMPUTING
    if test.module == "ProcessTests":
        return test.suite_name, Kind.WAITING
    return test.folder, Kind.WAITING


def pattern_for(names: set[str]) -> str:
    return "^(?:" + "|".join(re.escape(name) for name in sorted(names)) + ")(?:/|$)"


def swift_jobs(program: str, tests: list[SwiftTest]) -> list[Job]:
    real_time = [test for test in tests if test.is_real_time]
    groups: dict[tuple[str, Kind], set[str]] = defaultdict(set)
    for test in tests:
        if not test.is_real_time:
            groups[job_of(test)].add(test.suite)
    jobs = []
    for (name, kind), suites in groups.items():
        command = swift_command(program, "--filter", pattern_for(suites))
        if excluded := {test.name for test in real_time if test.suite in suites}:
            command += ["--skip", pattern_for(excluded)]
        jobs.append(Job(name, kind, command, count_swift_tests))
    for test in real_time:
        function = test.name.rpartition("/")[2].partition("(")[0]
        command = swift_command(program, "--filter", pattern_for({test.name}))
        jobs.append(Job(f"{test.suite_name}/{function}", Kind.REAL_TIME, command, count_swift_tests))
    return jobs


def list_python_tests(pytest: str, marks: str) -> list[str]:
    run = subprocess.run([pytest, "--collect-only", "-m", marks], stdout=subprocess.PIPE, text=True)
    tests = [line for line in run.stdout.splitlines() if "::" in line]
    if run.returncode != 0 or not tests:
        raise SystemExit(f"{run.stdout}The Python tests cannot be listed.")
    return tests


def python_jobs(pytest: str) -> list[Job]:
    command = [pytest, "--color=no"]
    jobs = []
    for file in {test.partition("::")[0] for test in list_python_tests(pytest, "not real_time")}:
        jobs.append(Job(Path(file).name, Kind.WAITING, [*command, "-m", "not real_time", file], count_python_tests))
    for test in list_python_tests(pytest, "real_time"):
        jobs.append(Job(test.removeprefix("tests/"), Kind.REAL_TIME, [*command, test], count_python_tests))
    return jobs


def python_test_functions() -> dict[str, int]:
    """Their number in each file, for a machine without pytest."""
    pattern = re.compile(rb"^(?:async )?def test_", re.MULTILINE)
    return {file.name: len(pattern.findall(file.read_bytes())) for file in PYTHON_TESTS.glob("test_*.py")}


def in_starting_order(jobs: list[Job]) -> list[Job]:
    return sorted(jobs, key=lambda job: (job.kind, job.name != SLOWEST_JOB, not SLOW_JOBS.match(job.name), job.name))
