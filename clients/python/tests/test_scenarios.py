"""The rules that all clients keep. Each scenario drives a program in each language."""

import contextlib
import json
import os
import shutil
import socket
import time

import pytest
from proxies import ConnectionBalancer, nginx
from scenario_support import LANGUAGES, LONG_TTL, ClientProcess, driver_command
from support import AUTHORITY, CERTIFICATES, IDENTITY, PATIENCE, cli, endpoints_from, eventually, restore, tickets

import vikdb
from vikdb import txn
from vikdb._cluster import _reserve_port
from vikdb.testing import Cluster


def count_keys(db, prefix):
    return len(list(db.scan(prefix)))


# Many locks


@pytest.mark.real_time
def test_500_held_locks_are_kept_within_400_descriptors(start, cluster, db, key):
    # With Go's race detector, keeping them would need more CPU time than a busy machine has.
    client = start(cluster.endpoints, detects_races=False)
    client("hold", key, 500, 8)
    client.wait_until_holding(500)
    time.sleep(8)
    assert client("held") == "500"
    assert count_keys(db, key) == 500
    assert client.descriptors <= 400
    client("release")
    assert count_keys(db, key) == 0


@pytest.mark.real_time
def test_workers_that_compute_keep_their_locks(start, cluster, key):
    assert start(cluster.endpoints)("compute", key, 16, 10, 12) == "16"


@pytest.mark.real_time
def test_releases_wait_for_their_turn_as_long_as_others_succeed(start, cluster, db, key):
    with ConnectionBalancer(cluster, only=cluster.leader()) as balancer:
        client = start(balancer.endpoints, timeout=3, descriptors=128)
        client("hold", key, 130, LONG_TTL)
        client.wait_until_holding(130)
        balancer.delay = 0.25
        client("release")
        assert count_keys(db, key) == 0


@pytest.mark.real_time
def test_releases_give_up_together_during_an_outage(start):
    with Cluster(1) as cluster:
        client = start(cluster.endpoints, descriptors=128)
        client("hold", "lock", 130, LONG_TTL)
        client.wait_until_holding(130)
        cluster.nodes[0].kill()
        began = time.monotonic()
        client("release")
        # In turns of eight, they would take 50 s.
        assert time.monotonic() - began < 25


def test_short_locks_reuse_their_connections(start, cluster, key):
    with ConnectionBalancer(cluster) as balancer:
        assert start([balancer.address])("locks", key, 200) == "ok"
        assert balancer.connections < 30


def test_waiters_leave_descriptors_for_calls_and_all_get_their_locks(start, cluster, db, key):
    db.transaction(then=[txn.put(f"{key}/{number}", "taken") for number in range(100)])
    client = start(cluster.endpoints, descriptors=256)
    client("hold", key + "/", 100, LONG_TTL)
    eventually(lambda: sum(key in entry.key for entry in db.scan(".vikdb/waiters/")) == 100)
    assert client("increment", key) == "1"
    assert client.descriptors < 192
    db.delete_prefix(key + "/")
    client.wait_until_holding(100)


@pytest.mark.real_time
def test_locks_that_are_taken_away_do_not_cost_the_others_even_with_small_transactions(start):
    with Cluster(1, ["-max-txn-operations", "5"]) as cluster:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        # Only reads can tell that most of these have changed: they are too long to watch, and too many to poll.
        prefix = "k" * 1000
        client = start(cluster.endpoints, descriptors=128)
        client("hold", prefix, 60, 5)
        client.wait_until_holding(60)
        for number in range(0, 30, 3):
            db.delete(f"{prefix}{number}")
            db.put(f"{prefix}{number + 1}", "another holder")
            db.revoke_lease(db.get(f"{prefix}{number + 2}").lease)
        time.sleep(5)
        assert client("held") == "30"
        assert sum(entry.lease is not None for entry in db.scan(prefix)) == 30


# Failing nodes


