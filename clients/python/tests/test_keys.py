import asyncio
import inspect
import pickle
import typing
from collections.abc import Generator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone
from unittest import mock

import pytest
from support import PATIENCE, eventually, failure, success

import vikdb
from vikdb import txn
from vikdb._router import Router
from vikdb.testing import Cluster


def test_a_get_returns_what_a_put_stored(db, key):
    assert db.get(key) is None
    version = db.put(key, "grüß")
    entry = db.get(key)
    assert entry == vikdb.Entry(key, "grüß".encode(), version)
    assert entry.text == "grüß"
    assert db.get(key, stale=True) == entry
    db.delete(key)
    assert db.get(key) is None


@pytest.mark.parametrize("suffix", [b"/../x", b"/.", b"%2F %+;&=?#", b"\r\nX: y", b"\0", b"\xff\xfe", "ö".encode()])
def test_any_bytes_work_as_key_prefix_and_value(db, key, suffix):
    name = key.encode() + suffix
    version = db.put(name, suffix)
    (entry,) = db.scan(name)
    assert entry.raw_key == name
    assert entry.value == suffix
    assert db.get(entry.key) == entry
    assert next(db.watch(name, after=version - 1)).entry == entry
    assert [revision.key for revision in db.history(name)] == [entry.key]
    assert db.delete_prefix(name) == 1


@pytest.mark.parametrize("name", [".", "..", "range", b"\xad\xa9\xe0", b"\xb7\x19"])
def test_a_key_is_never_taken_for_part_of_a_path(db, name):
    db.put(name, "x")
    assert db.get(name).text == "x"


def test_put_many_stores_all_keys_at_one_version(db, key):
    version = db.put_many({key + "/a": "1", key + "/b": b"\xff"}, ttl=60)
    entries = list(db.scan(key))
    assert entries == [vikdb.Entry(key + "/a", b"1", version), vikdb.Entry(key + "/b", b"\xff", version)]
    assert all(entry.expires_in for entry in entries)


def test_put_many_stores_nothing_beyond_its_limit(db, key):
    with pytest.raises(vikdb.Error) as raised:
        db.put_many((f"{key}/{number}", "") for number in range(1001))
    assert raised.value.outcome == "not_applied"
    assert list(db.scan(key)) == []


def test_put_many_does_not_take_a_string_for_a_pair(db):
    with pytest.raises(TypeError):
        db.put_many(["ab"])


def test_empty_and_large_values_survive(db, key):
    for value in (b"", bytes(range(256)) * 4096):
        db.put(key, value)
        assert db.get(key).value == value


def test_a_failed_condition_changes_nothing_and_names_the_current_version(db, key):
    version = db.put(key, "a", if_version=0)
    for condition in ({"if_version": version + 1}, {"if_version": 0}, {"if_exists": False}):
        with pytest.raises(vikdb.ConditionFailed) as put_failure:
            db.put(key, "b", **condition)
        with pytest.raises(vikdb.ConditionFailed):
            db.delete(key, **condition)
        assert put_failure.value.current_version == version
        assert put_failure.value.outcome == "not_applied"
    db.delete(key, if_version=version)
    with pytest.raises(vikdb.ConditionFailed):
        db.put(key, "c", if_exists=True)


def test_the_current_version_of_a_missing_key_is_still_a_condition_when_it_is_passed_on(db, key):
    with pytest.raises(vikdb.ConditionFailed) as caught:
        db.put(key, "mine", if_exists=True)
    missing = caught.value.current_version
    db.put(key, "theirs")
    with pytest.raises(vikdb.ConditionFailed):
        db.put(key, "mine", if_version=missing)
    with pytest.raises(vikdb.ConditionFailed):
        db.delete(key, if_version=missing)
    with pytest.raises(vikdb.Error):
        db.touch(key, 60, version=missing)
    assert missing == 0
    assert (db.get(key).text, db.get(key).expires_in) == ("theirs", None)


def test_an_error_can_be_passed_to_another_process(db, key):
    version = db.put(key, "a")
    with pytest.raises(vikdb.ConditionFailed) as caught:
        db.put(key, "b", if_exists=False)
    copy = pickle.loads(pickle.dumps(caught.value))
    assert copy.code == "precondition_failed"
    assert copy.current_version == version


