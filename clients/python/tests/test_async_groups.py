"""What is particular to `AsyncClient` about groups. test_groups.py has the rules that all clients share."""

import asyncio
import base64
import contextlib
import gc
import json
import threading
import weakref

import pytest
from support import (
    AUTHORITY,
    HANG_UP,
    IDENTITY,
    PATIENCE,
    FakeNode,
    Reply,
    eventually,
    failure,
    relay,
    success,
    tickets,
)

import vikdb
from vikdb import _groups, _retry, _router, _turnstile, txn
from vikdb._connection import Connection


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    """Of the calls that begin together, the first then goes alone and the others in one group, on any machine."""
    monkeypatch.setattr(_groups, "LANE_TIME", PATIENCE)
    monkeypatch.setattr(_router, "MAX_SILENCE", PATIENCE)


@pytest.fixture(autouse=True)
def lone_call_arrives_first(monkeypatch):
    """The first call and the group behind it travel at once, but the scripts of fake nodes assume an order."""
    respond = FakeNode._respond

    def respond_in_order(node, request):
        if request.path.startswith(("/kv/txn", "/kv/multi")):
            eventually(lambda: node.requests)
        respond(node, request)

    monkeypatch.setattr(FakeNode, "_respond", respond_in_order)


@pytest.fixture
def proxy(cluster, fake_node):
    leader = cluster.leader().url
    return fake_node(lambda request: relay(request, leader))


def connect(node, timeout=4 * PATIENCE, **options):
    return vikdb.AsyncClient(node.url, timeout=timeout, **options)


def paths(node):
    return [request.path.partition("?")[0] for request in node.requests]


def elements(request):
    return json.loads(request.body)["requests"]


def line(position, version):
    return {"position": position, "status": 200, "body": {"success": True, "version": version}}


def put_all(db, keys):
    return [asyncio.create_task(db.put(key, "")) for key in keys]


async def until(condition):
    await asyncio.to_thread(eventually, condition)


async def test_a_lone_call_is_an_ordinary_request(proxy, key):
    async with connect(proxy) as db:
        for _ in range(2):
            await db.put(key, "a")
            await db.get(key)
        await asyncio.gather(db.get(key), db.get(key))
    assert paths(proxy) == [f"/raw/{key}"] * 6


async def test_calls_that_begin_together_do_not_wait_for_the_response_to_the_first(cluster, fake_node, key):
    def relay_once_both_have_come(request):
        both.wait(PATIENCE / 2)
        return relay(request, leader)

    leader, both = cluster.leader().url, threading.Barrier(2)
    node = fake_node(relay_once_both_have_come)
    async with connect(node) as db:
        assert await asyncio.gather(*(db.get(key) for _ in range(3))) == [None] * 3
    assert sorted(paths(node)) == ["/kv/txn", f"/raw/{key}"]


async def test_a_grouped_get_equals_a_lone_one_in_every_field(db, proxy, key):
    keys = [key + name for name in ("/plain", "/empty", "/ttl", "/lease", "/missing", "/not utf-8 \udcff")]
    db.put(keys[0], b"\x00\xff")
    db.put(keys[1], "")
    db.put(keys[2], "a", ttl=600)
    db.put(keys[3], "a", lease=db.grant_lease(600))
    db.put(keys[5], "a")
    before = [db.get(name) for name in keys]
    async with connect(proxy) as client:
        _, *grouped = await asyncio.gather(client.get(key), *map(client.get, keys))
    after = [db.get(name) for name in keys]
    assert paths(proxy)[1:] == ["/kv/txn"]
    assert grouped == before
    for first, entry, last in zip(before, grouped, after, strict=True):
        if entry:
            assert entry.expires_in == first.expires_in or first.expires_in >= entry.expires_in >= last.expires_in


async def test_each_write_of_a_group_has_its_own_outcome(db, proxy, key):
    version = db.put(key + "/old", "")
    async with connect(proxy) as client:
        _, stored, deleted, total, exists, changed, no_lease = await asyncio.gather(
            client.put(key, ""),
            client.put(key + "/new", "a", ttl=600, if_exists=False),
            client.delete(key + "/missing"),
            client.increment(key + "/counter", 5),
            client.put(key + "/old", "", if_exists=False),
            client.delete(key + "/old", if_version=version + 1),
            client.put(key + "/leased", "", lease=1),
            return_exceptions=True,
        )
    assert paths(proxy)[1:] == ["/kv/multi"]
    entry = db.get(key + "/new")
    assert (entry.version, entry.text, total) == (stored, "a", 5)
    assert entry.expires_in and deleted != stored
    assert exists.current_version == changed.current_version == version
    assert isinstance(no_lease, vikdb.LeaseNotFound)


