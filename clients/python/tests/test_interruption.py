"""Cancellation, Ctrl-C and fork."""

import asyncio
import contextlib
import itertools
import select
import socket
import sys

import pytest
from support import PATIENCE, eventually, success, tickets

import vikdb
from vikdb import _runtime, _turnstile
from vikdb._connection import Connection


def call_before_wait(monkeypatch, number, action):
    """All I/O goes through `wait`, so counting its calls reaches every point at which a caller can be interrupted."""
    original = _runtime.AsyncioRuntime.wait
    calls = itertools.count()

    async def wait(self, *arguments, **options):
        if next(calls) == number:
            action()
        await original(self, *arguments, **options)

    monkeypatch.setattr(_runtime.AsyncioRuntime, "wait", wait)


async def cancel_at_every_wait(monkeypatch, start, check):
    for number in itertools.count():
        task = asyncio.create_task(start())
        with monkeypatch.context() as patch:
            call_before_wait(patch, number, task.cancel)
            await asyncio.wait([task])
        await check()
        if not task.cancelled():
            task.result()
            assert number > 0
            return


async def test_a_client_stays_usable_wherever_a_call_is_cancelled(cluster, db, key, monkeypatch):
    # With one slot, a leak would stop the next request.
    monkeypatch.setattr(_turnstile, "MAX_CALLS", 1)
    client = vikdb.AsyncClient(cluster.endpoints, timeout=PATIENCE)
    db.put(key + "/other", "other")

    async def work():
        await client.close()
        await client.put(key, "mine")
        await client.get(key)

    async def check():
        assert (await client.get(key + "/other")).text == "other"

    await cancel_at_every_wait(monkeypatch, work, check)


@pytest.mark.parametrize(
    "recipe",
    [lambda db, key: db.lock(key, ttl=600), lambda db, key: db.register(key, "", ttl=600), vikdb.AsyncClient.mirror],
    ids=["lock", "register", "mirror"],
)
async def test_a_cancelled_block_leaves_no_key_or_task_behind(async_db, db, key, monkeypatch, recipe):
    tasks_before = asyncio.all_tasks()

    async def work():
        async with recipe(async_db, key):
            await async_db.get(key)

    async def check():
        if remaining := asyncio.all_tasks() - tasks_before:
            _, pending = await asyncio.wait(remaining, timeout=PATIENCE)
            assert not pending
        assert db.get(key) is None

    await cancel_at_every_wait(monkeypatch, work, check)


async def test_a_cancelled_waiter_leaves_the_queue(async_db, db, key):
    async def work():
        async with async_db.lock(key, ttl=600):
            pass

    with db.lock(key, ttl=600):
        waiter = asyncio.create_task(work())
        await asyncio.to_thread(eventually, lambda: tickets(db, key))
        waiter.cancel()
        await asyncio.wait([waiter])
        assert waiter.cancelled()
        assert tickets(db, key) == []


@pytest.fixture
def late_node(fake_node):
    """Holds back its first response until that connection is closed, or is used for another request."""

    def respond_late(request):
        select.select([request.connection], [], [], PATIENCE)
        return success(version=1)

    return fake_node(respond_late, success(version=2))


async def test_the_late_response_to_a_cancelled_call_does_not_reach_the_next(late_node):
    db = vikdb.AsyncClient(late_node.url, timeout=PATIENCE)
    call = asyncio.create_task(db.get("a"))
    await asyncio.to_thread(eventually, lambda: late_node.requests)
    call.cancel()
    await asyncio.wait([call])
    assert (await db.get("b")).version == 2


def test_the_late_response_to_an_interrupted_call_does_not_reach_the_next(late_node, monkeypatch):
    async def interrupt(connection, limit):
        eventually(lambda: late_node.requests)
        raise KeyboardInterrupt

    db = vikdb.Client(late_node.url, timeout=PATIENCE)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(Connection, "read_head", interrupt)
        db.get("a")
    assert db.get("b").version == 2


@pytest.mark.real_time
@pytest.mark.parametrize("is_async", [False, True])
async def test_an_idle_client_closes_the_connection_of_an_abandoned_write(is_async):
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        address = f"127.0.0.1:{frozen.getsockname()[1]}"
        db = (vikdb.AsyncClient if is_async else vikdb.Client)(address, timeout=0.3)
        with pytest.raises(vikdb.Unavailable):
            await db.put("a", "b")
        frozen.settimeout(PATIENCE)
        with frozen.accept()[0] as connection:
            connection.settimeout(PATIENCE)
            while await asyncio.to_thread(connection.recv, 4096):
                pass


