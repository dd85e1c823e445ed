"""What test_scenarios.py leaves to check of the Go client."""

import bisect
import collections
import contextlib
import dataclasses
import itertools
import json
import math
import os
import random
import re
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from scenario_support import GO_CLIENT, ClientProcess, driver_command, go_environment, race_flags
from support import PATIENCE, cli, eventually

import vikdb
from vikdb.testing import Cluster


def run(command, directory, environment):
    result = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_the_modules_own_tests_and_examples_pass(cluster):
    environment = go_environment() | {"VIK_TEST_ENDPOINTS": ",".join(cluster.endpoints)}
    run(["go", "test", *race_flags(), "-count=1", "./..."], GO_CLIENT, environment)


@pytest.mark.parametrize("source", [0, 1], ids=["directory", "git"])
def test_the_readmes_program_runs_outside_the_checkout(cluster, tmp_path, source):
    blocks = re.findall(r"```(\w+)\n(.*?)```", (GO_CLIENT / "README.md").read_text(encoding="utf-8"), re.DOTALL)
    shutil.copytree(GO_CLIENT, tmp_path / "vikdb/clients/go")
    (tmp_path / "app").mkdir()
    (tmp_path / "app/main.go").write_text(dict(blocks)["go"])
    (tmp_path / "gitconfig").write_text(f'[url "file://{tmp_path}/"]\ninsteadOf = https://git.invalid/\n')
    environment = go_environment() | {
        "CHECKOUT": str(tmp_path / "vikdb"),
        "REPOSITORY": "git.invalid/vikdb.git",
        "GIT_CONFIG_GLOBAL": str(tmp_path / "gitconfig"),
        "GIT_ALLOW_PROTOCOL": "file:https",
        "GOPATH": str(tmp_path / "gopath"),
        "VIKDB_ENDPOINTS": ",".join(cluster.endpoints),
    }
    script = f"""
        git init -q -b main vikdb && git -C vikdb add .
        git -C vikdb -c user.name=test -c user.email=test@localhost commit -qm client
        cd app && go mod init app
        {blocks[source][1]}
        go run .
    """
    assert run(["sh", "-ec", script], tmp_path, environment) == "hello\n"


@pytest.mark.real_time
def test_go_python_and_the_command_take_turns_while_leaders_are_killed_and_frozen(tmp_path):
    mark = tmp_path / "held"
    is_over = threading.Event()
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        go = stack.enter_context(contextlib.closing(ClientProcess(driver_command("go"), cluster.endpoints)))
        db = stack.enter_context(vikdb.Client(cluster.endpoints, timeout=PATIENCE))

        def python():
            with db.lock("job"):
                mark.mkdir()
                number = db.increment("turns")
                mark.rmdir()
                return number

        def command():
            script = 'mkdir "$0" && vikdb increment turns -timeout 1m -endpoints "$1" && rmdir "$0"'
            result = cli(cluster, "lock", "job", "--", "sh", "-c", script, mark, ",".join(cluster.endpoints))
            assert result.returncode == 0, result.stderr
            return result.stdout

        numbers = {python: [], command: [], lambda: go("take_turn", tmp_path): []}

        def contend(take_turn):
            while not is_over.is_set():
                numbers[take_turn].append(int(take_turn()))

        def wait_for_turns():
            counts = {contender: len(own) for contender, own in numbers.items()}
            eventually(
                lambda: (
                    any(job.done() for job in jobs)
                    or all(len(own) > counts[contender] + 2 for contender, own in numbers.items())
                )
            )

        with ThreadPoolExecutor(len(numbers)) as threads:
            jobs = [threads.submit(contend, contender) for contender in numbers]
            try:
                for fail, recover in [("kill", "start"), ("freeze", "thaw")]:
                    wait_for_turns()
                    leader = cluster.leader()
                    getattr(leader, fail)()
                    wait_for_turns()
                    getattr(leader, recover)()
            finally:
                is_over.set()
            for job in jobs:
                job.result()
        # A lost increment would repeat a number, and a doubled one would skip a number.
        turns = sorted(number for own in numbers.values() for number in own)
        assert turns == list(range(1, int(db.get("turns").text) + 1))
        assert not os.path.exists(mark)


# Linearizability


@dataclasses.dataclass(frozen=True)
class Operation:
    """A call that clients/go/internal/driver has recorded. No two writes have the same value."""

    # "get", "put" or "put_if".
    kind: str
    value: str
    # The write's own version, the one that a get found, or the one that a conflict reported. 0 is a missing key.
    version: int
    began: float
    ended: float
    # The version that a "put_if" requires.
    expected: int = 0
    # "ok", "conflict", "unknown" or "not_applied".
    outcome: str = "ok"
    key: str = "a"
    went_alone: bool = True

    @property
    def is_applied_write(self):
        return self.kind != "get" and self.outcome == "ok"


def with_writes_that_were_read(history):
    """A get reveals the version of a write with an unknown outcome. That write may have taken effect at any time."""
    versions = {each.value: each.version for each in history if each.kind == "get" and each.outcome == "ok"}
    return [
        dataclasses.replace(each, outcome="ok", version=versions[each.value], ended=math.inf)
        if each.outcome == "unknown" and each.value in versions
        else each
        for each in history
    ]


