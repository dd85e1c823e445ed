import asyncio
import base64
import contextlib
import functools
import http.client
import itertools
import json
import os
import re
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import (
    HANG_UP,
    PATIENCE,
    REPOSITORY,
    Reply,
    cli,
    eventually,
    failure,
    relay,
    success,
    tickets,
)

import vikdb
from vikdb import _keeper, _lock_queue, txn
from vikdb._schedule import Claim
from vikdb.testing import Cluster

CASES = json.loads((REPOSITORY / "Tests/Fixtures/lock-queue.json").read_text(encoding="utf-8"))


@pytest.fixture
def threads():
    with ThreadPoolExecutor(8) as executor:
        yield executor


def take(db, name, action=lambda: None):
    with db.lock(name, wait=PATIENCE) as lock:
        action()
        return lock.fence


def test_a_lock_publishes_its_value_and_is_released_with_its_block(db, key):
    with db.lock(key, value="10.0.0.7") as lock:
        entry = db.get(key)
        assert lock.held
        assert entry.text == "10.0.0.7"
        assert entry.version == lock.fence
        assert db.transaction(when=[txn.version(key, "==", lock.fence)])
    assert not lock.held
    assert not lock.lost.is_set()
    assert db.get(key) is None
    with pytest.raises(RuntimeError, match="already entered"), lock:
        pass


def test_an_exception_in_the_block_releases_the_lock(db, key):
    with pytest.raises(ZeroDivisionError), db.lock(key):
        assert db.get(key).text.endswith(f" {os.getpid()}")
        raise ZeroDivisionError
    assert db.get(key) is None


@pytest.mark.parametrize("wait", [0, 0.3])
def test_a_wait_that_ends_raises_and_leaves_no_ticket(db, other_db, key, wait):
    with db.lock(key), pytest.raises(vikdb.LockHeld), other_db.lock(key, wait=wait):
        pass
    assert tickets(db, key) == []


def test_waiters_are_served_in_order_of_arrival_with_growing_fences(cluster, db, key, threads, monkeypatch):
    # A waiter that is slow to take its turn must not be evicted.
    monkeypatch.setattr(_lock_queue, "STALL_TIME", PATIENCE)
    waiters = []
    with db.lock(key) as lock:
        for _ in range(7):
            waiters.append(threads.submit(take, vikdb.Client(cluster.endpoints, timeout=PATIENCE), key))
            eventually(lambda: len(tickets(db, key)) == len(waiters))
    fences = [lock.fence] + [waiter.result() for waiter in waiters]
    assert fences == sorted(set(fences))


def test_holders_never_overlap(cluster, db, key, threads):
    def add_one():
        db.put(key + "/n", str(int(db.get(key + "/n").text) + 1))

    db.put(key + "/n", "0")
    clients = [vikdb.Client(cluster.endpoints, timeout=PATIENCE) for _ in range(4)]
    list(threads.map(lambda client: take(client, key, add_one), clients * 6))
    assert db.get(key + "/n").text == "24"


def test_a_lock_whose_ticket_would_be_too_long_works_without_a_queue(db, other_db, key):
    name = key.ljust(4096, "x")
    with db.lock(name), pytest.raises(vikdb.LockHeld), other_db.lock(name, wait=0.3):
        pass
    assert take(db, name) > 0


def test_a_waiter_reads_each_page_of_its_queue_from_the_latest_state(cluster, key, fake_node):
    def respond(request):
        return relay(request, cluster.leader().url)

    node = fake_node(respond)
    with vikdb.Client(node.url, timeout=PATIENCE) as db:
        take(db, key)
    scans = [request.path for request in node.requests if request.path.startswith("/kv/range")]
    assert scans
    assert all("pages=latest" in path for path in scans)


@pytest.mark.parametrize("case", CASES["names"], ids=lambda case: case["lock"])
def test_a_waiter_stores_the_ticket_that_all_clients_agree_on(db, other_db, threads, case):
    db.delete_prefix(".vikdb/waiters/")
    with db.lock(case["lock"]):
        waiter = threads.submit(take, other_db, case["lock"], lambda: remaining.extend(db.scan(".vikdb/waiters/")))
        remaining = []
        (ticket,) = eventually(lambda: list(db.scan(".vikdb/waiters/")))
    waiter.result()
    assert re.fullmatch(re.escape(case["prefix"]) + CASES["ticket"], ticket.key)
    assert remaining == []