@pytest.mark.real_time
@pytest.mark.parametrize("path", ["direct", "nginx", "balancer"])
def test_calls_locks_and_watches_survive_a_frozen_leader(start, path, tmp_path):
    with Cluster(flags=["-forward-writes"]) as cluster, contextlib.ExitStack() as stack:
        leader = cluster.leader()
        if path == "nginx":
            endpoints = [stack.enter_context(nginx(cluster, tmp_path, first=leader))]
        elif path == "balancer":
            balancer = stack.enter_context(ConnectionBalancer(cluster, only=leader))
            endpoints = [balancer.address]
        else:
            endpoints = endpoints_from(cluster, leader)
        client = start(endpoints)
        client("follow", "n")
        client("hold", "lock", 3, 10)
        assert client("increment", "n") == "1"
        client.wait_until_holding(3)
        eventually(lambda: client("state") == "n=1")
        leader.freeze()
        expiry = time.monotonic() + 10
        if path == "balancer":
            balancer.only = None
        assert client("increment", "n") == "2"
        eventually(lambda: client("state") == "n=2")
        time.sleep(max(0, expiry - time.monotonic()))
        assert client("held") == "3"


def test_a_deleted_key_is_noticed_while_the_holders_node_is_frozen(start, vikdb_cluster):
    leader = vikdb_cluster.leader()
    endpoints = endpoints_from(vikdb_cluster, leader)
    client = start(endpoints)
    client("hold", "lock", 1, LONG_TTL)
    client.wait_until_holding(1)
    leader.freeze()
    vikdb.Client(endpoints[1:], timeout=PATIENCE).delete("lock0")
    client.wait_until_holding(0)


def test_a_leader_warns_of_an_outage_beyond_its_timeout_and_leads_again(start):
    with Cluster(1) as cluster:
        client = start(cluster.endpoints, timeout=1)
        eventually(lambda: client("gets", "leader", 1) == "ok")
        client("lead", "leader", 2)
        client.wait_until_holding(1)
        cluster.nodes[0].kill()
        eventually(lambda: "was lost" in client.log)
        time.sleep(2)
        eventually(lambda: any("waiting" in line for line in client.warnings))
        assert sum("waiting" in line for line in client.warnings) == 1
        cluster.nodes[0].start()
        client.wait_until_holding(1)


def test_a_lock_fails_at_the_timeout_if_no_node_has_ever_responded(start):
    with _reserve_port() as unused:
        assert start([f"127.0.0.1:{unused.getsockname()[1]}"], timeout=0.2)("locks", "a", 1) == "error unavailable"


def test_a_restore_resets_a_copy_and_ends_a_lock_whose_successor_has_a_higher_fence(start, tmp_path):
    with Cluster(1) as cluster:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        db.put("c/kept", "before")
        assert cli(cluster, "backup", tmp_path / "backup").returncode == 0
        db.put("c/kept", "after")
        db.put("c/dropped", "after")
        client = start(cluster.endpoints)
        client("follow", "c/")
        client("lead", "leader", LONG_TTL)
        client.wait_until_holding(1)
        eventually(lambda: client("state") == "c/dropped=after c/kept=after")
        fence = db.get("leader").version
        restore(cluster, tmp_path / "backup")
        eventually(lambda: client("state") == "c/kept=before")
        assert eventually(lambda: db.get("leader")).version > fence


# Services


def test_a_mirror_never_shows_part_of_a_transaction(start, cluster, db, key):
    client = start(cluster.endpoints)
    client("follow", key)
    for number in range(100):
        db.transaction(then=[txn.put(key + "a", str(number)), txn.put(key + "b", str(99 - number))])
    db.put(key + "c", "1000")
    eventually(lambda: "1099" in client("sums"))
    assert set(json.loads(client("sums"))) <= {0, 99, 1099}