def test_a_ttl_is_set_kept_and_extended(db, key):
    db.put(key, "a", ttl=timedelta(hours=1))
    version = db.put(key, "b", keep_ttl=True)
    assert 3000 < db.get(key).expires_in <= 3600
    db.touch(key, 7200, version=version)
    assert db.get(key).expires_in > 3600
    with pytest.raises(vikdb.ConditionFailed):
        db.touch(key, 60, version=version - 1)
    with pytest.raises(vikdb.KeyNotFound):
        db.touch(key + "/missing", 60, version=None)


def test_keep_ttl_creates_a_key_only_if_the_condition_requires_it_to_be_missing(db, key):
    with pytest.raises(vikdb.KeyNotFound):
        db.put(key, "", keep_ttl=True)
    with pytest.raises(vikdb.KeyNotFound):
        db.transaction(then=[txn.put(key + "a", ""), txn.put(key, "", keep_ttl=True)])
    with pytest.raises(vikdb.ConditionFailed):
        db.put(key, "", keep_ttl=True, if_exists=True)
    assert list(db.scan(key)) == []
    db.put(key + "a", "", keep_ttl=True, if_version=0)
    assert db.transaction(when=[txn.absent(key)], then=[txn.put(key, "", keep_ttl=True)])


def test_writes_with_the_same_idempotency_key_are_applied_once(db, key):
    assert db.increment(key, 5, idempotency_key=key + " %") == 5
    assert db.increment(key, 5, idempotency_key=key + " %") == 5
    assert db.increment(key, -7) == -2


def test_a_transaction_runs_the_branch_that_its_conditions_choose(db, key):
    db.put(key, "7")
    conditions = [txn.exists(key), txn.number(key, ">", 6), txn.value(key, "==", "7"), txn.absent(key + "/a")]
    operations = [txn.put(key + "/a", ""), txn.get(key + "/a"), txn.increment(key), txn.get(key + "/b")]
    first = db.transaction(when=conditions, then=operations)
    assert first.succeeded
    assert first.results[1].entry == vikdb.Entry(key + "/a", b"", first.version)
    assert first.results[2].number == 8
    assert first.results[3].entry is None
    second = db.transaction(when=conditions, then=operations, otherwise=[txn.delete_prefix(key)])
    assert not second
    assert second.results[0].number == 2


def test_an_omitted_result_is_taken_for_neither_a_missing_key_nor_a_failed_write(db, key):
    operations = [txn.put(key, "a"), txn.get(key)]
    db.transaction(then=operations, idempotency_key=key)
    replay = db.transaction(then=operations, idempotency_key=key)
    with pytest.raises(vikdb.Error, match="omitted") as caught:
        _ = replay.results[1].entry
    assert caught.value.outcome != "not_applied"


def test_scans_and_prefix_deletes_continue_beyond_one_page(db, key):
    names = [f"{key}/{number:04}" for number in range(1100)]
    for start in range(0, len(names), 100):
        version = db.transaction(then=[txn.put(name, "x") for name in names[start : start + 100]]).version
    assert [entry.key for entry in db.scan(key, reverse=True, limit=1050)] == names[:49:-1]
    assert [entry.value for entry in db.scan(start=names[3], end=names[5], keys_only=True)] == [b"", b""]
    assert len(list(db.history(prefix=key))) == len(names)
    pinned = db.scan(key, snapshot=True)
    first = next(pinned)
    assert db.delete_prefix(key) == len(names)
    assert [entry.key for entry in [first, *pinned]] == names
    assert len(list(db.scan(key, at=version))) == len(names)
    assert list(db.scan(key)) == []


@pytest.fixture(scope="module")
def small_pages():
    """The endpoints of a node whose pages have two keys."""
    with Cluster(1, ["-max-range-limit", "2"]) as cluster:
        yield cluster.endpoints


@pytest.mark.parametrize("options, expected", [({}, "abcd"), ({"pages": "latest"}, "abc")])
async def test_the_pages_of_a_scan_show_one_state_unless_the_latest_is_asked_for(small_pages, key, options, expected):
    def move(old, new):
        db.transaction(then=[txn.delete(key + old), txn.put(key + new, "")])

    with vikdb.Client(small_pages, timeout=PATIENCE) as db:
        db.transaction(then=[txn.put(key + name, "") for name in "abcd"])
        scan = db.scan(key, **options)
        first = next(scan)
        move("d", "0")
        assert "".join(entry.key[-1] for entry in [first, *scan]) == expected
        move("0", "d")
        async with vikdb.AsyncClient(small_pages, timeout=PATIENCE) as async_db:
            scan = async_db.scan(key, **options)
            first = await anext(scan)
            move("d", "0")
            assert first.key[-1] + "".join([entry.key[-1] async for entry in scan]) == expected