@pytest.mark.parametrize("is_grouped_first", [False, True])
async def test_an_idempotency_key_replays_between_a_lone_write_and_a_grouped_one(db, proxy, key, is_grouped_first):
    lease, version = db.grant_lease(600), db.put(key + "/4", "", ttl=600)
    options = [{}, {"ttl": 600}, {"ttl": 600.25}, {"lease": lease}, {"keep_ttl": True, "if_version": version}]
    replays = []

    def writes(client):
        for number, option in enumerate(options):
            own = f'"{key} {number}"' if number else key
            yield client.put(f"{key}/{number}", "a", idempotency_key=own, on_replay=lambda: replays.append(1), **option)

    async def alone(client):
        return [await write for write in writes(client)]

    async def grouped(client):
        return (await asyncio.gather(client.put(key, ""), *writes(client)))[1:]

    first, second = (grouped, alone) if is_grouped_first else (alone, grouped)
    async with connect(proxy) as client:
        assert await first(client) == await second(client)
    assert len(replays) == len(options)
    assert paths(proxy).count("/kv/multi") == 1


async def test_calls_that_a_group_cannot_take_go_alone(db, proxy, key):
    version = db.put(key, "")
    async with connect(proxy) as client:
        kinds = [
            lambda: client.get(key, stale=True),
            lambda: client.get(key, at=version),
            lambda: client.put(key, bytes(4097)),
            lambda: client.transaction(then=[txn.put(key, ""), txn.get(key)]),
            lambda: client.transaction(then=[txn.delete_prefix(key + "/")]),
        ]
        for call in kinds:
            await asyncio.gather(call(), call(), call())
    assert len(proxy.requests) == 3 * len(kinds)


async def test_a_group_stays_within_the_limits_of_a_node(proxy, key):
    async with connect(proxy) as db:
        await asyncio.gather(*(db.get(key) for _ in range(300)))
        await asyncio.gather(*(db.put(key, "") for _ in range(300)))
        await asyncio.gather(*(db.put(key, bytes(4000)) for _ in range(300)))
    bodies = {path: [] for path in paths(proxy)}
    for path, request in zip(paths(proxy), proxy.requests, strict=True):
        bodies[path].append(request.body)
    assert max(len(json.loads(body)["then"]) for body in bodies["/kv/txn"]) == 128
    assert max(len(json.loads(body)["requests"]) for body in bodies["/kv/multi"]) == 256
    assert max(map(len, bodies["/kv/multi"])) <= 1 << 20
    assert len(bodies[f"/raw/{key}"]) == 3


async def test_a_group_needs_one_place_and_calls_beyond_the_limit_wait(proxy, key, monkeypatch):
    monkeypatch.setattr(_turnstile, "MAX_CALLS", 1)
    monkeypatch.setattr(_turnstile, "MAX_GROUPED_CALLS", 10)
    async with connect(proxy) as db:
        assert len(set(await asyncio.gather(*put_all(db, [key] * 30)))) == 30
    assert 9 <= max(len(elements(request)) for request in proxy.requests if request.command == "POST") <= 10


async def test_a_slow_exchange_does_not_hold_its_lane(fake_node, monkeypatch):
    monkeypatch.setattr(_groups, "LANE_TIME", 0.01)
    node = fake_node(lambda request: Reply(200, [], hangs=True) if "slow" in request.path else success(version=1))
    async with connect(node) as db:
        slow, other = put_all(db, ["slow", "other"])
        assert await other == 1
        slow.cancel()
        await asyncio.wait([slow])