@pytest.mark.parametrize("case", CASES["queues"], ids=lambda case: case["rule"])
def test_a_queue_is_left_as_all_clients_agree(db, case):
    db.delete_prefix(".vikdb/waiters/")
    for ticket in case["before"]:
        db.put(ticket, "")
    with db.lock(case["lock"], wait=PATIENCE):
        assert {entry.key for entry in db.scan(".vikdb/waiters/")} == set(case["after"])


def test_the_command_line_and_python_exclude_each_other(cluster, db, key, threads, tmp_path):
    release = tmp_path / "release"
    with db.lock(key):
        assert cli(cluster, "lock", key, "-wait", "0", "--", "true").returncode == 2
        script = 'until [ -e "$0" ] || [ ! -d "${0%/*}" ]; do sleep 0.05; done'
        command = threads.submit(cli, cluster, "lock", key, "--", "sh", "-c", script, release)
        eventually(lambda: tickets(db, key))
    try:
        eventually(lambda: db.get(key))
        with pytest.raises(vikdb.LockHeld), db.lock(key, wait=0):
            pass
    finally:
        release.touch()
    assert command.result().returncode == 0


def test_etcds_route_and_python_exclude_each_other(cluster, db, key, threads):
    def take_as_etcd(lease):
        address = cluster.endpoints[0].removeprefix("http://")
        with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
            body = {"name": base64.b64encode(key.encode()).decode(), "lease": lease}
            connection.request("POST", "/v3/lock/lock", json.dumps(body))
            return json.load(connection.getresponse())

    lease = db.grant_lease(600)
    with db.lock(key):
        etcd = threads.submit(take_as_etcd, lease)
        eventually(lambda: tickets(db, key))
        assert not etcd.done()
    assert "key" in etcd.result()
    with pytest.raises(vikdb.LockHeld), db.lock(key, wait=0):
        pass
    db.revoke_lease(lease)
    assert take(db, key) > 0


@pytest.mark.parametrize(
    "take_away",
    [vikdb.Client.delete, lambda db, key: db.put(key, "other"), lambda db, key: db.revoke_lease(db.get(key).lease)],
    ids=["deleted", "overwritten", "revoked"],
)
def test_a_lock_that_is_taken_away_is_lost_long_before_the_next_renewal(db, key, take_away):
    with pytest.raises(vikdb.LockLost), db.lock(key, ttl=600) as lock:
        take_away(db, key)
        was_noticed = lock.lost.wait(PATIENCE) and not lock.held
    assert was_noticed


async def test_a_loss_cancels_an_async_block_but_not_its_task(async_db, key):
    with pytest.raises(vikdb.LockLost):
        async with async_db.lock(key, ttl=600) as lock:
            await async_db.delete(key)
            await asyncio.Event().wait()
    assert lock.lost.is_set()
    assert await async_db.get(key) is None


def test_held_turns_false_by_the_clock_alone(db, key, monkeypatch):
    with pytest.raises(vikdb.LockLost), db.lock(key, ttl=600) as lock:
        granted = lock._recipe.keeper.claim.confirmed_at
        real_now = _keeper.now
        readings = []
        for elapsed in (593, 595, 0):
            # Only this thread sees the time pass, as if the renewing one hung.
            def now(time=granted + elapsed):
                return time if threading.current_thread() is threading.main_thread() else real_now()

            monkeypatch.setattr(_keeper, "now", now)
            readings.append(lock.held)
    assert readings == [True, False, False]


@pytest.mark.real_time
def test_a_lease_is_counted_from_when_its_renewal_was_sent(fake_node):
    arrivals = []

    def respond_slowly(request):
        if request.path != "/lease/renew":
            return success(id=7)
        arrivals.append(_keeper.now())
        time.sleep(0.05)
        return success(gone=[])

    with vikdb.Client(fake_node(respond_slowly).url).lease(6) as lease:
        keeper = lease._recipe.keeper
        granted = keeper.claim.confirmed_at
        eventually(lambda: keeper.claim.confirmed_at != granted)
        assert keeper.claim.confirmed_at <= arrivals[-1]