def test_a_scan_continues_at_a_node_that_still_has_its_state(fake_node):
    short = fake_node(success(items=[], next_path="/kv/range?start=Yg&pages=7"), failure(410, "gone"))
    long = fake_node(success(items=[{"key": "Yg==", "version": 3}]))
    assert [entry.key for entry in vikdb.Client([short.url, long.url], timeout=PATIENCE).scan()] == ["b"]
    assert long.requests[0].path == "/kv/range?start=Yg&pages=7"


def test_a_scan_whose_state_no_node_has_fails_instead_of_showing_another(fake_node):
    gone = failure(410, "gone", error="use pages=latest", next_path="/kv/range?start=Yg&pages=latest")
    nodes = [fake_node(success(items=[], next_path="/kv/range?start=Yg&pages=7"), gone), fake_node(gone)]
    with pytest.raises(vikdb.Gone, match='pages="latest"$'):
        list(vikdb.Client([node.url for node in nodes], timeout=PATIENCE).scan())
    assert [len(node.requests) for node in nodes] == [2, 1]


def test_the_latest_pages_are_asked_for_in_the_first_request(fake_node):
    node = fake_node(success(items=[]))
    list(vikdb.Client(node.url, timeout=PATIENCE).scan(pages="latest"))
    assert "pages=latest" in node.requests[0].path


def test_earlier_states_can_be_read(db, key):
    first = db.put(key, "a")
    db.put(key, "b")
    deletion = db.delete(key)
    assert db.get(key, at=first).text == "a"
    assert db.get(key, at=datetime(2001, 1, 1, tzinfo=timezone.utc)) is None
    assert [revision.value for revision in db.history(key)] == [None, b"b", b"a"]
    assert [revision.value for revision in db.history(key, since=first, at=deletion - 1)] == [b"b"]
    assert next(db.history(key)).time.tzinfo is not None


def test_a_time_within_the_second_of_a_change_is_rejected_with_the_versions_to_choose_from(db, key):
    version = db.put(key, "a")
    second = next(db.history(key)).time
    within = second.replace(microsecond=1).astimezone(timezone(timedelta(hours=1)))
    assert db.get(key, at=second) is None
    assert db.get(key + "/unchanged", at=within) is None
    for read in (
        lambda: db.get(key, at=within),
        lambda: list(db.scan(key, at=within)),
        lambda: list(db.history(key, since=within)),
        lambda: list(db.history(key, at=within)),
    ):
        with pytest.raises(vikdb.Error, match=f"{version} for the state after") as caught:
            read()
        assert caught.value.code == "bad_request"


def test_a_key_with_a_ttl_is_not_permanent_in_an_earlier_state(db, key):
    version = db.transaction(then=[txn.put(key + "a", "", ttl=1), txn.put(key + "b", "", ttl=3600)]).version
    eventually(lambda: db.get(key + "a") is None)
    expired, live = db.scan(key, at=version)
    assert expired.expires_in == db.get(key + "a", at=version).expires_in == 0
    assert 0 < live.expires_in <= 3600


def test_history_comes_from_the_node_that_has_most_of_it(fake_node):
    item = {"key": "YQ==", "op": "delete", "version": 3}
    short = fake_node(success(items=[], oldest=9), failure(410, "gone"))
    long = fake_node(success(items=[item], oldest=0))
    assert [revision.version for revision in vikdb.Client([short.url, long.url]).history("a")] == [3]


def test_revoking_a_lease_deletes_its_keys(db, key):
    lease = db.grant_lease(600)
    db.put(key, "a", lease=lease)
    db.renew_lease(lease)
    assert db.get(key).lease == lease
    assert db.lease_keys(lease) == [key]
    db.revoke_lease(lease)
    db.revoke_lease(lease)
    assert db.get(key) is None
    with pytest.raises(vikdb.LeaseNotFound):
        db.renew_lease(lease)


def test_threads_that_share_a_client_get_their_own_responses(db, key):
    with ThreadPoolExecutor(8) as threads:
        sums = list(threads.map(lambda _: db.increment(key), range(100)))
    assert sorted(sums) == list(range(1, 101))


