import asyncio
import base64
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import HANG_UP, PATIENCE, Reply, eventually, failure

import vikdb
from vikdb import _snapshot, _watch_reader, txn


def texts(snapshot):
    return {name: entry.text for name, entry in snapshot.items()}


def state_lines(version, *names):
    items = [{"type": "item", "key": base64.b64encode(name).decode(), "value": "", "version": 1} for name in names]
    created = {"type": "created", "id": version, "cluster": "0123456789abcdef"}
    return [created, {"type": "reset"}, *items, {"type": "synced", "id": version}]


def test_a_mirror_is_complete_on_entry_and_its_snapshots_never_change(db, key):
    db.put(key + "b", "1")
    db.put(key.encode() + b"\xff", "2")
    with db.mirror(key) as mirror:
        before = mirror.snapshot()
        db.transaction(then=[txn.put(key + "a", "3"), txn.delete(key + "b")])
        assert mirror.wait(PATIENCE)
        assert list(mirror.snapshot().values()) == list(db.scan(key))
    assert texts(before) == {key + "b": "1", key + "\udcff": "2"}
    assert pickle.loads(pickle.dumps(before)) == before
    with pytest.raises(TypeError):
        before[key] = None
    with pytest.raises(RuntimeError, match="inside its `with` block"):
        mirror.snapshot()


def test_a_snapshot_never_shows_part_of_a_transaction(db, key):
    def write():
        for number in range(1, 31):
            db.transaction(then=[txn.put(f"{key}/{index}", str(number)) for index in range(50)])

    with db.mirror(key) as mirror:
        writer = threading.Thread(target=write)
        writer.start()
        values = set()
        while values != {"30"}:
            snapshot = mirror.snapshot()
            values = set(texts(snapshot).values())
            assert len(snapshot) in (0, 50)
            assert len(values) <= 1
        writer.join()


async def test_wait_reports_each_change_once_even_if_it_came_earlier(async_db, key):
    async with async_db.mirror(key) as mirror:
        empty = mirror.snapshot()
        await async_db.delete(key)
        assert not await mirror.wait(0.1)
        await async_db.put(key, "a")
        while not mirror.snapshot():
            await asyncio.sleep(0.01)
        assert await mirror.wait(0)
        assert not await mirror.wait(0)
        assert await mirror.wait(since=empty)


def test_a_threads_wait_does_not_use_up_a_change_for_another(db, key):
    with db.mirror(key) as mirror, ThreadPoolExecutor(1) as other:
        other.submit(mirror.snapshot).result()
        for value in "ab":
            db.put(key, value)
            assert mirror.wait(PATIENCE)
            assert other.submit(mirror.wait, 0).result()
            assert not other.submit(mirror.wait, 0).result()


async def test_a_tasks_wait_does_not_use_up_a_change_for_another(async_db, key):
    async with async_db.mirror(key) as mirror:
        mirror.snapshot()
        await async_db.put(key, "a")
        assert await asyncio.create_task(mirror.wait(PATIENCE))
        assert await mirror.wait(0)
        # A loop that uses a new task for each wait must not spin.
        assert not await asyncio.create_task(mirror.wait(0))


def test_an_interrupted_reload_is_never_shown_and_begins_again(fake_node):
    proceed = threading.Event()

    def complete_reload(request):
        proceed.wait(PATIENCE)
        return Reply(200, state_lines(9, b"new"), hangs=True)

    node = fake_node(Reply(200, state_lines(5, b"old")), Reply(200, state_lines(8, b"partial")[:-1]), complete_reload)
    with vikdb.Client(node.url).mirror("") as mirror:
        eventually(lambda: len(node.requests) >= 3)
        during = mirror.snapshot()
        proceed.set()
        assert mirror.wait(PATIENCE)
        assert list(during) == ["old"]
        assert list(mirror.snapshot()) == ["new"]
    assert "since" not in node.requests[2].path


def test_a_node_that_pauses_while_it_lists_the_state_is_probed_rather_than_left(fake_node, monkeypatch):
    monkeypatch.setattr(_watch_reader, "PROGRESS_SILENCE", 0.4)
    pausing = fake_node(Reply(200, state_lines(5, b"a")[:-1], hangs=True), Reply(503, b""))
    healthy = fake_node(Reply(200, state_lines(5, b"a"), hangs=True))
    with vikdb.Client([pausing.url, healthy.url]).mirror(""):
        eventually(lambda: any(request.path.startswith("/readyz") for request in pausing.requests))