def test_ctrl_c_ends_a_call_to_a_silent_node(program):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(PATIENCE)
        caller = program(f"import vikdb; vikdb.Client('127.0.0.1:{silent.getsockname()[1]}', timeout=600).get('a')")
        with silent.accept()[0]:
            caller.interrupt()
            assert caller.finish().endswith("KeyboardInterrupt")


HOLDERS = {
    "threads": """
        import sys, time, vikdb
        with vikdb.Client(sys.argv[2:]).lock(sys.argv[1], ttl=600):
            print("held")
            time.sleep(600)
        """,
    "asyncio": """
        import asyncio, sys, vikdb
        async def main():
            async with vikdb.AsyncClient(sys.argv[2:]).lock(sys.argv[1], ttl=600):
                print("held")
                await asyncio.sleep(600)
        asyncio.run(main())
        """,
}


@pytest.mark.parametrize("style", HOLDERS)
def test_ctrl_c_takes_a_waiter_out_of_the_queue_and_releases_a_holders_lock(cluster, db, key, program, style):
    holder = program(HOLDERS[style], key, *cluster.endpoints)
    assert holder.read_line() == "held"
    waiter = program(HOLDERS[style], key, *cluster.endpoints)
    eventually(lambda: tickets(db, key))
    waiter.interrupt()
    assert waiter.finish().endswith("KeyboardInterrupt")
    assert tickets(db, key) == []
    holder.interrupt()
    assert holder.finish().endswith("KeyboardInterrupt")
    assert db.get(key) is None


def test_a_forked_child_neither_holds_nor_ends_what_its_parent_holds(cluster, key, program):
    source = """
        import os, sys, vikdb, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        key = sys.argv[1]
        db = vikdb.Client(sys.argv[2:], timeout=60)
        with db.lock(key, ttl=600) as lock, db.register(key + "/r", "", ttl=600), db.mirror(key) as mirror:
            if os.fork() == 0:
                print("child holds:", lock.held)
                try:
                    mirror.snapshot()
                except RuntimeError as error:
                    print(error)
                sys.exit()
            os.wait()
            print("parent holds:", lock.held, "keys:", len(list(db.scan(key))))
            db.put(key + "/later", "")
            while key + "/later" not in mirror.snapshot():
                mirror.wait()
        """
    assert program(source, key, *cluster.endpoints).finish().splitlines() == [
        "child holds: False",
        "a mirror is not updated after a fork: open one in this process",
        "parent holds: True keys: 2",
    ]


def test_parent_and_child_do_not_read_each_others_responses(cluster, key, program):
    source = """
        import os, sys, vikdb
        key = sys.argv[1]
        db = vikdb.Client(sys.argv[2:], timeout=60)
        changes = db.watch(key, after=db.put(key, "first") - 1)
        next(changes)
        role = "parent" if os.fork() else "child"
        db.put(key + role, role)
        assert all(db.get(key + role).text == role for _ in range(200))
        if role == "child":
            db.put(key, "second")
        assert next(changes).entry.text == "second"
        if role == "parent":
            print(os.wait()[1])
        """
    assert program(source, key, *cluster.endpoints).finish() == "0"


def test_a_lock_outlasts_its_block_when_the_loop_shuts_down(async_db, db, key):
    seen = {}

    async def hold(entered):
        async with async_db.lock(key, ttl=600) as lock:
            try:
                entered.set()
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.2)
                seen["key"] = await async_db.get(key)
                seen["is_lost"] = lock.lost.is_set()

    async def main():
        entered = asyncio.Event()
        task = asyncio.create_task(hold(entered))
        await entered.wait()
        return task

    assert asyncio.run(main()).cancelled()
    assert seen["key"] is not None
    assert seen["is_lost"]
    assert db.get(key) is None


