"""The README's examples, and the package's version."""

import ast
import contextlib
import graphlib
import os
import re
import signal
import subprocess
import sys
import textwrap

import pytest
from support import PATIENCE, REPOSITORY, eventually

import vikdb

README = (REPOSITORY / "clients/python/README.md").read_text(encoding="utf-8")
EXAMPLES = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
(SERVICE,) = [example for example in EXAMPLES if "while not stopping" in example]
(TEST,) = [example for example in EXAMPLES if example.startswith("def test_")]
SCRIPTS = [example for example in EXAMPLES if example not in (SERVICE, TEST)]


@pytest.fixture(autouse=True)
def endpoints(cluster, monkeypatch):
    monkeypatch.setenv("VIKDB_ENDPOINTS", ",".join(cluster.endpoints))


@pytest.mark.parametrize("script", SCRIPTS, ids=range(len(SCRIPTS)))
def test_an_example_runs_without_errors_or_warnings(program, script):
    assert program(script).finish() == ""


def test_the_example_service_follows_its_configuration_and_leads_again_after_a_loss(db, program):
    service = program(SERVICE)
    fence, rate = service.read_line().split()
    assert rate == "default"
    assert [entry.text for entry in db.scan("services/")] == [db.get("leader").text]
    db.put("config/rate", "fast")
    eventually(lambda: service.read_line().endswith("fast"))
    db.delete("leader")
    eventually(lambda: int(service.read_line().split()[0]) > int(fence))
    service.interrupt()
    assert service.finish().endswith("KeyboardInterrupt")
    assert list(db.scan("services/")) == []


def test_the_example_service_stops_at_sigterm_whether_it_leads_or_not(db, program):
    leader = program(SERVICE)
    leader.read_line()
    standby = program(SERVICE)
    eventually(lambda: len(list(db.scan("services/"))) == 2)
    for service in (standby, leader):
        service.process.terminate()
        service.finish()
        assert service.process.returncode == 0
    assert list(db.scan("services/")) == []


def test_the_example_test_passes(tmp_path):
    (tmp_path / "test_example.py").write_text(TEST)
    command = [sys.executable, "-m", "pytest", "-p", "vikdb.testing"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=2 * PATIENCE)
    assert "1 passed" in result.stdout


def test_the_package_has_the_servers_version():
    assert subprocess.check_output(["vikdb", "-version"], text=True).split() == ["vikdb", vikdb.__version__]


def test_the_modules_do_not_import_each_other_in_a_cycle():
    def imports(file):
        for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ImportFrom) and node.level:
                yield from [node.module] if node.module else (alias.name for alias in node.names)

    graph = {file.stem: set(imports(file)) for file in (REPOSITORY / "clients/python/src/vikdb").glob("*.py")}
    order = list(graphlib.TopologicalSorter(graph).static_order())
    assert order.index("_sandbox") < order.index("_session")


def test_sigterm_to_pytest_ends_the_fixtures_nodes(tmp_path):
    source = """
        import os, pathlib, signal, time
        def test(vikdb_cluster):
            pathlib.Path("pids").write_text(" ".join(str(node._process.pid) for node in vikdb_cluster.nodes))
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(600)
        """
    (tmp_path / "test_example.py").write_text(textwrap.dedent(source))
    command = [sys.executable, "-m", "pytest", "-p", "vikdb.testing"]
    subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=2 * PATIENCE)
    survivors = []
    for pid in map(int, (tmp_path / "pids").read_text().split()):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
            survivors.append(pid)
    assert survivors == []


def assert_suite_passes_and_spares_key(source, db, key, tmp_path):
    db.put(key, "precious")
    (tmp_path / "test_example.py").write_text(textwrap.dedent(source))
    command = [sys.executable, "-m", "pytest", "-p", "vikdb.testing"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=2 * PATIENCE)
    assert result.returncode == 0, result.stdout
    assert db.get(key).text == "precious"


def test_the_fixture_keeps_only_its_own_tests_away_from_the_environments_cluster(db, key, tmp_path):
    source = f"""
        import asyncio, os, pytest, vikdb
        clients = [vikdb.Client(timeout=60), vikdb.Client(os.environ["VIKDB_ENDPOINTS"], timeout=60)]
        async_db = vikdb.AsyncClient(timeout=60)
        early_lock = clients[0].lock("{key}/lock")

        @pytest.fixture
        def careless_clean_up():
            yield
            with pytest.raises(RuntimeError, match="add vikdb_cluster"):
                clients[0].delete("{key}")

        def test_with_the_fixture(careless_clean_up, vikdb_client):
            for db in [*clients, vikdb.Client(timeout=60)]:
                db.delete("{key}")
                with db.lock("lock"):
                    assert vikdb_client.get("lock")
            asyncio.run(async_db.delete("{key}"))
            with pytest.raises(RuntimeError, match="real cluster"):
                early_lock.acquire()

        def test_without_it():
            assert clients[0].get("{key}").text == "precious"
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


@pytest.mark.parametrize("scope", ["class", "module", "package", "session"])
def test_a_fixture_shared_with_a_sandboxed_test_cannot_reach_the_environments_cluster(db, key, tmp_path, scope):
    source = f"""
        import pytest, vikdb
        db = vikdb.Client(timeout=60)

        @pytest.fixture(scope="{scope}")
        def clean_up():
            with pytest.raises(RuntimeError, match="function scope"):
                db.delete("{key}")
            yield
            with pytest.raises(RuntimeError, match="function scope"):
                vikdb.Client().delete("{key}")

        @pytest.fixture(scope="{scope}")
        def unrelated():
            yield db.get("{key}")
            assert db.get("{key}")

        class TestShop:
            def test_before(self, unrelated, clean_up):
                assert unrelated

            def test_with_the_cluster(self, clean_up, vikdb_cluster):
                assert db.get("{key}") is None

            def test_after(self):
                assert db.get("{key}")
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


