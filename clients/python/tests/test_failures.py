import asyncio
import gc
import socket
import threading
import weakref

import pytest
from support import HANG_UP, PATIENCE, Reply, endpoints_from, eventually, failure, relay, success

import vikdb
from vikdb import _keeper, _recipe
from vikdb._pool import Pool


@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_calls_survive_the_failure_of_the_leader(vikdb_cluster, fault):
    leader = vikdb_cluster.leader()
    with vikdb.Client(endpoints_from(vikdb_cluster, leader), timeout=PATIENCE) as db:
        assert db.increment("n") == 1
        getattr(leader, fault)()
        assert db.increment("n") == 2
        leader.thaw()
        leader.start()
        vikdb_cluster.leader()
    assert vikdb.Client(leader.url, timeout=PATIENCE).get("n").text == "2"


def test_a_write_whose_response_is_lost_is_applied_once(cluster, db, key, fake_node):
    def deliver_and_hang_up(request):
        relay(request, cluster.leader().url)
        return HANG_UP

    proxy = fake_node(deliver_and_hang_up)
    assert vikdb.Client([proxy.url, *cluster.endpoints], timeout=PATIENCE).increment(key) == 1
    assert len(proxy.requests) == 1
    assert db.get(key).text == "1"


def test_writes_work_when_only_followers_are_listed(cluster, key):
    leader = cluster.leader()
    followers = [url for url in cluster.endpoints if url != leader.url]
    assert vikdb.Client(followers, timeout=PATIENCE).increment(key) == 1
    assert vikdb.Client(followers[:1], timeout=PATIENCE).increment(key) == 2


@pytest.mark.real_time
def test_a_write_that_reached_no_node_was_not_applied():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(vikdb.Unavailable, match=address) as caught:
            vikdb.Client(address, timeout=0.2).put("a", "b")
    assert caught.value.outcome == "not_applied"


@pytest.mark.real_time
def test_a_write_that_got_no_response_has_an_unknown_outcome():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        with pytest.raises(vikdb.Unavailable, match="may have taken effect") as caught:
            vikdb.Client(f"127.0.0.1:{silent.getsockname()[1]}", timeout=0.5).put("a", "b")
    assert caught.value.outcome == "unknown"


def test_a_failed_prefix_delete_does_not_claim_that_nothing_was_deleted(fake_node):
    node = fake_node(success(deleted=1000, next_path="/kv/range?start=b"), failure(403, "forbidden"))
    with pytest.raises(vikdb.AccessDenied) as caught:
        vikdb.Client(node.url).delete_prefix("a")
    assert caught.value.outcome == "unknown"


@pytest.mark.parametrize("reply", [Reply(200, b"<html>"), Reply(200, {"version": 1}), Reply(404, b"not found")])
def test_another_servers_response_is_not_taken_for_a_result(fake_node, reply):
    with pytest.raises(vikdb.Error, match="not VikDB's"):
        vikdb.Client(fake_node(reply).url).get("a")


def test_a_proxy_whose_node_is_down_is_retried(fake_node):
    node = fake_node(Reply(502, b"Bad Gateway"), success(version=7))
    assert vikdb.Client(node.url, timeout=PATIENCE).put("a", "b") == 7


def test_what_a_block_learns_about_a_failed_node_spares_the_next(cluster, fake_node, monkeypatch):
    # A slow grant or revocation must not send the client back to the failed node.
    monkeypatch.setattr(_recipe, "STEP_SILENCE", PATIENCE)
    monkeypatch.setattr(_keeper, "REVOCATION_TIME", PATIENCE)
    failed = fake_node(HANG_UP)
    db = vikdb.Client([failed.url, cluster.leader().url], timeout=PATIENCE)
    for _ in range(3):
        with db.lease(600):
            pass
    assert len(failed.requests) == 1


def test_a_proxys_size_limit_is_explained(fake_node):
    with pytest.raises(vikdb.Error, match="too large for a proxy"):
        vikdb.Client(fake_node(Reply(413, b"<html>")).url).put("a", "b")


def test_a_release_that_fails_is_a_warning(fake_node, caplog):
    with vikdb.Client(fake_node(success(id=7), failure(403, "forbidden")).url).lease(600):
        pass
    assert "could not revoke lease 7" in caplog.text


def test_a_pool_whose_creation_was_interrupted_can_be_collected():
    Pool.__new__(Pool).__del__()


def test_a_client_that_its_event_loop_refers_to_can_be_collected(cluster, key):
    async def use():
        db = vikdb.AsyncClient(cluster.endpoints, timeout=PATIENCE)
        asyncio.get_running_loop().set_exception_handler(lambda *_: db)
        await db.get(key)
        return weakref.ref(db)

    client = asyncio.run(use())
    gc.collect()
    assert client() is None


def test_a_client_in_a_garbage_cycle_closes_its_connections_without_a_warning(cluster, key, recwarn):
    # The garbage of earlier tests does not count.
    gc.collect()
    recwarn.clear()
    cycle = [vikdb.Client(cluster.endpoints, timeout=PATIENCE)]
    cycle.append(cycle)
    # The client ages, so that the collector reaches its younger socket first.
    gc.collect(0)
    cycle[0].get(key)
    del cycle
    gc.collect()
    assert [str(warning.message) for warning in recwarn] == []


def test_a_next_path_cannot_add_lines_to_a_request(fake_node):
    node = fake_node(success(items=[], next_path="/kv/range HTTP/1.1\r\nX: y"))
    with pytest.raises(vikdb.Error, match="next_path"):
        list(vikdb.Client(node.url).scan())
    assert len(node.requests) == 1


@pytest.mark.parametrize("block", ["mirror", "register"])
def test_the_wait_for_the_end_of_an_outage_can_be_limited(fake_node, block):
    db = vikdb.Client(fake_node(failure(503, "no_leader")).url, timeout=0.1)
    with (
        pytest.raises(vikdb.Unavailable),
        db.mirror("a", wait=0.5) if block == "mirror" else db.register("a", "", wait=0.5),
    ):
        pass


def test_a_failed_release_is_retried_until_the_client_is_closed(fake_node, monkeypatch):
    monkeypatch.setattr(_keeper, "REVOCATION_TIME", 0.01)
    node = fake_node(success(id=7), failure(503, "no_leader"))
    with vikdb.Client(node.url, timeout=PATIENCE) as db:
        with db.lease(600):
            pass
        count = len(node.requests)
        eventually(lambda: len(node.requests) > count + 2)
    eventually(lambda: all(thread.name != "vikdb releases" for thread in threading.enumerate()))