def test_a_mirror_and_a_registration_outlast_an_outage(start):
    with Cluster(1) as cluster:
        client = start(cluster.endpoints)
        client("follow", "s/")
        client("register", "s/1", LONG_TTL)
        eventually(lambda: client("state") == "s/1=here")
        cluster.nodes[0].kill()
        eventually(lambda: float(client("age")) > 3)
        assert client("state") == "s/1=here"
        cluster.nodes[0].start()
        eventually(lambda: float(client("age")) < 3)
        client("release")
        eventually(lambda: client("state") == "")


def test_a_registration_returns_after_a_delete_but_leaves_a_successor_alone(start, cluster, db, key):
    client = start(cluster.endpoints)
    client("register", key, 5)
    db.revoke_lease(eventually(lambda: db.get(key)).lease)
    eventually(lambda: db.get(key))
    db.put(key, "successor")
    time.sleep(2)
    client("release")
    assert db.get(key).text == "successor"


@pytest.mark.real_time
def test_workers_that_compute_do_not_cost_a_registration(start, cluster, db, key):
    client = start(cluster.endpoints)
    client("register", key, 5)
    version = eventually(lambda: db.get(key)).version
    client("compute", key + "/", 4, LONG_TTL, 7)
    assert db.get(key).version == version


def test_a_standby_takes_over_with_a_higher_fence_and_the_loser_competes_again(start, cluster, db, key):
    first, second = start(cluster.endpoints), start(cluster.endpoints)
    first("lead", key, LONG_TTL)
    first.wait_until_holding(1)
    second("lead", key, LONG_TTL)
    for loser, winner in [(first, second), (second, first)]:
        eventually(lambda: tickets(db, key))
        fence = db.get(key).version
        db.delete(key)
        winner.wait_until_holding(1)
        loser.wait_until_holding(0)
        assert db.get(key).version > fence


def test_concurrent_updates_all_count_and_keep_the_expiry(start, cluster, db, key):
    client = start(cluster.endpoints)
    client("updates", key, 10)
    db.put(key, db.get(key).text, ttl=LONG_TTL)
    client("updates", key, 10)
    assert db.get(key).text == "20"
    assert db.get(key).expires_in


def test_a_wrong_token_ends_a_new_service_and_is_logged_by_a_running_mirror(start, guarded_node, key, tmp_path):
    url, token_command = guarded_node
    file = tmp_path / "token"
    file.write_text("app.wrong")
    client = start([url], token_file=file)
    assert client("follow", key) == "error unauthorized"
    client("register", key, 5)
    eventually(lambda: "unauthorized" in client.log)
    rights = f"read:{key},write:{key}"
    file.write_text(token_command("create", "a" + key[:8], "-allow", rights))
    assert client("follow", key) == "ok"
    token_command("delete", "a" + key[:8])
    eventually(lambda: "falling behind" in client.log)
    file.write_text(token_command("create", "b" + key[:8], "-allow", rights), encoding="utf-16")
    client("increment", key)
    eventually(lambda: client("state") == f"{key}=1")


def test_a_swift_standby_warns_of_lost_rights_and_leads_once_they_return(guarded_node, key):
    url, token_command = guarded_node
    rights = f"read:{key},write:{key}"
    tokens = [token_command("create", name + key[:8], "-allow", rights) for name in "ab"]
    db = vikdb.Client(url, token=tokens[0], timeout=PATIENCE)
    db.put(key, "another leader")
    with contextlib.closing(ClientProcess(driver_command("swift"), [url], token=tokens[1])) as client:
        client("lead", key, LONG_TTL)
        eventually(lambda: tickets(db, key))
        token_command("update", "b" + key[:8], "-allow", "metrics")
        eventually(lambda: "may not" in client.log)
        token_command("update", "b" + key[:8], "-allow", rights)
        db.delete(key)
        client.wait_until_holding(1)