def test_a_mirror_ages_while_it_is_rejected_and_then_resumes(fake_node, caplog):
    accept = threading.Event()

    def respond(request):
        return Reply(200, state_lines(9, b"new"), hangs=True) if accept.is_set() else failure(401, "unauthorized")

    with vikdb.Client(fake_node(Reply(200, state_lines(5, b"old")), respond).url).mirror("") as mirror:
        eventually(lambda: mirror.age > 0.3 and "unauthorized" in caplog.text)
        assert list(mirror.snapshot()) == ["old"]
        accept.set()
        assert mirror.wait(PATIENCE)


def test_a_change_copies_only_a_small_part_of_a_snapshot():
    before = vikdb.Snapshot({str(number): vikdb.Entry(str(number), b"", 1) for number in range(10_000)})
    after = _snapshot.updated(before, {"7": None})
    copied = sum(len(new) for old, new in zip(before._buckets, after._buckets, strict=True) if old is not new)
    assert len(after) == len(before) - 1
    assert copied < len(before) / 50


@pytest.mark.parametrize("outage", [HANG_UP, Reply(200, state_lines(5)[:1])], ids=["no response", "empty streams"])
def test_a_mirror_that_has_lost_the_cluster_warns_once(fake_node, caplog, monkeypatch, outage):
    monkeypatch.setattr(_watch_reader, "OUTAGE_TIME", 0.05)
    node = fake_node(Reply(200, state_lines(5, b"a")), outage)
    with vikdb.Client(node.url, timeout=PATIENCE).mirror("config/"):
        eventually(lambda: caplog.messages and len(node.requests) >= 5)
    (message,) = caplog.messages
    assert message.startswith("the mirror of 'config/' is falling behind")


def test_on_change_gets_the_first_state_at_the_start_and_outlasts_its_own_errors(db, key, caplog):
    states = []

    def on_change(state):
        states.append(texts(state))
        assert states[-1] != {key: "bad"}

    mirror = db.mirror(key, on_change=on_change).start()
    assert states == [{}]
    db.put(key, "bad")
    eventually(lambda: "on_change of the mirror" in caplog.text)
    db.put(key, "good")
    eventually(lambda: len(states) == 3)
    mirror.close()
    mirror.close()
    assert states[-1] == {key: "good"}


def test_a_blocked_callback_holds_up_neither_its_mirror_nor_a_lock_and_then_skips_ahead(db, key):
    states = []
    proceed = threading.Event()

    def on_change(state):
        states.append(texts(state))
        if state:
            proceed.wait(PATIENCE)

    with db.mirror(key + "/", on_change=on_change) as mirror:
        db.put(key + "/", "1")
        eventually(lambda: len(states) == 2)
        with db.lock(key):
            db.put(key + "/", "2")
            db.put(key + "/", "3")
        eventually(lambda: texts(mirror.snapshot()) == {key + "/": "3"})
        proceed.set()
        eventually(lambda: len(states) == 3)
    assert [state.get(key + "/") for state in states] == [None, "1", "3"]


def test_a_callback_can_close_its_mirror(db, key):
    has_closed = threading.Event()

    def on_change(state):
        if state:
            mirror.close()
            has_closed.set()

    mirror = db.mirror(key, on_change=on_change).start()
    db.put(key, "")
    assert has_closed.wait(PATIENCE)


def test_a_mirror_does_not_open_if_the_first_callback_fails(db, key):
    mirror = db.mirror(key, on_change=lambda state: state["missing"])
    with pytest.raises(KeyError):
        mirror.start()
    with pytest.raises(RuntimeError, match="inside"):
        mirror.snapshot()


async def test_a_plain_callback_does_not_run_on_the_loop(async_db, key):
    threads = []
    mirror = await async_db.mirror(key, on_change=lambda state: threads.append(threading.current_thread())).start()
    await async_db.put(key, "")
    await asyncio.to_thread(eventually, lambda: len(threads) == 2)
    await mirror.close()
    assert threading.current_thread() not in threads
