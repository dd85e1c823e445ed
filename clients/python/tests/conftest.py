import asyncio
import contextlib
import inspect
import os
import shutil
import ssl
import subprocess
import uuid

import pytest
from scenario_support import LANGUAGES, ClientProcess, driver_command
from support import AUTHORITY, CERTIFICATES, IDENTITY, FakeNode, Program

import vikdb
from vikdb.testing import Cluster

# The developer's own settings must not send a test anywhere else.
for name in [name for name in os.environ if name.startswith("VIKDB_")]:
    del os.environ[name]


@pytest.fixture(scope="session")
def cluster():
    """Shared by the tests that do it no harm. The others use `vikdb_cluster`."""
    # A busy machine must not cause an election: some requests are sent only once, and a replay omits results.
    with Cluster(flags=["-election-timeout", "3000-4000"]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def secure_cluster(tmp_path_factory):
    """Requires a client certificate."""
    directory = tmp_path_factory.mktemp("tls")
    files = {"-tls-cert-file": "node.pem", "-tls-key-file": "node.key", "-tls-client-ca-file": "authority.pem"}
    flags = []
    for flag, name in files.items():
        # Nodes refuse files that another user owns or may write, as those of a checkout often are.
        copy = shutil.copy(CERTIFICATES / name, directory)
        os.chmod(copy, 0o600)
        flags += [flag, copy]
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(AUTHORITY)
    tls.load_cert_chain(*IDENTITY.values())
    with Cluster(1, flags, tls=tls) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def guarded_node():
    """Enforces tokens. Returns its URL, and a function that creates a token."""

    def run(*arguments):
        line = ["vikdb", "token", *arguments, "-endpoints", cluster.nodes[0].url]
        return subprocess.run(line, env=environment, check=True, capture_output=True, text=True).stdout

    with Cluster(1) as cluster:
        environment = dict(os.environ)
        environment["VIKDB_TOKEN"] = run("create", "ops", "-allow", "admin").strip()
        run("mode", "enforce")
        yield cluster.nodes[0].url, run


@pytest.fixture
def db(cluster):
    with vikdb.Client(cluster.endpoints, timeout=60) as client:
        yield client


@pytest.fixture
def other_db(cluster):
    """Stands for another process: its waiters do not queue locally behind those of `db`."""
    with vikdb.Client(cluster.endpoints, timeout=60) as client:
        yield client


@pytest.fixture
def async_db(cluster):
    client = vikdb.AsyncClient(cluster.endpoints, timeout=60)
    yield client
    asyncio.run(client.close())


@pytest.fixture
def key():
    """A key, or a prefix, that no other test uses."""
    return uuid.uuid4().hex


@pytest.fixture
def fake_node():
    nodes = []

    def start(*responses):
        nodes.append(FakeNode(responses))
        return nodes[-1]

    yield start
    for node in nodes:
        node.stop()


@pytest.fixture
def program():
    programs = []

    def start(source, *arguments):
        programs.append(Program(source, arguments))
        return programs[-1]

    yield start
    for running in programs:
        running.stop()


@pytest.fixture(params=LANGUAGES)
def start(request):
    """Starts the program of each client in turn."""
    usual_command = driver_command(request.param)
    with contextlib.ExitStack() as stack:

        def start_client(endpoints, detects_races=True, wrapper=(), **options):
            command = usual_command if detects_races else driver_command(request.param, detects_races=False)
            client = ClientProcess([*wrapper, *command], endpoints, **options)
            return stack.enter_context(contextlib.closing(client))

        yield start_client


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Runs `async def` tests."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    asyncio.run(asyncio.wait_for(pyfuncitem.obj(**arguments), 120))
    return True
