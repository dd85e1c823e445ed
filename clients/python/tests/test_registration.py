import contextlib

import pytest
from support import PATIENCE, cli, eventually, failure, relay, restore, success

import vikdb
from vikdb.testing import Cluster


def test_a_key_is_present_for_exactly_the_block(db, key):
    with db.register(key, "10.0.0.7:80"):
        assert db.get(key).text == "10.0.0.7:80"
    assert db.get(key) is None


def test_a_key_comes_back_after_it_is_deleted_or_its_lease_ends(db, key):
    with db.register(key, "a", ttl=600):
        first = db.get(key)
        db.delete(key)
        assert eventually(lambda: db.get(key)).lease == first.lease
        db.revoke_lease(first.lease)
        assert eventually(lambda: db.get(key)).lease != first.lease
    assert db.get(key) is None


def test_a_successor_keeps_the_key_when_its_predecessor_leaves(db, key):
    predecessor = db.register(key, "old", ttl=600)
    predecessor.__enter__()
    with db.register(key, "new", ttl=600):
        predecessor.__exit__(None, None, None)
        assert db.get(key).text == "new"


async def test_a_permanent_key_is_neither_overwritten_nor_deleted(db, async_db, key):
    version = db.put(key, "settings")
    with pytest.raises(vikdb.ConditionFailed, match="permanent") as caught, db.register(key, "up"):
        pass
    with pytest.raises(vikdb.ConditionFailed, match="permanent"):
        await async_db.register(key, "up").start()
    assert caught.value.current_version == version
    assert db.get(key) == vikdb.Entry(key, b"settings", version)


@pytest.mark.parametrize("ttl, remaining", [(None, ["theirs"]), (3600, [])])
def test_a_key_that_is_written_just_before_the_put_is_replaced_only_if_it_expires(
    cluster, db, key, fake_node, ttl, remaining
):
    def respond(request):
        if request.command == "PUT" and db.get(key) is None:
            db.put(key, "theirs", ttl=ttl)
        return relay(request, cluster.leader().url)

    outcome = pytest.raises(vikdb.ConditionFailed) if remaining else contextlib.nullcontext()
    with vikdb.Client(fake_node(respond).url, timeout=PATIENCE) as client, outcome, client.register(key, "up", ttl=600):
        assert db.get(key).text == "up"
    assert [entry.text for entry in db.scan(key)] == remaining


def test_entering_fails_if_the_key_cannot_be_stored(fake_node):
    with pytest.raises(vikdb.AccessDenied), vikdb.Client(fake_node(failure(403, "forbidden")).url).register("a", ""):
        pass


def test_a_rejected_put_is_retried_with_the_same_lease_and_a_warning(fake_node, caplog):
    def respond(request):
        return failure(404, "key_not_found") if request.command == "GET" else failure(403, "forbidden")

    node = fake_node(respond, success(id=7), success(version=1), respond)
    with vikdb.Client(node.url).register("a", "", ttl=600):
        eventually(lambda: len(node.requests) >= 7)
    assert [request.path for request in node.requests].count("/lease") == 1
    assert "may be missing" in caplog.text


def test_a_new_lease_does_not_take_the_key_from_someone_else(db, key):
    registration = db.register(key, "mine", ttl=2)
    with registration:
        lease = eventually(lambda: db.get(key)).lease
        db.put(key, "theirs")
        db.revoke_lease(lease)
        eventually(lambda: registration._recipe.keeper.id != lease)
        # By its first renewal, the new lease has had its chance to store the key.
        keeper = registration._recipe.keeper
        granted = keeper.claim.confirmed_at
        eventually(lambda: keeper.claim.confirmed_at != granted or registration._recipe.keeper is not keeper)
    assert db.get(key).text == "theirs"


def test_a_key_moves_to_a_new_lease_without_a_gap(db, key):
    registration = db.register(key, "a", ttl=600)
    with registration:
        first = db.get(key)
        registration._recipe.keeper.claim.lose("the lease could not be renewed in time")
        eventually(lambda: db.get(key).lease != first.lease)


async def test_a_key_is_present_from_start_to_close(db, async_db, key):
    registrations = [db.register(key + "a", "").start(), await async_db.register(key + "b", "").start()]
    assert len(list(db.scan(key))) == 2
    for _ in range(2):
        registrations[0].close()
        await registrations[1].close()
    assert list(db.scan(key)) == []


def test_a_key_is_stored_again_after_a_restore(tmp_path):
    with Cluster(1) as cluster:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        assert cli(cluster, "backup", tmp_path / "backup").returncode == 0
        with db.register("service", "up", ttl=600):
            restore(cluster, tmp_path / "backup")
            eventually(lambda: db.get("service"))