def test_the_swift_client_logs_a_wrong_ca_although_another_endpoint_is_down(secure_cluster):
    with _reserve_port() as unused:
        endpoints = [*secure_cluster.endpoints, f"https://127.0.0.1:{unused.getsockname()[1]}"]
        settings = {"timeout": 1, "tls_ca_file": CERTIFICATES / "other-authority.pem"}
        with contextlib.closing(ClientProcess(driver_command("swift"), endpoints, **settings)) as client:
            eventually(lambda: client("follow", "a") == "error unavailable" and "trusted CA" in client.log)


# Proxies


@pytest.fixture(scope="module")
def unequal_cluster():
    """A snapshot has refilled two nodes, so only one has the versions of "old". Redirects lead nowhere, as to pods."""
    flags = "-forward-writes -max-range-limit 5 -memtable-max-size 64KiB -log-segment-size 16KiB -log-tail-entries 0"
    flags += " -watch-history 0 -election-timeout 1000-2000"
    with _reserve_port() as nowhere:
        flags += f" -advertise-addr 127.0.0.1:{nowhere.getsockname()[1]}"
        with Cluster(flags=flags.split()) as cluster:
            leader = cluster.leader()
            db = vikdb.Client(leader.url, timeout=PATIENCE)
            db.transaction(then=[txn.put(f"undo{number}", "good") for number in range(9)])
            versions = [db.put("old", value) for value in ("first", "second")]
            db.transaction(then=[txn.put(f"undo{number}", "bad") for number in range(9)])
            for node in cluster.nodes:
                if node is not leader:
                    eventually(lambda node=node: refill(cluster, node, db, versions[0]))
            yield cluster, versions


def refill(cluster, node, db, version):
    """Returns whether the node has fallen so far behind that it no longer knows the version."""
    node.kill()
    for _ in range(30):
        db.put("filler", os.urandom(20_000))
        time.sleep(0.1)
    node.start()
    cluster.leader()
    try:
        vikdb.Client(node.url, timeout=PATIENCE).get("old", at=version)
    except vikdb.Gone:
        return True
    return False


@pytest.fixture(params=["nginx", "balancer"])
def proxy(request, unequal_cluster, tmp_path):
    cluster, _ = unequal_cluster
    if request.param == "nginx":
        with nginx(
            cluster, tmp_path, first=next(node for node in cluster.nodes if node is not cluster.leader())
        ) as address:
            yield address
    else:
        with ConnectionBalancer(cluster) as balancer:
            yield balancer.address


def test_a_snapshot_scan_finds_its_node_behind_a_proxy(start, proxy, key):
    vikdb.Client(proxy, timeout=PATIENCE).transaction(then=[txn.put(f"{key}{number}", "") for number in range(60)])
    assert start([proxy])("scan", key) == "60"


def test_earlier_states_are_found_at_the_only_node_that_has_them_behind_a_proxy(start, proxy, unequal_cluster):
    _, versions = unequal_cluster
    for _ in range(3):
        assert start([proxy])("get_at", "old", versions[0]) == "first"