def violations_on_key(history):
    """Versions give the only possible order of a key's writes, so nothing has to be searched."""
    writes = {each.version: each for each in history if each.is_applied_write}
    predecessors = {later: earlier for earlier, later in itertools.pairwise([0, *sorted(writes)])}
    first_unknown = min((each.began for each in history if each.outcome == "unknown"), default=math.inf)
    completed = sorted((each for each in history if each.outcome in ("ok", "conflict")), key=lambda each: each.ended)
    ends = [each.ended for each in completed]
    newest = [0, *itertools.accumulate((each.version for each in completed), max)]
    for each in completed:
        floor, write = newest[bisect.bisect_left(ends, each.began)], writes.get(each.version)
        if each.is_applied_write:
            if each.version <= floor:
                yield "a write is older than what came before it", each
            if each.kind == "put_if" and not predecessors[each.version] <= each.expected < each.version:
                yield "a condition held although the key had another version", each
            continue
        if each.version < floor:
            yield "a read is stale", each
        if each.outcome == "conflict" and each.version == each.expected:
            yield "a condition failed although it held", each
        if each.kind == "get":
            is_explained = (write.value if write else "") == each.value and bool(write) == bool(each.version)
        else:
            is_explained = write or each.version == 0 or first_unknown < each.ended
        if not is_explained:
            yield "a read found what no write has stored", each


def violations(history):
    history = with_writes_that_were_read(history)
    writes = sorted((each for each in history if each.is_applied_write), key=lambda each: each.version)
    found = [("two writes share a version", b) for a, b in itertools.pairwise(writes) if a.version == b.version]
    for key in {each.key for each in history}:
        found += violations_on_key([each for each in history if each.key == key])
    return found


FIRST_WRITE = Operation("put", "first", 1, began=0, ended=1)
UNKNOWN_WRITE = Operation("put", "b", 0, began=2, ended=3, outcome="unknown")


@pytest.mark.parametrize(
    ("violation", "operations"),
    [
        (None, [Operation("put", "b", 2, 2, 6), Operation("get", "first", 1, 3, 4), Operation("get", "b", 2, 3, 5)]),
        (None, [UNKNOWN_WRITE, Operation("get", "first", 1, 4, 5), Operation("get", "b", 2, 6, 7)]),
        (None, [UNKNOWN_WRITE, Operation("put_if", "c", 2, 4, 5, expected=1, outcome="conflict")]),
        ("stale", [Operation("get", "", 0, 2, 3)]),
        ("stale", [Operation("put", "b", 2, 2, 3), Operation("get", "first", 1, 4, 5)]),
        ("stale", [UNKNOWN_WRITE, Operation("get", "b", 2, 4, 5), Operation("get", "first", 1, 6, 7)]),
        ("no write", [Operation("get", "first", 2, 2, 3)]),
        ("no write", [Operation("put", "b", 0, 2, 3, outcome="not_applied"), Operation("get", "b", 2, 4, 5)]),
        ("no write", [Operation("put_if", "b", 2, 2, 3, outcome="conflict")]),
        ("share", [Operation("put", "b", 1, 0, 1, key="other")]),
        ("older", [Operation("put", "b", 3, 2, 3), Operation("put", "c", 2, 4, 5)]),
        ("older", [Operation("get", "b", 2, 2, 3), Operation("put", "b", 2, 4, 5)]),
        ("another version", [Operation("put_if", value, 2 + int(value), 2, 3, expected=1) for value in "01"]),
        ("it held", [Operation("put_if", "b", 1, 2, 3, expected=1, outcome="conflict")]),
    ],
)
def test_the_check_of_histories_finds_each_kind_of_violation(violation, operations):
    found = violations([FIRST_WRITE, *operations])
    assert [violation in rule for rule, _ in found] == [True] if violation else found == []


def with_a_stale_read(history):
    """The last get finds the newest value that had been overwritten before it began."""
    read = max((each for each in history if each.kind == "get" and each.outcome == "ok"), key=lambda each: each.began)
    before = [each for each in history if each.is_applied_write and each.key == read.key and each.ended < read.began]
    old = sorted(before, key=lambda each: each.version)[-2]
    return [
        dataclasses.replace(read, value=old.value, version=old.version) if each is read else each for each in history
    ]


def test_calls_in_groups_are_linearizable_while_leaders_are_killed_and_frozen(tmp_path):
    seed = int(os.environ.get("VIK_SEED") or random.randrange(1 << 31))
    print(f"VIK_SEED={seed}")
    faults = [("kill", "start"), ("freeze", "thaw")] * int(os.environ.get("VIK_ROUNDS", 2))
    random.Random(seed).shuffle(faults)
    with Cluster() as cluster, contextlib.closing(ClientProcess(driver_command("go"), cluster.endpoints)) as go:

        def wait_for_writes():
            target = int(go("recorded_writes")) + 300
            eventually(lambda: int(go("recorded_writes")) >= target)

        callers, keys = 60, 8
        assert go("record", "key", seed, callers, keys) == "ok"
        for fail, recover in faults:
            wait_for_writes()
            leader = cluster.leader()
            getattr(leader, fail)()
            cluster.leader()
            wait_for_writes()
            getattr(leader, recover)()
        wait_for_writes()
        assert go("save_record", tmp_path / "history.json") == "ok"
    history = [Operation(**fields) for fields in json.loads((tmp_path / "history.json").read_bytes())]
    assert violations(history)[:10] == []
    counts = collections.Counter((each.kind, each.outcome, each.went_alone) for each in history)
    print(counts)
    for kind, outcome in [("get", "ok"), ("put", "ok"), ("put_if", "ok"), ("put_if", "conflict")]:
        assert counts[kind, outcome, False] > 0, "no such call was in a group"
    assert any(each.went_alone for each in history), "the driver cannot tell lone calls from groups"
    assert [rule for rule, _ in violations(with_a_stale_read(history))] == ["a read is stale"]
