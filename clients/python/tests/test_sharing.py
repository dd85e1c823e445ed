"""What the blocks of one client share: threads, connections, and a queue for each lock."""

import asyncio
import itertools
import threading
import time

import pytest
from support import HANG_UP, PATIENCE, eventually, relay, success, tickets

import vikdb
from vikdb import _background, _keeper, _lock_queue, _turnstile
from vikdb._turnstile import Lane, Turnstile


def background_threads():
    return {thread for thread in threading.enumerate() if thread.name.startswith("vikdb")}


@pytest.fixture
def new_threads(monkeypatch):
    """Returns the client's threads that were started during the test, which never end for being idle."""
    monkeypatch.setattr(_background, "IDLE_TIME", 3600)
    before = background_threads()
    return lambda: background_threads() - before


def test_blocks_share_three_threads_that_end_at_close(cluster, key, new_threads):
    with vikdb.Client(cluster.endpoints, timeout=PATIENCE) as db:
        with db.lock(key):
            threads = new_threads()
        with db.mirror(key), db.register(key, ""), db.lease(), db.lock(key + "/lock"):
            assert new_threads() == threads
        assert len(threads) == 3
    eventually(lambda: not new_threads())


def test_idle_threads_end_and_start_again(cluster, key, new_threads, monkeypatch):
    monkeypatch.setattr(_background, "IDLE_TIME", 0.01)
    with vikdb.Client(cluster.endpoints, timeout=PATIENCE) as db:
        for _ in range(2):
            with db.lock(key):
                assert len(new_threads()) == 3
            eventually(lambda: not new_threads())


def test_threads_of_a_forgotten_client_end_with_its_last_block(cluster, key, new_threads):
    with vikdb.Client(cluster.endpoints, timeout=PATIENCE).lock(key):
        assert len(new_threads()) == 3
    eventually(lambda: not new_threads())


@pytest.mark.parametrize("patch", ["", "from gevent import monkey; monkey.patch_all()"])
def test_forgotten_clients_leave_no_descriptors_to_the_garbage_collector(cluster, key, program, patch):
    source = f"""
        {patch}
        import gc, os, sys, time, vikdb
        gc.disable()
        def count():
            return len(os.listdir("/proc/self/fd"))
        vikdb.Client(sys.argv[2:], timeout=60).get(sys.argv[1])
        before = count()
        for _ in range(10):
            with vikdb.Client(sys.argv[2:], timeout=60).lock(sys.argv[1]):
                pass
        while count() > before + 5:
            time.sleep(0.05)
        """
    assert program(source, key, *cluster.endpoints).finish() == ""


def test_a_program_without_descriptors_exits_normally_beside_idle_threads(cluster, key, program):
    source = """
        import contextlib, os, resource, sys, vikdb
        db = vikdb.Client(sys.argv[2:], timeout=60)
        resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
        with db.lock(sys.argv[1]), contextlib.suppress(OSError):
            while True:
                os.dup(1)
        """
    running = program(source, key, *cluster.endpoints)
    running.finish()
    assert running.process.returncode == 0


def test_a_lock_is_renewed_after_close_and_after_the_clock_was_frozen(cluster, key, monkeypatch):
    with vikdb.Client(cluster.endpoints, timeout=PATIENCE) as db:
        with monkeypatch.context() as frozen:
            frozen.setattr(time, "monotonic", lambda: 1.7e9)
            db.lock(key).acquire().release()
        lock = db.lock(key, ttl=12).acquire()
    claim = lock._recipe.keeper.claim
    granted = claim.confirmed_at
    eventually(lambda: claim.confirmed_at > granted)
    lock.release()


def test_a_renewal_is_retried_after_an_unexpected_exception(db, monkeypatch):
    request = _keeper.Renewer._request
    calls = itertools.count()

    async def fail_once(*arguments):
        if next(calls) == 0:
            raise MemoryError
        return await request(*arguments)

    monkeypatch.setattr(_keeper.Renewer, "_request", fail_once)
    with db.lease(ttl=12) as lease:
        claim = lease._recipe.keeper.claim
        granted = claim.confirmed_at
        eventually(lambda: claim.confirmed_at > granted)


async def test_waiters_of_one_client_take_turns_in_order_and_let_another_process_in(async_db, db, key, monkeypatch):
    monkeypatch.setattr(_lock_queue, "STALL_TIME", PATIENCE)
    turns = []

    async def take_turn(number):
        async with async_db.lock(key):
            turns.append(number)

    def take_turn_elsewhere():
        with db.lock(key):
            turns.append("other")

    async with async_db.lock(key):
        waiters = [asyncio.create_task(take_turn(number)) for number in range(10)]
        waiters.append(asyncio.create_task(asyncio.to_thread(take_turn_elsewhere)))
        assert len(await asyncio.to_thread(eventually, lambda: tickets(db, key))) == 1
    await asyncio.gather(*waiters)
    assert turns == ["other", *range(10)]


@pytest.mark.parametrize("wait", [0, 0.1])
def test_a_wait_in_the_local_queue_ends_too(db, key, wait):
    with db.lock(key), pytest.raises(vikdb.LockHeld), db.lock(key, wait=wait):
        pass


def test_a_lost_lock_that_is_never_released_does_not_block_its_client(db, key):
    lost = db.lock(key, ttl=600).acquire()
    db.delete(key)
    with db.lock(key) as lock:
        assert not lost.held
        assert lock.fence > lost.fence
    with pytest.raises(vikdb.LockLost):
        lost.release()


async def test_local_waiters_for_a_cluster_that_never_responded_do_not_each_take_the_timeout(fake_node):
    db = vikdb.AsyncClient(fake_node(HANG_UP).url, timeout=0.5)
    began = time.monotonic()
    results = await asyncio.gather(*(db.lock("a").acquire() for _ in range(50)), return_exceptions=True)
    assert {type(result) for result in results} == {vikdb.Unavailable}
    assert time.monotonic() - began < 20


