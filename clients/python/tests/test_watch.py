import asyncio
import contextlib
import itertools
from collections.abc import AsyncGenerator, Generator
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qs, urlsplit

import pytest
from support import HANG_UP, PATIENCE, Reply, cli, endpoints_from, eventually, failure, restore, success

import vikdb
from vikdb import _watch_reader, txn
from vikdb.testing import Cluster

CLUSTER = "0123456789abcdef"
CREATED = {"type": "created", "id": 5, "cluster": CLUSTER}


def change(version):
    return {"type": "change", "id": version, "changes": [{"op": "delete", "key": "YQ=="}]}


def query(request):
    return parse_qs(urlsplit(request.path).query)


def test_a_watch_tells_why_a_key_went_away(db, key):
    start = db.put(key + "/a", "1")
    db.delete(key + "/a")
    with db.register(key + "/b", "2"):
        pass
    changes = itertools.islice(db.watch(prefix=key, after=start), 3)
    assert [(change.kind, change.key[-1]) for change in changes] == [("delete", "a"), ("put", "b"), ("lease", "b")]


def test_a_watch_begins_with_the_call(db, key):
    db.put(key, "before")
    changes = db.watch(key, timeout=PATIENCE)
    version = db.put(key, "after")
    assert next(changes).version == version


async def test_an_async_watch_begins_with_its_block(async_db, key):
    await async_db.put(key, "before")
    async with async_db.watch(key, timeout=PATIENCE) as changes:
        version = await async_db.put(key, "after")
        assert (await anext(changes)).version == version


async def test_a_watch_that_cannot_begin_fails_before_its_block(fake_node):
    node = fake_node(failure(403, "forbidden"))
    with pytest.raises(vikdb.AccessDenied):
        vikdb.Client(node.url, timeout=PATIENCE).watch("a")
    with pytest.raises(vikdb.AccessDenied):
        async with vikdb.AsyncClient(node.url, timeout=PATIENCE).watch("a"):
            pass


async def test_a_watch_that_is_cancelled_while_it_begins_leaves_no_task(fake_node):
    node = fake_node(Reply(200, [], hangs=True))
    tasks_before = asyncio.all_tasks()
    changes = vikdb.AsyncClient(node.url, timeout=PATIENCE).watch("a")
    entering = asyncio.create_task(changes.__aenter__())
    await asyncio.to_thread(eventually, lambda: node.requests)
    entering.cancel()
    await asyncio.wait([entering])
    assert asyncio.all_tasks() == tasks_before


async def test_resuming_never_skips_the_rest_of_a_transaction(async_db, key):
    version = (await async_db.transaction(then=[txn.put(key + "a", ""), txn.put(key + "b", "")])).version
    await async_db.put(key + "c", "")
    changes = async_db.watch(prefix=key, after=version - 1)
    first = await anext(changes)
    last = await anext(changes)
    assert await anext(async_db.watch(prefix=key, after=first.position)) == first
    assert (await anext(async_db.watch(prefix=key, after=last.position))).key == key + "c"


def test_a_watch_has_no_gaps_or_duplicates_when_its_node_dies(vikdb_cluster, vikdb_client):
    versions = [vikdb_client.put("a", "")]
    node = vikdb_cluster.nodes[0]
    changes = vikdb.Client(endpoints_from(vikdb_cluster, node)).watch("a", after=versions[0] - 1)
    assert next(changes).version == versions[0]
    versions.append(vikdb_client.put("a", ""))
    node.kill()
    versions.append(vikdb_client.put("a", ""))
    assert [next(changes).version, next(changes).version] == versions[1:]


def test_a_watch_does_not_continue_silently_in_a_restored_cluster(tmp_path):
    with Cluster(1) as cluster:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        assert cli(cluster, "backup", tmp_path / "backup").returncode == 0
        changes = db.watch("a", after=db.put("a", "") - 1)
        next(changes)
        restore(cluster, tmp_path / "backup")
        db.put("a", "")
        with pytest.raises(vikdb.Gone):
            next(changes)


def test_a_line_without_its_end_is_dropped_and_the_watch_resumes_before_it(fake_node):
    node = fake_node(Reply(200, [CREATED, change(6), b'{"type":"cha']), Reply(200, [CREATED, change(7)]))
    changes = vikdb.Client(node.url).watch("a")
    assert [next(changes).version, next(changes).version] == [6, 7]
    assert query(node.requests[1])["since"] == [f"6@{CLUSTER}"]


def test_a_node_that_stops_sending_progress_is_left(fake_node, monkeypatch):
    monkeypatch.setattr(_watch_reader, "PROGRESS_SILENCE", 0.2)
    frozen = fake_node(Reply(200, [CREATED], hangs=True))
    healthy = fake_node(Reply(200, [CREATED, change(6)]))
    assert next(vikdb.Client([frozen.url, healthy.url]).watch("a")).version == 6
    assert query(frozen.requests[0])["progress"] == ["1"]


