import asyncio
import inspect
import os
import uuid

import pytest
from support import FakeNode, Program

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


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    """Runs `async def` tests."""
    if not inspect.iscoroutinefunction(pyfuncitem.obj):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}
    asyncio.run(asyncio.wait_for(pyfuncitem.obj(**arguments), 120))
    return True