@pytest.mark.real_time
async def test_a_block_whose_renewals_are_cancelled_is_cancelled_too(async_db, key):
    tasks_before = asyncio.all_tasks()
    with pytest.raises(vikdb.LockLost, match="task was cancelled"):
        async with async_db.lock(key, ttl=2):
            for task in asyncio.all_tasks() - tasks_before:
                task.cancel()
            await asyncio.sleep(PATIENCE)


def test_a_release_is_completed_although_the_loop_shuts_down_during_it(async_db, db, key):
    locks = []

    async def hold(leaving):
        async with async_db.lock(key, ttl=600) as lock:
            locks.append(lock)
            leaving.set()

    async def main():
        leaving = asyncio.Event()
        task = asyncio.create_task(hold(leaving))
        await leaving.wait()
        assert not locks[0].held
        return task

    assert asyncio.run(main()).cancelled()
    assert db.get(key) is None


async def test_a_registration_whose_renewals_were_cancelled_raises_at_its_end(async_db, key):
    tasks_before = asyncio.all_tasks()
    with pytest.raises(vikdb.Error, match="task was cancelled"):
        async with async_db.register(key, "here"):
            workers = asyncio.all_tasks() - tasks_before
            for task in workers:
                task.cancel()
            await asyncio.wait(workers)


async def test_a_lock_taken_by_a_cancelled_task_still_reports_its_loss(async_db, key):
    async def clean_up_under_lock():
        try:
            await asyncio.sleep(PATIENCE)
        finally:
            async with async_db.lock(key):
                await async_db.delete(key)
                await asyncio.sleep(PATIENCE)

    task = asyncio.create_task(clean_up_under_lock())
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(vikdb.LockLost):
        await task


def test_the_loop_can_shut_down_while_a_suspended_generator_holds_a_lock(async_db, db, key):
    async def hold():
        async with async_db.lock(key, ttl=600):
            yield

    async def main():
        generator = hold()
        await anext(generator)
        return generator

    asyncio.run(main())
    assert db.get(key) is None


@pytest.mark.parametrize("function", ["__exit__", "_is_lost", "_stop"])
def test_ctrl_c_at_the_end_of_a_block_still_releases_the_lock(db, key, function):
    def interrupt(frame, event, argument):
        if frame.f_code.co_name == function:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt), db.lock(key, ttl=600):
        sys.settrace(interrupt)
    eventually(lambda: db.get(key) is None)


def test_inspecting_a_lock_does_not_release_it(db, key):
    lock = db.lock(key, ttl=600)
    assert hasattr(lock, "__exit__")
    with contextlib.ExitStack() as stack:
        stack.enter_context(lock)
        assert hasattr(lock, "__exit__")
        assert db.get(key).version == lock.fence
        assert lock.held


def test_a_thread_that_cannot_run_its_loop_is_an_error_rather_than_a_hang(cluster, program):
    source = """
        import asyncio, sys, vikdb
        # Under eventlet, all threads share the loop that is running.
        asyncio.events._get_running_loop = object
        with vikdb.Client(sys.argv[1:]).mirror("a"):
            pass
        """
    assert "needs a real thread" in program(source, *cluster.endpoints).finish().splitlines()[-1]


def test_a_program_can_end_while_a_suspended_generator_has_a_block_open(cluster, key, program):
    source = """
        import sys, vikdb
        def snapshots():
            with vikdb.Client(sys.argv[2:], timeout=60).mirror(sys.argv[1]) as mirror:
                yield mirror.snapshot()
        generator = snapshots()
        next(generator)
        """
    assert program(source, key, *cluster.endpoints).finish() == ""


def test_ctrl_c_at_any_call_while_waiting_for_a_mirror_does_not_block_its_thread(cluster, key, program):
    source = """
        import itertools, sys, time, vikdb
        with vikdb.Client(sys.argv[2:], timeout=60).mirror(sys.argv[1]) as mirror:
            for number in itertools.count():
                calls = itertools.count()
                def interrupt(frame, event, argument):
                    if next(calls) == number:
                        raise KeyboardInterrupt
                try:
                    sys.settrace(interrupt)
                    mirror.wait(0.001)
                    sys.settrace(None)
                    break
                except KeyboardInterrupt:
                    pass
            vikdb.Client(sys.argv[2:], timeout=60).put(sys.argv[1], "")
            while not mirror.snapshot():
                time.sleep(0.01)
        """
    assert program(source, key, *cluster.endpoints).finish() == ""