async def test_a_line_is_delivered_at_once_and_a_cancellation_ends_only_one_wait(fake_node):
    may_continue = threading.Event()

    def respond(request):
        request.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n" + json.dumps(line(1, 7)).encode() + b'\n{"position"')
        may_continue.wait(PATIENCE)
        request.wfile.write(json.dumps(line(2, 8)).encode().removeprefix(b'{"position"') + b"\n")
        return HANG_UP

    node = fake_node(success(version=1), respond)
    async with connect(node) as db:
        _, cancelled, early, late = put_all(db, "abcd")
        assert await early == 7
        assert not late.done()
        cancelled.cancel()
        await asyncio.wait([cancelled])
        may_continue.set()
        assert await late == 8
    assert len(node.requests) == 2


async def test_a_write_without_a_line_is_retried_with_its_key_and_has_an_unknown_outcome(fake_node):
    node = fake_node(success(version=1), Reply(200, [line(0, 7)]), failure(400, "bad_request"))
    async with connect(node) as db:
        _, answered, unanswered = await asyncio.gather(*put_all(db, "abc"), return_exceptions=True)
    assert (answered, unanswered.outcome) == (7, "unknown")
    assert node.requests[2].headers["Idempotency-Key"] == elements(node.requests[1])[1]["idempotency_key"]


async def test_a_write_that_is_cancelled_while_its_group_connects_stays_unsent(secure_cluster, key, monkeypatch):
    shake_hands = Connection.shake_hands

    async def cancel_meanwhile(connection, limit):
        if asyncio.current_task() is not writes[0]:
            writes[1].cancel()
        await shake_hands(connection, limit)

    # So the group needs a connection of its own.
    monkeypatch.setattr(Connection, "is_usable", False)
    monkeypatch.setattr(Connection, "shake_hands", cancel_meanwhile)
    async with connect(secure_cluster.nodes[0], ca_file=AUTHORITY, **IDENTITY) as db:
        writes = put_all(db, [key + name for name in "abcd"])
        await asyncio.wait(writes)
        assert [entry.key async for entry in db.scan(key)] == [key + name for name in "acd"]


@pytest.mark.real_time
async def test_a_call_in_a_group_ends_at_its_timeout(fake_node, monkeypatch):
    monkeypatch.setattr(_retry, "MIN_SILENCE", 600)
    monkeypatch.setattr(_router, "MAX_SILENCE", 600)
    node = fake_node(success(version=1), Reply(200, [], hangs=True))
    async with connect(node, timeout=0.4) as db:
        _, *errors = await asyncio.gather(*put_all(db, "abc"), return_exceptions=True)
    assert [(error.code, error.outcome) for error in errors] == [("unavailable", "unknown")] * 2


@pytest.mark.parametrize("reply", [failure(405, "method_not_allowed"), Reply(403, b"<html>"), Reply(200, b"<html>")])
@pytest.mark.parametrize("call", [lambda db: db.put("a", ""), lambda db: db.get("a")], ids=["put", "get"])
async def test_calls_go_alone_for_a_while_after_a_group_is_refused(fake_node, reply, call):
    node = fake_node(lambda request: reply if request.command == "POST" else success(version=1))
    async with connect(node) as db:
        for _ in range(2):
            assert all(await asyncio.gather(*(call(db) for _ in range(4))))
    assert [request.command for request in node.requests].count("POST") == 1


async def test_a_get_whose_result_is_omitted_goes_alone(fake_node):
    results = [{"omitted": True}, {"value": base64.b64encode(b"a").decode(), "version": 2}]
    node = fake_node(success(version=1), success(results=results), success(version=3))
    async with connect(node) as db:
        assert [entry.version for entry in await asyncio.gather(*map(db.get, "abc"))] == [1, 3, 2]


@pytest.mark.parametrize("folders, is_grouped", [(1, True), (64, False)])
async def test_denied_gets_break_up_only_one_group(fake_node, monkeypatch, folders, is_grouped):
    monkeypatch.setattr(_groups, "EXCLUSION_TIME", 4 * PATIENCE)

    def respond(request):
        if "denied" in request.path or base64.b64encode(b"denied") in request.body:
            return failure(403, "forbidden")
        return success(results=[{"value": "", "version": 1}] * 2) if request.body else success(version=1)

    node = fake_node(respond)
    node._server.socket.listen(128)
    keys = ["a/1", "a/2", "a/3", *(f"denied/{number}/key" for number in range(folders))]
    async with connect(node) as db:
        for _ in range(2):
            results = await asyncio.gather(*map(db.get, keys), return_exceptions=True)
            assert [type(result) for result in results] == [vikdb.Entry] * 3 + [vikdb.AccessDenied] * folders
    groups = [json.loads(request.body)["then"] for request in node.requests if request.body]
    assert list(map(len, groups)) == [2 + folders] + [2] * is_grouped