async def test_a_place_that_is_handed_to_a_cancelled_task_goes_to_the_next():
    turnstile = Turnstile(1)
    await turnstile.enter()
    first, second = (asyncio.create_task(turnstile.enter()) for _ in range(2))
    await asyncio.sleep(0)
    turnstile.leave()
    first.cancel()
    assert await second
    assert not await turnstile.enter(deadline=0)


async def test_the_wait_behind_other_blocks_does_not_age_a_new_lease(fake_node, monkeypatch):
    monkeypatch.setattr(_turnstile, "MAX_BACKGROUND_REQUESTS", 1)
    router = vikdb.AsyncClient(fake_node(success(id=1)).url, timeout=PATIENCE)._router.branch(lane=Lane.STEPS)
    with await router.take_place(Lane.STEPS):
        grant = asyncio.create_task(_keeper.LeaseKeeper.grant(router, 600))
        await asyncio.sleep(0.01)
        admitted_at = _keeper.now()
    assert (await grant).claim.confirmed_at >= admitted_at


def test_a_key_beyond_the_limit_of_polls_is_still_watched(db, key, monkeypatch):
    monkeypatch.setattr(_turnstile, "MAX_POLLED_KEYS", 1)
    with db.register(key + "/polled", ""), db.register(key, "", ttl=5):
        db.delete(key)
        eventually(lambda: db.get(key))


def test_many_waiters_and_holders_need_few_descriptors(cluster, key, program):
    source = """
        import asyncio, resource, sys, vikdb
        resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
        key = sys.argv[1]
        db = vikdb.AsyncClient(sys.argv[2:], timeout=60)
        async def take_turn():
            async with db.lock(key):
                await db.increment(key + "/turns")
        async def main():
            locks = await asyncio.gather(*(db.lock(f"{key}/{number}", ttl=600).acquire() for number in range(60)))
            await asyncio.gather(*(take_turn() for _ in range(60)))
            files = [open("/dev/null") for _ in range(10)]
            await asyncio.gather(*(lock.release() for lock in locks))
            print([entry.text async for entry in db.scan(key)])
        asyncio.run(main())
        """
    assert program(source, key, *cluster.endpoints).finish() == "['60']"


@pytest.mark.real_time
def test_a_holder_renews_and_releases_after_its_program_has_used_up_the_descriptors(cluster, db, key, program):
    source = """
        import contextlib, os, resource, sys, time, vikdb
        resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
        with vikdb.Client(sys.argv[2:], timeout=60).lock(sys.argv[1], ttl=2) as lock:
            with contextlib.suppress(OSError):
                while True:
                    os.dup(0)
            time.sleep(2)
            print(lock.held)
        """
    assert program(source, key, *cluster.endpoints).finish() == "True"
    assert db.get(key) is None


def test_a_child_can_use_blocks_while_its_parents_thread_runs(cluster, key, program):
    source = """
        import os, sys, vikdb, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        key = sys.argv[1]
        db = vikdb.Client(sys.argv[2:], timeout=60)
        lock = db.lock(key, ttl=600).acquire()
        if os.fork() == 0:
            lock.release()
            try:
                db.lock(key, wait=0).acquire()
            except vikdb.LockHeld:
                print("excluded")
            with db.lock(key, ttl=600):
                print("child")
            sys.exit()
        input()
        print(lock.held)
        lock.release()
        os.wait()
        """
    running = program(source, key, *cluster.endpoints)
    assert running.read_line() == "excluded"
    running.proceed()
    assert running.finish().split() == ["True", "child"]


def test_a_block_that_is_collected_on_the_background_thread_does_not_stop_it(db, key):
    def hold():
        with db.lock(key, ttl=600):
            yield

    with db.lease() as lease:
        forgotten = [hold()]
        next(forgotten[0])
        lease._loop.call_soon_threadsafe(forgotten.clear)
        eventually(lambda: db.get(key) is None)


def test_a_blocked_log_handler_stops_neither_renewals_nor_the_notice_of_a_loss(cluster, db, key, fake_node, caplog):
    leader = cluster.leader().url
    renewals = itertools.count()
    is_over = threading.Event()

    def fail_first_renewal(request):
        is_failing = "/kv/watch" in request.path or request.path == "/lease/renew" and next(renewals) == 0
        return HANG_UP if is_failing else relay(request, leader)

    def block(*record):
        return is_over.wait(2 * PATIENCE)

    caplog.set_level("DEBUG", "vikdb")
    with (
        pytest.raises(vikdb.LockLost, match="deleted"),
        vikdb.Client(fake_node(fail_first_renewal).url).lock(key, ttl=15) as lock,
    ):
        claim = lock._recipe.keeper.claim
        granted = claim.confirmed_at
        caplog.handler.addFilter(block)
        lock._loop.call_soon_threadsafe(block)
        try:
            eventually(lambda: claim.confirmed_at > granted)
            db.delete(key)
            was_noticed = lock.lost.wait(PATIENCE)
        finally:
            is_over.set()
            caplog.handler.removeFilter(block)
    assert was_noticed
    eventually(lambda: "failed" in caplog.text)


async def test_a_blocked_event_loop_stops_neither_renewals_nor_the_notice_of_a_loss(async_db, db, key):
    lock = await async_db.lock(key, ttl=12).acquire()
    claim = lock._recipe.keeper.claim
    granted = claim.confirmed_at
    eventually(lambda: claim.confirmed_at > granted)
    db.delete(key)
    eventually(lambda: not lock.held)
    with pytest.raises(vikdb.LockLost, match="deleted"):
        await lock.release()
