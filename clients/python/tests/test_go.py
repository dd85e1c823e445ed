"""What test_scenarios.py leaves to check of the Go client."""

import contextlib
import os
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