@pytest.mark.parametrize("answered", [1, 2], ids=["slow", "silent"])
async def test_a_renewal_is_also_sent_elsewhere_and_the_first_response_counts(fake_node, answered):
    is_sent_twice, is_over = threading.Event(), threading.Event()

    def respond(number, request):
        if number == 2:
            is_sent_twice.set()
        (is_sent_twice if number == answered else is_over).wait(PATIENCE)
        return success(gone=[])

    def stay_silent(request):
        is_over.wait(PATIENCE)
        return HANG_UP

    first = fake_node(functools.partial(respond, 1), stay_silent)
    second = fake_node(functools.partial(respond, 2), stay_silent)
    renewals = vikdb.AsyncClient([first.url, second.url])._session.renewals
    granted = _keeper.now() - 300
    claim = Claim(7, 600, granted, _keeper.RENEWALS)
    try:
        with renewals.confirming(claim):
            eventually(lambda: claim.confirmed_at > granted)
    finally:
        is_over.set()


def test_a_lease_that_cannot_be_renewed_is_not_revoked_before_its_block_ends(fake_node):
    node = fake_node(lambda request: success(id=7) if request.path != "/lease/renew" else failure(503, "no_leader"))
    with pytest.raises(vikdb.LeaseLost, match="could not be renewed"), vikdb.Client(node.url).lease(2) as lease:
        lease.lost.wait(PATIENCE)
        time.sleep(0.2)
        methods = {request.command for request in node.requests}
    assert methods == {"POST"}
    assert "DELETE" in {request.command for request in node.requests}


@pytest.mark.real_time
def test_a_paused_holder_knows_at_once_that_it_has_lost(cluster, db, key, program):
    source = """
        import os, signal, sys, vikdb
        with vikdb.Client(sys.argv[2:], timeout=60).lock(sys.argv[1], ttl=3) as lock:
            print(lock.fence)
            os.kill(os.getpid(), signal.SIGSTOP)
            print(lock.held)
        """
    holder = program(source, key, *cluster.endpoints)
    fence = int(holder.read_line())
    with db.lock(key, wait=PATIENCE) as lock:
        holder.process.send_signal(signal.SIGCONT)
        assert holder.read_line() == "False"
        assert "LockLost" in holder.finish()
        assert lock.fence > fence
        assert db.get(key).version == lock.fence


def test_a_waiter_outlasts_an_outage_that_costs_its_lease(threads):
    def wait_with_short_lease():
        with db.lock("a", ttl=2, wait=PATIENCE):
            return True

    with Cluster(1) as cluster:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        db.put("a", "holder")
        waiter = threads.submit(wait_with_short_lease)
        first_tickets = eventually(lambda: tickets(db, "a"))
        cluster.nodes[0].kill()
        time.sleep(2)
        cluster.nodes[0].start()
        eventually(lambda: tickets(db, "a") not in ([], first_tickets))
        db.delete("a")
        assert waiter.result()


async def test_a_lease_block_deletes_its_keys_at_its_end(async_db, key):
    async with async_db.lease(600) as lease:
        await async_db.put(key, "a", lease=lease.id)
        assert lease.held
    assert await async_db.get(key) is None


FROZEN = Reply(200, b"", hangs=True)


@pytest.mark.real_time
def test_a_deleted_key_is_noticed_though_a_load_balancer_sends_the_watch_and_some_reads_to_a_frozen_node(
    cluster, db, key, fake_node
):
    leader = cluster.leader().url
    reads = itertools.count()

    def balance(request):
        is_frozen = "/kv/watch" in request.path or request.command == "GET" and next(reads) % 3 == 2
        return FROZEN if is_frozen else relay(request, leader)

    with pytest.raises(vikdb.LockLost, match="deleted"), vikdb.Client(fake_node(balance).url).lock(key, ttl=5) as lock:
        db.delete(key)
        lock.lost.wait(PATIENCE)


@pytest.mark.real_time
def test_a_holders_slow_reads_do_not_move_the_clients_other_calls(cluster, key, fake_node):
    leader = cluster.leader().url
    is_held = threading.Event()
    unanswered_reads = []

    def respond(request):
        if "/kv/watch" in request.path:
            return FROZEN
        if request.command == "GET" and is_held.is_set():
            unanswered_reads.append(request)
            return FROZEN
        return relay(request, leader)

    client = vikdb.Client([fake_node(respond).url for _ in range(5)])
    with client.lock(key, ttl=15):
        position = client._router.route.position
        is_held.set()
        eventually(lambda: len(unanswered_reads) >= 2)
        assert client._router.route.position == position


