"""A pytest plugin whose fixtures start real nodes of the `vikdb` on PATH. Installing the package enables it."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Collection, Iterator
from weakref import WeakKeyDictionary

import pytest

from . import _sandbox
from ._client import Client
from ._cluster import Cluster, Node
from ._endpoint import Endpoint
from ._settings import endpoints_in
from ._subprocess_guard import guard_subprocesses, update_inherited_environment

__all__ = ["Cluster", "Node", "vikdb_client", "vikdb_cluster"]

# For a module, a session or another scope, the fixtures that its tests use together with `vikdb_cluster`.
_guarded_fixtures: WeakKeyDictionary[object, set[str]] = WeakKeyDictionary()
# What the environment named while modules were imported. A fixture may change the variable, but not their copies.
_endpoints_at_import: set[Endpoint] = set(endpoints_in(os.environ.get("VIKDB_ENDPOINTS")))


def _real_endpoints() -> set[Endpoint]:
    return _endpoints_at_import.union(endpoints_in(os.environ.get("VIKDB_ENDPOINTS")))


@contextlib.contextmanager
def _interrupt_at_sigterm() -> Iterator[None]:
    """By default SIGTERM ends pytest without any teardown, which would leave the nodes running."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        yield
        return
    process = os.getpid()

    def interrupt(number: int, frame: object) -> None:
        if os.getpid() == process:
            raise KeyboardInterrupt
        # A forked child must die as usual, and not tear down its parent's fixtures.
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)

    signal.signal(signal.SIGTERM, interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


@contextlib.contextmanager
def _sandboxed(endpoints: list[str] | None, real: set[Endpoint]) -> Iterator[None]:
    previous = _sandbox.current
    with contextlib.closing(_sandbox.Sandbox(endpoints, real)) as sandbox, guard_subprocesses():
        _sandbox.current = sandbox
        update_inherited_environment()
        try:
            yield
        finally:
            _sandbox.current = previous
            update_inherited_environment()


@pytest.fixture(autouse=True)
def _vikdb_guard(request: pytest.FixtureRequest) -> Iterator[None]:
    """Covers fixtures that are set up before `vikdb_cluster` and torn down after it, such as an autouse clean-up."""
    with _sandboxed(None, _real_endpoints()) if "vikdb_cluster" in request.fixturenames else contextlib.nullcontext():
        yield


def _record_fixtures(test: pytest.Item, names: Collection[str]) -> None:
    for node in test.listchain():
        _guarded_fixtures.setdefault(node, set()).update(names)


def _guard(fixture: pytest.FixtureRequest) -> contextlib.AbstractContextManager[None]:
    is_guarded = fixture.fixturename in _guarded_fixtures.get(fixture.node, ())
    return _sandboxed(None, _real_endpoints()) if is_guarded and _sandbox.current is None else contextlib.nullcontext()


def pytest_collection_finish(session: pytest.Session) -> None:
    _endpoints_at_import.update(_real_endpoints())
    for test in session.items:
        names = getattr(test, "fixturenames", ())
        if "vikdb_cluster" in names:
            _record_fixtures(test, names)


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Iterator[None]:
    """Covers fixtures that run outside `_vikdb_guard`, such as a module's, which may even run during other tests."""
    add_finalizer = request.addfinalizer

    def add_guarded_finalizer(finalizer: Callable[[], object]) -> None:
        def finalize() -> None:
            with _guard(request):
                finalizer()

        add_finalizer(finalize)

    # pytest has no hook before a fixture's teardown, and a factory fixture adds finalizers long after its setup.
    request.addfinalizer = add_guarded_finalizer  # type: ignore[method-assign]
    with contextlib.nullcontext() if request.scope == "function" else _guard(request):
        yield


@pytest.fixture
def vikdb_cluster(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Three new nodes, which the test may kill or freeze.

    The VIKDB_* variables point at them, so that neither `vikdb.Client()` nor a subprocess reaches a real cluster.
    Clients that have read those variables earlier, as at a module's top level, use these nodes too during the test.
    """
    real = _real_endpoints()
    for name in [name for name in os.environ if name.startswith("VIKDB_")]:
        monkeypatch.delenv(name)
    with _interrupt_at_sigterm(), Cluster() as cluster, _sandboxed(cluster.endpoints, real):
        monkeypatch.setenv("VIKDB_ENDPOINTS", ",".join(cluster.endpoints))
        yield cluster
        # Only now does this include what the test has requested with `getfixturevalue`.
        _record_fixtures(request.node, request.fixturenames)


@pytest.fixture
def vikdb_client(vikdb_cluster: Cluster) -> Iterator[Client]:
    """A client of `vikdb_cluster`."""
    with Client(vikdb_cluster.endpoints) as client:
        yield client