async def test_a_group_that_has_waited_for_a_place_avoids_the_node_that_has_failed_meanwhile(fake_node, monkeypatch):
    monkeypatch.setattr(_turnstile, "MAX_CALLS", 1)
    failed, healthy = fake_node(HANG_UP), fake_node(success(version=1))
    async with vikdb.AsyncClient([failed.url, healthy.url], timeout=PATIENCE) as db:
        await asyncio.gather(db.get("a", stale=True), db.put("a", ""))
    assert len(failed.requests) == 1


async def test_blocks_never_wait_for_a_group(async_db, db, key, monkeypatch):
    queued = []
    queue_of = _groups.Groups.queue_of
    monkeypatch.setattr(_groups.Groups, "queue_of", lambda *arguments: queued.append(1) or queue_of(*arguments))
    with db.lock(key, ttl=600):
        waiter = asyncio.create_task(async_db.lock(key, ttl=600).acquire())
        await until(lambda: tickets(db, key))
    async with await waiter, async_db.register(key + "/registered", "", ttl=600), async_db.mirror(key):
        assert not queued
        await async_db.get(key)
    assert len(queued) == 1


@pytest.mark.parametrize("lines", [[], [line(0, 1), line(1, 2)]], ids=["cancelled", "answered"])
async def test_no_task_or_socket_outlives_the_calls_of_a_group_and_close(fake_node, lines):
    node = fake_node(success(version=1), Reply(200, lines, hangs=True))
    db = connect(node)

    async def put_and_close():
        with contextlib.suppress(asyncio.CancelledError):
            await db.put("last", "")
        await db.close()
        return [task for task in asyncio.all_tasks() if task.get_name() == "vikdb"]

    writes = [*put_all(db, "ab"), asyncio.create_task(put_and_close())]
    await until(lambda: len(node.requests) == 2)
    if not lines:
        for write in writes:
            write.cancel()
    assert await writes[-1] == []
    node.requests[1].connection.settimeout(PATIENCE)
    with contextlib.suppress(ConnectionResetError):
        assert node.requests[1].connection.recv(1) == b""


async def test_a_call_survives_the_cancellation_of_all_other_tasks(fake_node):
    node = fake_node(success(version=1), Reply(200, [], hangs=True), success(version=2))
    async with connect(node) as db:
        _, other, survivor = put_all(db, "abc")
        await until(lambda: len(node.requests) == 2)
        for task in [other, *(task for task in asyncio.all_tasks() if task.get_name() == "vikdb")]:
            task.cancel()
        assert await survivor == 2


def test_a_loop_that_ends_amid_groups_leaves_nothing_for_the_next(fake_node):
    node = fake_node(lambda request: success(version=1) if "next" in request.path else Reply(200, [], hangs=True))
    db = connect(node)

    async def leave():
        # A lone call, a full group, and one that waits.
        put_all(db, ["a"] * 300)
        await until(lambda: len(node.requests) == 2)
        return weakref.ref(asyncio.get_running_loop())

    loop = asyncio.run(leave())
    gc.collect()
    assert loop() is None
    assert asyncio.run(db.put("next", "")) == 1
    assert len(node.requests) == 3


def test_a_child_neither_waits_in_its_parents_queue_nor_sends_its_calls(cluster, key, program):
    source = """
        import asyncio, os, sys, vikdb, vikdb._groups
        vikdb._groups.LANE_TIME = 600
        db = vikdb.AsyncClient(sys.argv[2:], timeout=60)
        async def count():
            return await asyncio.gather(*(db.increment(sys.argv[1]) for _ in range(5)))
        loop = asyncio.new_event_loop()
        task = loop.create_task(count())
        loop.run_until_complete(asyncio.sleep(0))
        if not (child := os.fork()):
            asyncio.run(count())
            os._exit(0)
        os.waitpid(child, 0)
        loop.run_until_complete(task)
        print(loop.run_until_complete(db.get(sys.argv[1])).text)
        """
    assert program(source, key, *cluster.endpoints).finish() == "10"