@pytest.mark.real_time
def test_a_holder_that_can_renew_but_cannot_see_its_key_gives_up(cluster, key, fake_node):
    leader = cluster.leader().url
    is_blind = threading.Event()

    def respond(request):
        # A real renewal may be slow, and the lock would then be lost for that reason first.
        if request.path == "/lease/renew":
            return success(gone=[])
        is_frozen = "/kv/watch" in request.path or request.command == "GET" and is_blind.is_set()
        return FROZEN if is_frozen else relay(request, leader)

    proxy = fake_node(respond)
    with pytest.raises(vikdb.LockLost, match="could not be read"), vikdb.Client(proxy.url).lock(key, ttl=3) as lock:
        is_blind.set()
        lock.lost.wait(PATIENCE)


def test_one_thread_can_release_what_another_has_acquired(db, key, threads):
    lock = threads.submit(db.lock(key).acquire).result()
    assert lock.held
    assert db.get(key).version == lock.fence
    lock.release()
    lock.release()
    assert not lock.held
    assert not lock.lost.is_set()
    assert db.get(key) is None


async def test_a_block_takes_over_what_was_just_acquired_or_started(db, async_db, key):
    with db.lock(key).acquire(), db.register(key + "/up", "").start(), db.mirror(key).start() as mirror:
        async with await async_db.lock(key + "/async").acquire():
            eventually(lambda: len(mirror.snapshot()) == 3)
    assert list(db.scan(key)) == []


def test_an_acquired_lock_admits_no_second_block_and_none_of_another_thread(db, key, threads):
    def enter():
        with pytest.raises(RuntimeError, match="already entered"), lock:
            pass

    lock = db.lock(key).acquire()
    threads.submit(enter).result()
    with lock:
        enter()
        assert db.get(key).version == lock.fence


async def test_a_lock_that_a_running_task_has_acquired_admits_no_block_of_another(async_db, key):
    lock = await async_db.lock(key).acquire()
    with pytest.raises(RuntimeError, match="already entered"):
        await asyncio.create_task(lock.__aenter__())
    await lock.release()


async def test_a_block_takes_over_a_lock_from_a_task_that_has_ended(async_db, key):
    async with await asyncio.create_task(async_db.lock(key).acquire()) as lock:
        assert lock.held
    assert await async_db.get(key) is None


def test_a_block_does_not_begin_with_a_lock_that_was_lost_since_it_was_acquired(db, key):
    lock = db.lock(key).acquire()
    db.delete(key)
    assert lock.lost.wait(PATIENCE)
    with pytest.raises(vikdb.LockLost):
        lock.__enter__()


def test_a_release_reports_a_loss(db, key):
    lock = db.lock(key, ttl=600).acquire()
    db.delete(key)
    assert lock.lost.wait(PATIENCE)
    with pytest.raises(vikdb.LockLost):
        lock.release()


async def test_the_loss_of_an_acquired_lock_cancels_no_task(async_db, key):
    lock = await async_db.lock(key, ttl=600).acquire()
    await async_db.delete(key)
    await lock.lost.wait()
    with pytest.raises(vikdb.LockLost):
        await lock.release()
    await lock.release()


async def fail_in_a_task_group():
    async def fail():
        raise ZeroDivisionError

    with contextlib.suppress(Exception):
        async with asyncio.TaskGroup() as group:
            group.create_task(fail())


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs Python 3.11 for TaskGroup")
async def test_a_loss_is_reported_after_a_task_group_has_failed_in_the_block(async_db, key):
    with pytest.raises(vikdb.LockLost):
        async with async_db.lock(key, ttl=600):
            await fail_in_a_task_group()
            await async_db.delete(key)
            await asyncio.Event().wait()


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs Python 3.11, which counts cancellations")
async def test_a_loss_during_a_cancelled_blocks_clean_up_does_not_swallow_the_cancellation(async_db, key):
    async def hold():
        async with async_db.lock(key, ttl=600):
            try:
                asyncio.current_task().cancel()
                await asyncio.Event().wait()
            finally:
                await async_db.delete(key)
                await asyncio.Event().wait()

    task = asyncio.create_task(hold())
    await asyncio.wait([task])
    assert task.cancelled()