@pytest.mark.real_time
def test_the_longest_history_is_found_behind_a_balancer_by_clients_and_by_undo(unequal_cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    cluster, versions = unequal_cluster
    with ConnectionBalancer(cluster) as balancer:
        for language in LANGUAGES * 3:
            with contextlib.closing(ClientProcess(driver_command(language), balancer.endpoints)) as client:
                assert client("history", "old") == "2", language
        for number in range(9):
            result = cli(balancer, "undo", f"undo{number}", "-since", versions[0], "-yes")
            assert cli(balancer, "get", f"undo{number}").stdout.strip() == "good", result.stderr


def test_a_lone_node_is_not_dialled_again_for_a_state_that_it_has_discarded(start):
    with Cluster(1, ["-history", "0"]) as cluster, ConnectionBalancer(cluster) as balancer:
        db = vikdb.Client(cluster.endpoints, timeout=PATIENCE)
        versions = [db.put("a", value) for value in "12"]
        assert start(balancer.endpoints)("get_at", "a", versions[0]) == "error gone"
        assert balancer.connections < 8


# Credentials


def test_printing_a_client_does_not_show_its_token(start, cluster):
    description = start(cluster.endpoints, token="app.hunter2")("describe")
    assert "Client" in description
    assert "hunter2" not in description


def test_a_rejected_token_is_read_again_from_its_file(start, guarded_node, key, tmp_path):
    url, token_command = guarded_node
    file = tmp_path / "token"
    file.write_text("app.outdated")
    client = start([url], token_file=file)
    assert client("increment", "app/" + key) == "error unauthorized"
    file.write_text(token_command("create", "a" + key[:8], "-allow", "read:app/,write:app/"))
    assert client("increment", "app/" + key) == "1"
    file.write_text(token_command("create", "b" + key[:8], "-allow", "read:more/,write:more/"))
    assert client("increment", "more/" + key) == "1"


@pytest.mark.real_time
def test_forbidden_leases_and_keys_do_not_cost_the_other_locks(start, guarded_node, tmp_path):
    url, token_command = guarded_node
    file = tmp_path / "token"
    first, second, prefix = (name + os.urandom(4).hex() for name in "abc")
    file.write_text(token_command("create", first, "-allow", f"read:{prefix},write:{prefix}"))
    client = start([url], token_file=file)
    client("hold", prefix + "/kept/old", 10, 6)
    client.wait_until_holding(10)
    file.write_text(token_command("create", second, "-allow", f"read:{prefix},write:{prefix}"))
    token_command("delete", first)
    client("hold", prefix + "/kept/new", 11, 6)
    client("hold", prefix + "/cut/", 5, 6)
    client.wait_until_holding(26)
    token_command("update", second, "-allow", f"read:{prefix}/kept/,write:{prefix}")
    time.sleep(6)
    assert client("held") == "11"
    assert "does not belong" in client.log
    assert "may not read" in client.log


def test_a_standby_warns_of_an_expired_certificate_and_follows_its_replaced_files(start, secure_cluster, key, tmp_path):
    def install(**sources):
        for name, source in sources.items():
            os.replace(shutil.copy(source, tmp_path / "new"), tmp_path / name)
        return {"tls_" + name: tmp_path / name for name in sources}

    def drop_connections():
        secure_cluster.nodes[0].kill()
        secure_cluster.nodes[0].start()
        secure_cluster.leader()

    db = vikdb.Client(secure_cluster.endpoints, timeout=PATIENCE, ca_file=AUTHORITY, **IDENTITY)
    db.put(key, "another leader")
    files = install(ca_file=CERTIFICATES / "other-authority.pem", **IDENTITY)
    client = start(secure_cluster.endpoints, timeout=1, **files)
    assert client("gets", key, 1) == "error unavailable"
    install(ca_file=AUTHORITY)
    eventually(lambda: client("gets", key, 1) == "ok")
    client("lead", key, 3)
    eventually(lambda: tickets(db, key))

    install(cert_file=CERTIFICATES / "expired.pem")
    drop_connections()
    eventually(lambda: client("gets", key, 1) == "ok" and "in use" in client.log)

    install(key_file=CERTIFICATES / "node.key")
    eventually(lambda: drop_connections() or client("gets", key, 1) != "ok")
    # That may have been a mere timeout, with connections that were opened before the reload.
    drop_connections()
    db.delete(key)
    eventually(lambda: any("waiting" in line for line in client.warnings))
    assert client("held") == "0"

    install(**IDENTITY)
    client.wait_until_holding(1)


# Slow links


@pytest.mark.real_time
def test_a_sync_whose_upload_makes_progress_outlasts_its_timeout(cluster, key, tmp_path):
    (tmp_path / "large").write_text("x" * 1_000_000)
    with ConnectionBalancer(cluster, only=cluster.leader()) as balancer:
        balancer.delay = 0.25
        balancer.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        result = cli(balancer, "sync", tmp_path, key + "/", "-timeout", "1s")
    assert result.returncode == 0, result.stderr