async def test_tasks_beyond_the_connection_limit_wait_their_turn(async_db, key, monkeypatch):
    exchange = Router._exchange
    in_flight = set()

    async def checked_exchange(router, connection, *arguments):
        in_flight.add(connection)
        assert len(in_flight) <= 64
        try:
            return await exchange(router, connection, *arguments)
        finally:
            in_flight.remove(connection)

    monkeypatch.setattr(Router, "_exchange", checked_exchange)
    sums = await asyncio.gather(*(async_db.increment(key) for _ in range(200)))
    assert sorted(sums) == list(range(1, 201))
    assert [entry.text async for entry in async_db.scan(key)] == ["200"]


def test_an_async_client_outlives_its_first_loop(async_db, key):
    assert asyncio.run(async_db.increment(key)) == 1
    assert asyncio.run(async_db.increment(key)) == 2


async def test_the_synchronous_client_works_inside_a_running_loop(db, key):
    with db.register(key, "a"):
        assert [entry.text for entry in db.scan(key)] == ["a"]


def test_both_clients_have_the_same_documented_methods():
    def methods(client):
        names = [name for name in dir(client) if not name.startswith("_")]
        assert all(getattr(client, name).__doc__ for name in names)
        return {name: inspect.signature(getattr(client, name)).parameters for name in [*names, "__init__"]}

    assert methods(vikdb.Client) == methods(vikdb.AsyncClient)


@pytest.mark.parametrize(
    "call, error, advice",
    [
        (lambda db: db.put("", "x"), ValueError, "must not be empty"),
        (lambda db: db.put("a", 5), TypeError, "str or bytes"),
        (lambda db: db.put("a", "x", ttl=0), ValueError, "at least 1 second"),
        (lambda db: db.put("a", "x", ttl="5s"), TypeError, "seconds or a timedelta"),
        (lambda db: db.put("a", "x", ttl=float("nan")), ValueError, "finite"),
        (lambda db: db.put("a", "x", ttl=5, lease=7), ValueError, "only one"),
        (lambda db: db.put("a", "x", if_version=1, if_exists=True), ValueError, "only one"),
        (lambda db: db.put("a", "x", if_version="1\r\n"), TypeError, "int"),
        (lambda db: db.put("a", "x", idempotency_key="a\r\nb: c"), ValueError, "printable"),
        (lambda db: db.put("a", bytes(33 << 20)), vikdb.Error, "larger than"),
        (lambda db: db.get("a", at=datetime(2026, 1, 1)), ValueError, "time zone"),
        (lambda db: db.increment("a", 0.5), TypeError, "int"),
        (lambda db: db.delete_prefix(""), ValueError, "every key"),
        (lambda db: db.delete_prefix(None), TypeError, "str or bytes"),
        (lambda db: txn.delete_prefix(""), ValueError, "every key"),
        (lambda db: txn.delete_range("", "b"), ValueError, "must not be empty"),
        (lambda db: txn.delete_range("a", ""), ValueError, "must not be empty"),
        (lambda db: txn.delete_range(None, "b"), TypeError, "str or bytes"),
        (lambda db: txn.delete_range("a", None), TypeError, "str or bytes"),
        (lambda db: db.transaction(then=txn.get("a")), TypeError, "list of operations"),
        (lambda db: db.transaction(when=[txn.get("a")]), TypeError, "list of conditions"),
        (lambda db: db.transaction(when=[txn.version("a", ">=", 1)]), ValueError, "comparison"),
        (lambda db: db.scan("a", start="b"), ValueError, "either"),
        (lambda db: db.scan(pages="newest"), ValueError, '"latest" or None'),
        (lambda db: db.scan(pages="latest", at=0), ValueError, "leave out pages"),
        (lambda db: db.scan(pages="latest", snapshot=True), ValueError, "leave out pages"),
        (lambda db: db.scan(5), TypeError, "str or bytes"),
        (lambda db: db.history(), ValueError, "either"),
        (lambda db: db.watch(), ValueError, "either"),
        (lambda db: db.watch("a", after="1&key=b"), ValueError, "position"),
        (lambda db: db.watch("a", timeout=-1), ValueError, "not negative"),
        (lambda db: db.update("a", "value"), TypeError, "take an entry"),
        (lambda db: db.mirror("a", on_change="reload"), TypeError, "function"),
        (lambda db: db.mirror("a", on_change=asyncio.sleep), TypeError, "AsyncClient"),
        (lambda db: db.lock("a").release(), RuntimeError, "acquire"),
        (lambda db: db.lock("a", wait=-1), ValueError, "not negative"),
        (lambda db: db.lock("a").fence, RuntimeError, "with"),
        (lambda db: db.mirror("a").snapshot(), RuntimeError, "with"),
    ],
)
def test_an_invalid_argument_is_explained_and_nothing_is_sent(fake_node, call, error, advice):
    node = fake_node(success())
    with pytest.raises(error, match=advice):
        call(vikdb.Client(node.url))
    assert node.requests == []