@pytest.mark.real_time
def test_a_node_that_is_slow_to_begin_is_kept_as_long_as_it_answers_probes(fake_node, monkeypatch):
    monkeypatch.setattr(_watch_reader, "PROGRESS_SILENCE", 2)
    slow = fake_node(Reply(200, [], hangs=True), success(), Reply(503, b""))
    healthy = fake_node(Reply(200, [CREATED, change(6)]))
    assert next(vikdb.Client([slow.url, healthy.url]).watch("a")).version == 6
    assert [request.path for request in slow.requests[1:]] == ["/readyz?allow_full_disk=true"] * 2


def test_a_watch_asks_other_nodes_for_changes_that_one_has_discarded(fake_node):
    nodes = [fake_node(failure(410, "gone")), fake_node(Reply(200, [CREATED, change(6)]))]
    assert next(vikdb.Client([node.url for node in nodes]).watch("a", after=5)).version == 6


def test_a_watch_that_has_begun_waits_out_a_proxys_errors(fake_node):
    node = fake_node(Reply(200, [CREATED]), Reply(404, b"reloading"), Reply(200, [CREATED, change(6)]))
    assert next(vikdb.Client(node.url).watch("a")).version == 6


@pytest.mark.parametrize("reply", [Reply(200, b""), Reply(200, b"<html>\n")])
def test_a_watch_at_another_server_fails(fake_node, reply):
    with pytest.raises(vikdb.Error):
        next(vikdb.Client(fake_node(reply).url, timeout=0.2).watch("a"))


def test_a_watch_goes_on_after_its_timeout_and_misses_nothing(db, key):
    with db.watch(key, timeout=0) as changes:
        assert isinstance(changes, Generator)
        with pytest.raises(TimeoutError):
            next(changes)
        version = db.put(key, "a")
        assert eventually(lambda: poll(changes)).version == version
    assert list(changes) == []


def poll(changes):
    try:
        return next(changes)
    except TimeoutError:
        return None


def test_short_timeouts_do_not_keep_a_watch_at_a_frozen_node(fake_node, monkeypatch):
    monkeypatch.setattr(_watch_reader, "PROGRESS_SILENCE", 0.2)
    nodes = [fake_node(Reply(200, [CREATED], hangs=True)), fake_node(Reply(200, [CREATED, change(6)]))]
    changes = vikdb.Client([node.url for node in nodes], timeout=PATIENCE).watch("a", timeout=0.01)
    assert eventually(lambda: poll(changes)).version == 6


async def test_an_async_watch_goes_on_after_a_timeout_or_a_cancellation(async_db, key):
    async with async_db.watch(key, timeout=0) as changes:
        assert isinstance(changes, AsyncGenerator)
        with pytest.raises(TimeoutError):
            await anext(changes)
    async with async_db.watch(key, after=await async_db.put(key, "a")) as changes:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(anext(changes), 0.1)
        version = await async_db.put(key, "b")
        assert (await anext(changes)).version == version


@pytest.mark.parametrize("closed", ["watch", "client"])
@pytest.mark.parametrize("then", [Reply(200, [CREATED], hangs=True), HANG_UP], ids=["idle", "outage"])
def test_another_thread_can_end_a_watch(fake_node, closed, then):
    node = fake_node(Reply(200, [CREATED, change(6)]), then)
    db = vikdb.Client(node.url, timeout=PATIENCE)
    changes = db.watch("a")
    with ThreadPoolExecutor() as threads:
        versions = threads.submit(lambda: [change.version for change in changes])
        eventually(lambda: len(node.requests) >= 2)
        (changes if closed == "watch" else db).close()
        assert versions.result(PATIENCE) == [6]


async def test_closing_an_async_client_ends_its_watches(fake_node):
    node = fake_node(Reply(200, [CREATED], hangs=True))
    db = vikdb.AsyncClient(node.url, timeout=PATIENCE)
    waiting = asyncio.ensure_future(anext(db.watch("a"), "ended"))
    await asyncio.to_thread(eventually, lambda: node.requests)
    await db.close()
    assert await waiting == "ended"


async def test_a_dropped_watch_leaves_no_task(async_db, key):
    tasks_before = asyncio.all_tasks()
    changes = async_db.watch(key, timeout=0)
    with contextlib.suppress(TimeoutError):
        await anext(changes)
    (task,) = asyncio.all_tasks() - tasks_before
    del changes
    await asyncio.wait([task], timeout=PATIENCE)
    assert task.cancelled()


def test_a_watch_ends_like_a_generator_when_an_exception_is_thrown_into_it(db, key):
    changes = db.watch(key)
    with pytest.raises(ZeroDivisionError):
        changes.throw(ZeroDivisionError)
    assert list(changes) == []