@pytest.mark.parametrize("scope", ["function", "module"])
def test_late_finalizers_of_dynamic_fixtures_cannot_reach_the_environments_cluster(db, key, tmp_path, scope):
    source = f"""
        import pytest, vikdb
        db = vikdb.Client(timeout=60)

        def clean_up():
            with pytest.raises(RuntimeError, match="real cluster"):
                db.delete("{key}")

        @pytest.fixture(scope="{scope}")
        def factory(request):
            return lambda: request.addfinalizer(clean_up)

        def test(request):
            create = request.getfixturevalue("factory")
            request.getfixturevalue("vikdb_client")
            create()
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


@pytest.mark.parametrize("scope", ["function", "module"])
def test_subprocesses_of_fixtures_cannot_reach_the_environments_cluster(db, key, tmp_path, scope):
    source = f"""
        import os, pytest, subprocess
        from unittest import mock

        def statuses(command):
            yield os.system(command)
            yield subprocess.call(command, shell=True)
            yield subprocess.call(command, shell=True, env=dict(os.environ, COLOR="no"))

        @pytest.fixture(scope="{scope}")
        def clean_up():
            assert all(statuses("vikdb delete {key}"))
            with mock.patch.dict(os.environ, MODE="test"):
                yield
            assert all(statuses("vikdb delete {key}"))
            assert "add-vikdb_cluster" in subprocess.getoutput("vikdb get {key}")
            own = dict(os.environ, VIKDB_ENDPOINTS="127.0.0.1:1")
            assert subprocess.check_output(["printenv", "VIKDB_ENDPOINTS"], env=own).split() == [b"127.0.0.1:1"]

        def test_with_the_cluster(clean_up, vikdb_cluster):
            assert not any(statuses("vikdb put {key} changed -timeout 60s"))

        def test_without_it():
            assert not any(statuses("vikdb get {key} -timeout 60s"))
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


def test_saved_or_reloaded_endpoints_lead_to_the_tests_nodes(db, key, tmp_path):
    source = f"""
        import os, subprocess, vikdb
        saved = dict(os.environ)
        command = "vikdb increment {key} -timeout 60s"

        def test(vikdb_cluster, monkeypatch):
            def inherited(value):
                monkeypatch.setenv("VIKDB_ENDPOINTS", value)
                return subprocess.getoutput("printenv VIKDB_ENDPOINTS").split(",")

            vikdb.Client(saved["VIKDB_ENDPOINTS"].split(",")[0], timeout=60).increment("{key}")
            subprocess.check_call(command, shell=True, env=saved)
            monkeypatch.setenv("VIKDB_ENDPOINTS", saved["VIKDB_ENDPOINTS"])
            os.system(command)
            assert vikdb.Client(timeout=60).increment("{key}") == 4
            assert inherited("db.example:8080") == vikdb_cluster.endpoints
            assert inherited(vikdb_cluster.endpoints[0]) == vikdb_cluster.endpoints[:1]
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


def test_a_suites_own_cluster_stays_reachable_when_the_environment_names_it(db, key, tmp_path):
    source = f"""
        import os, pytest, vikdb, vikdb.testing

        @pytest.fixture(scope="session")
        def shared():
            with vikdb.testing.Cluster(1) as cluster:
                os.environ["VIKDB_ENDPOINTS"] = cluster.endpoints[0]
                db = vikdb.Client(cluster.endpoints, timeout=60)
                db.increment("{key}")
                assert os.system("vikdb increment {key} -timeout 60s") == 0
                yield db

        def test(shared, vikdb_cluster):
            assert shared.get("{key}").text == "2"
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)


def test_a_client_that_is_diverted_from_explicit_endpoints_warns_and_names_both(db, key, tmp_path):
    source = f"""
        import os, vikdb
        url = os.environ["VIKDB_ENDPOINTS"].split(",")[0]
        implicit = vikdb.Client(timeout=60)

        def test(vikdb_cluster, recwarn):
            explicit = vikdb.Client(url, timeout=60)
            for db in (implicit, explicit, explicit):
                db.delete("{key}")
            (message,) = [str(warning.message) for warning in recwarn]
            assert url in message and vikdb_cluster.endpoints[0] in message
        """
    assert_suite_passes_and_spares_key(source, db, key, tmp_path)