def test_a_nodes_advice_is_given_in_pythons_terms(db, key):
    with pytest.raises(vikdb.Error, match="pass a datetime$"):
        db.get(key, at=1_000_000_000)
    with pytest.raises(vikdb.Gone, match="use a mirror$"):
        next(db.watch(key, after="1@0123456789abcdef"))


@pytest.mark.parametrize("initial", [None, "1"])
def test_an_update_starts_over_instead_of_overwriting_another_write(db, key, initial):
    seen = []

    def append(entry):
        seen.append(entry and entry.text)
        if len(seen) == 1:
            db.put(key, "theirs", ttl=3600)
        return f"{seen[-1]} mine"

    if initial:
        db.put(key, initial)
    result = db.update(key, append)
    assert seen == [initial, "theirs"]
    assert result.text == "theirs mine"
    assert db.get(key) == result
    assert db.get(key).expires_in > 3000


def test_the_result_of_an_update_has_the_keys_ttl(db, key):
    db.put(key, "a", ttl=3600)
    assert db.update(key, lambda entry: "b").expires_in > 0


def test_an_update_tells_its_function_that_the_key_has_gone_meanwhile(db, key):
    def rewrite(entry):
        db.delete(key)
        return "kept" if entry else "created"

    db.put(key, "a", ttl=3600)
    assert db.update(key, rewrite).text == "created"


async def test_concurrent_updates_lose_nothing(async_db, key):
    async def add_one(entry):
        return str(int(entry.text) + 1 if entry else 1)

    await asyncio.gather(*(async_db.update(key, add_one) for _ in range(10)))
    assert (await async_db.get(key)).text == "10"


def test_an_update_whose_function_returns_nothing_writes_nothing(db, key):
    with pytest.raises(TypeError, match="function's result"):
        db.update(key, lambda entry: None)
    assert db.get(key) is None


def test_an_update_gives_up_after_the_timeout(fake_node):
    def respond(request):
        return success(version=1) if request.command == "GET" else failure(412, "precondition_failed", version=2)

    # A stall of the machine can end a request instead.
    with pytest.raises((vikdb.ConditionFailed, vikdb.Unavailable)):
        vikdb.Client(fake_node(respond).url, timeout=0.2).update("a", lambda entry: "b")


def test_history_does_not_depend_on_a_nodes_default_consistency(fake_node):
    node = fake_node(success(items=[], oldest=0))
    list(vikdb.Client(node.url).history("a"))
    assert "consistency=linearizable" in node.requests[0].path


def test_tools_see_the_synchronous_client_as_synchronous():
    for double in (mock.Mock(spec=vikdb.Client), mock.create_autospec(vikdb.Client, instance=True)):
        double.get.return_value = 7
        assert double.get("a") == 7
    assert inspect.unwrap(vikdb.Client.get) is vikdb.Client.get
    assert typing.get_origin(inspect.signature(vikdb.Client.scan).return_annotation) is Generator
    assert typing.get_origin(typing.get_type_hints(vikdb.Client.history)["return"]) is Generator


def test_no_spelling_of_a_key_stands_for_another(db):
    keys = ["a/b", "a//b", "/a/b", "a/b/", "a/./b", "a/../b", ".", "..", "...", "a%2Fb", "a/b\n", "a/b?c", "é/b"]
    for key in keys:
        db.put(key, key)
    assert [db.get(key).text for key in keys] == keys
    assert {entry.key for entry in db.scan()} >= set(keys)


@pytest.mark.parametrize("value", [b"", b'{"success":false,"code":"key_not_found"}', bytes(range(256)) * 4096], ids=len)
def test_a_value_is_never_taken_for_a_response(db, value):
    version = db.put("plain", value, ttl=60.5)
    entry = db.get("plain")
    assert (entry.value, entry.version) == (value, version)
    assert 0 < entry.expires_in <= 61
