"""The scenarios for docs/client-rules.md. Like those of test_scenarios.py, each drives a program in each language."""

import contextlib
import gzip
import os
import random
import re
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from proxies import ConnectionBalancer, SlowLink, unresponsive
from scenario_support import LONG_TTL, with_hosts
from support import AUTHORITY, IDENTITY, PATIENCE, Reply, cli, endpoints_from, eventually, failure, relay, tickets

from vikdb.testing import Cluster

TLS_FILES = {"tls_ca_file": AUTHORITY} | {"tls_" + name: path for name, path in IDENTITY.items()}


def within(seconds, condition):
    began = time.monotonic()
    eventually(condition)
    assert time.monotonic() - began < seconds


# Deadlines


@pytest.mark.real_time
@pytest.mark.parametrize("path", ["direct", "balancer"])
def test_callers_with_short_deadlines_get_past_a_frozen_node(start, path):
    with Cluster() as cluster:
        follower = next(node for node in cluster.nodes if node is not cluster.leader())
        with ConnectionBalancer(cluster, only=follower) as balancer:
            client = start(balancer.endpoints if path == "balancer" else endpoints_from(cluster, follower))
            eventually(lambda: client("hurried_gets", "a", 50, 1) == "1")
            follower.freeze()
            balancer.only = None
            within(5, lambda: client("hurried_gets", "a", 50, 5) == "5")


@pytest.mark.real_time
def test_callers_with_short_deadlines_get_past_a_dead_machine(start, cluster):
    with unresponsive(("127.0.0.1", 0), accepts=False) as (_, port):
        client = start([f"127.0.0.1:{port}", *cluster.endpoints])
        within(5, lambda: client("hurried_gets", "a", 50, 5) == "5")


@pytest.mark.real_time
@pytest.mark.parametrize("calls", ["hurried_gets", "hurried_increments", "timeout"])
def test_a_deadline_that_is_too_short_to_connect_does_not_stop_a_client(start, secure_cluster, key, calls):
    def succeeds():
        return client("gets", key, 5) == "ok" if calls == "timeout" else client(calls, key, 200, 5) == "5"

    with SlowLink(secure_cluster.nodes[0], round_trip=0.08) as link:
        client = start([link.url], detects_races=False, timeout=0.2 if calls == "timeout" else 10, **TLS_FILES)
        within(10, succeeds)
        link.is_flowing.clear()
        threading.Timer(0.4, link.is_flowing.set).start()
        assert not succeeds()
        within(10, succeeds)


@pytest.mark.real_time
def test_many_callers_with_a_deadline_that_is_too_short_to_connect_get_their_connections(start, secure_cluster):
    with SlowLink(secure_cluster.nodes[0], round_trip=0.22) as link:
        client = start([link.url], detects_races=False, **TLS_FILES)
        client("crowded_gets", "a", 400, 60)
        before = len(link.clients)
        within(20, lambda: all(int(client("crowded_gets", "a", 400, 60)) >= 170 for _ in range(3)))
        # A client that closes the connections of abandoned groups makes seven in each round, and succeeds by luck.
        assert len(link.clients) - before < 20


@pytest.mark.real_time
def test_hurried_writes_get_past_a_redirect_to_a_dead_address(start):
    class AdvertisingDeadAddresses(Cluster):
        def _make_node(self, *arguments):
            node = super()._make_node(*arguments)
            _, port = stack.enter_context(unresponsive(("127.0.0.1", 0), accepts=False))
            node._command += ["-advertise-addr", f"127.0.0.1:{port}"]
            return node

    with contextlib.ExitStack() as stack, AdvertisingDeadAddresses() as cluster:
        leader = cluster.leader()
        client = start([*(node.url for node in cluster.nodes if node is not leader), leader.url], detects_races=False)
        within(10, lambda: client("hurried_increments", "a", 250, 1) == "1")


@pytest.mark.real_time
@pytest.mark.parametrize("callers", [1, 10])
def test_late_responses_do_not_keep_a_client_at_a_slow_node_behind_a_balancer(start, cluster, callers):
    with SlowLink(cluster.leader(), round_trip=0.3) as link, ConnectionBalancer(cluster, only=link) as balancer:
        client = start(balancer.endpoints, detects_races=False)
        for _ in range(4):
            client("crowded_gets", "a", 200, callers)
        balancer.only = cluster.leader()
        within(10, lambda: int(client("crowded_gets", "a", 200, callers)) == 3 * callers)


@pytest.mark.real_time
def test_connections_that_were_never_used_are_given_up_with_a_frozen_node(start, cluster):
    with SlowLink(cluster.leader()) as link, ConnectionBalancer(cluster, only=link) as balancer:
        client = start(balancer.endpoints, detects_races=False)
        with balancer.ignoring_connections():
            for _ in range(5):
                client("crowded_gets", "a", 50, 20)
        # The kernel repeats each attempt after a second.
        time.sleep(1.6)
        link.is_flowing.clear()
        balancer.only = cluster.leader()
        successes = int(client("hurried_gets", "a", 200, 15))
        link.is_flowing.set()
        assert successes >= 5


@pytest.mark.real_time
def test_hurried_writes_need_one_round_trip_again_after_a_pause(start, cluster, key):
    with SlowLink(cluster.leader(), round_trip=0.24) as link:
        client = start([link.url], detects_races=False)
        client("increment", key)
        link.is_flowing.clear()
        assert client("hurried_increments", key, 400, 1) == "0"
        link.is_flowing.set()
        within(15, lambda: client("hurried_increments", key, 400, 5) == "5")


@pytest.mark.real_time
@pytest.mark.parametrize("pause", [0.3, 4])
def test_a_node_that_always_responds_too_late_is_left(start, cluster, pause):
    leader = cluster.leader()
    with SlowLink(leader) as first, SlowLink(leader, round_trip=0.3) as slow, SlowLink(leader) as last:
        client = start([first.url, slow.url, last.url], detects_races=False)
        eventually(lambda: client("hurried_gets", "a", 200, 1) == "1")
        first.is_flowing.clear()
        threading.Timer(pause, first.is_flowing.set).start()
        assert int(client("hurried_gets", "a", 200, 10)) >= 6


@pytest.mark.real_time
def test_the_connections_of_cancelled_calls_do_not_lead_a_retry_back_to_a_frozen_node(start):
    with Cluster() as cluster:
        leader = cluster.leader()
        follower = next(node for node in cluster.nodes if node is not leader)
        with ConnectionBalancer(cluster, only=follower) as balancer:
            client = start(balancer.endpoints, timeout=6, detects_races=False)
            balancer.delay = 0.5
            assert client("crowded_gets", "a", 100, 10) == "0"
            balancer.delay = 0
            time.sleep(1)
            assert client("get", "a") == "missing"
            follower.freeze()
            balancer.only = leader
            assert client("get", "a") == "missing"


@pytest.mark.real_time
def test_a_cancelled_write_that_was_not_sent_stays_unsent(start, secure_cluster, key):
    with SlowLink(secure_cluster.nodes[0]) as link:
        client = start([link.url], **TLS_FILES)
        link.is_flowing.clear()
        assert client("hurried_increments", key, 200, 1) == "0"
        link.is_flowing.set()
        time.sleep(1)
        assert client("get", key) == "missing"


@pytest.mark.real_time
def test_cancelled_calls_are_not_retried_and_leave_few_connections(start, fake_node):
    node = fake_node(Reply(200, b"", hangs=True))
    client = start([node.url])
    client("hurried_gets", "a", 20, 1)
    descriptors = client.descriptors
    assert client("hurried_gets", "a", 10, 200) == "0"
    assert client.descriptors <= descriptors + 85
    time.sleep(4)
    assert len(node.requests) <= 201


# Slow links


@pytest.mark.real_time
def test_an_upload_that_makes_progress_is_not_silence(start, cluster, db, key):
    with SlowLink(cluster.leader(), rate=250_000) as link:
        # Python sends such a key in Base64, like the others.
        assert start([link.url], timeout=10)("put", key + "/", 1_000_000) == "ok"
    assert len(db.get(key + "/").value) == 1_000_000


@pytest.mark.real_time
def test_an_upload_without_progress_moves_on(start, cluster, key):
    with unresponsive(("127.0.0.1", 0), accepts=True) as (_, port):
        client = start([f"127.0.0.1:{port}", *cluster.endpoints], timeout=10)
        client("describe")
        began = time.monotonic()
        assert client("put", key, 1_000_000) == "ok"
        assert time.monotonic() - began < 4.5


# Names and proxies


@pytest.mark.real_time
@pytest.mark.parametrize("accepts", [False, True], ids=["dead", "frozen"])
@pytest.mark.parametrize("bad, good", [(2, 3), (3, 2)])
def test_a_name_is_reached_at_the_address_that_works(start, cluster, key, tmp_path, accepts, bad, good):
    (tmp_path / "hosts").write_text("127.0.0.2 nodes.test\n127.0.0.3 nodes.test\n")
    with SlowLink(cluster.leader(), address=(f"127.0.0.{good}", 0)) as link:
        with unresponsive((f"127.0.0.{bad}", link.port), accepts):
            client = start([f"nodes.test:{link.port}"], timeout=4, wrapper=with_hosts(tmp_path / "hosts"))
            assert client("increment", key) == "1"
            client("hold", key, 1, 5)
            client.wait_until_holding(1)
            time.sleep(5)
            assert client("held") == "1"


def compressing(url, obeys):
    def respond(request):
        reply = relay(request, url)
        if obeys and request.headers["Accept-Encoding"] == "identity" or request.path == "/livez":
            return reply
        return Reply(reply.status, gzip.compress(reply.body), reply.headers | {"Content-Encoding": "gzip"})

    return respond


def test_a_proxy_is_asked_not_to_compress(start, cluster, db, key, fake_node):
    db.put(key, "plain")
    assert start([fake_node(compressing(cluster.leader().url, obeys=True)).url])("get", key) == "plain"


def test_a_compressed_response_is_an_error(start, cluster, db, key, fake_node):
    db.put(key, "plain")
    client = start([fake_node(compressing(cluster.leader().url, obeys=False)).url])
    assert client("get", key) == "error unexpected_response"
    assert "compress" in client.log


def test_the_host_field_leaves_out_a_default_port(start, tmp_path):
    # Only in a network of its own may a test use port 80.
    server = """if True:
        import fcntl, socket, struct, subprocess, sys
        SIOCSIFFLAGS, IFF_UP = 0x8914, 1
        fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
        with socket.create_server(("127.0.0.1", 80)) as listener, subprocess.Popen(sys.argv[1:]) as client:
            print(listener.accept()[0].recv(4096), file=sys.stderr)
            client.kill()
        """
    (tmp_path / "hosts").write_text("127.0.0.1 node.test\n")
    wrapper = [*with_hosts(tmp_path / "hosts"), "unshare", "--net", "python3", "-c", server]
    client = start(["http://node.test"], wrapper=wrapper)
    client.process.stdin.write(b"get a\n")
    client.process.wait(PATIENCE)
    assert r"Host: node.test\r\n" in client.log


@pytest.mark.real_time
def test_a_write_waits_for_an_overloaded_node_as_long_as_that_says(start, cluster, key, fake_node):
    arrivals = []

    def reject_first_write(request):
        if request.command != "GET":
            arrivals.append(time.monotonic())
            if len(arrivals) == 1:
                return Reply(429, failure(429, "overloaded", outcome="not_applied").body, {"Retry-After": "1"})
        return relay(request, cluster.leader().url)

    other = fake_node(failure(503, "no_leader"))
    assert start([fake_node(reject_first_write).url, other.url])("increment", key) == "1"
    assert other.requests == []
    assert arrivals[1] - arrivals[0] >= 1


def test_a_read_leaves_an_overloaded_node_for_another(start, cluster, fake_node):
    overloaded = fake_node(Reply(429, failure(429, "overloaded").body, {"Retry-After": "1"}))
    assert start([overloaded.url, *cluster.endpoints])("get", "missing") == "missing"


# Replays


def test_results_and_errors_say_that_they_are_replays(start, cluster, db, key):
    client = start(cluster.endpoints)
    db.put(key, "in the way")
    assert [client("create", key, 1), client("create_in_transaction", key, 2)] == ["error precondition_failed", "else"]
    assert "replay" not in client.log
    db.delete(key)
    assert client("create", key, 1) == "error precondition_failed replayed"
    assert "replay" in client.log
    assert client("create_in_transaction", key, 2) == "else replayed"
    assert [client("create", key, 3) for _ in range(2)] == ["created", "created replayed"]


@pytest.mark.parametrize("command", [["put", "b"], ["put", "b", "-if-exists"], ["increment"], ["delete"]])
def test_a_command_says_that_its_result_is_a_replay(cluster, key, command):
    first, second = (cli(cluster, command[0], key, *command[1:], "-idempotency-key", key) for _ in range(2))
    assert (second.returncode, second.stdout) == (first.returncode, first.stdout)
    assert "replay" not in first.stderr
    assert second.stderr.count("replay") == 1


# Outages


def test_a_mirror_and_a_registration_that_start_in_an_outage_wait_for_its_end(start):
    with Cluster(1) as cluster, ThreadPoolExecutor() as threads:
        clients = [start(cluster.endpoints, timeout=1) for _ in range(2)]
        for client in clients:
            eventually(lambda client=client: client("gets", "a", 1) == "ok")
        cluster.nodes[0].kill()
        starts = [threads.submit(clients[0], "follow", "s/"), threads.submit(clients[1], "register", "s/1", LONG_TTL)]
        try:
            eventually(lambda: all(client.warnings for client in clients) or starts[0].done())
        finally:
            cluster.nodes[0].start()
        assert [each.result() for each in starts] == ["ok", "ok"]
        eventually(lambda: clients[0]("state") == "s/1=here")


def test_a_mirror_fails_at_the_timeout_if_no_node_has_ever_responded(start):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        assert start([f"127.0.0.1:{unused.getsockname()[1]}"], timeout=0.2)("follow", "a") == "error unavailable"


def test_a_release_that_fails_in_an_outage_is_completed_afterwards(start, cluster, db, key):
    with SlowLink(cluster.leader()) as link:
        client = start([link.url], timeout=1)
        eventually(lambda: client("gets", key, 1) == "ok")
        client("hold", key, 2, LONG_TTL)
        client.wait_until_holding(2)
        link.is_down = True
        client("release")
        assert len(list(db.scan(key))) == 2
        link.is_down = False
        eventually(lambda: not list(db.scan(key)))


def test_each_waiter_for_a_permanent_key_warns_once(start, cluster, db, key):
    db.put(key, "data")
    clients = [start(cluster.endpoints) for _ in range(2)]
    for count, client in enumerate(clients, start=1):
        client("lead", key, LONG_TTL)
        eventually(lambda count=count: len(tickets(db, key)) == count)
        eventually(lambda client=client: "until it is deleted" in client.log)
    assert [len(client.warnings) for client in clients] == [1, 1]


def test_a_waiter_for_a_key_that_expires_does_not_warn(start, cluster, db, key):
    db.put(key, "kept by vikdb lock -keep", ttl=2)
    client = start(cluster.endpoints)
    client("lead", key, LONG_TTL)
    client.wait_until_holding(1)
    assert client.warnings == []


# Settings


@pytest.mark.real_time
def test_a_token_file_is_read_again_within_ten_seconds_unless_it_is_unusable(start, fake_node, tmp_path):
    def respond(request):
        is_known = request.headers["Authorization"] in ("Bearer app.old", "Bearer app.new")
        return failure(404, "key_not_found") if is_known else failure(401, "unauthorized")

    node = fake_node(respond)
    files = [tmp_path / name for name in ["new", "missing", "empty", "malformed", "rejected"]]
    for file in files:
        file.write_text("app.old")
    clients = [start([node.url], token_file=file) for file in files]

    def tokens():
        return [client("get", "a") == "missing" and node.requests[-1].headers["Authorization"] for client in clients]

    assert tokens() == ["Bearer app.old"] * 5
    files[0].write_text("app.new")
    files[1].unlink()
    files[2].write_text("")
    files[3].write_text("two words")
    files[4].write_text("null")
    time.sleep(10)
    assert tokens() == ["Bearer app.new"] + ["Bearer app.old"] * 4
    assert "previous token" in clients[4].log


def test_a_client_that_only_mirrors_moves_to_a_new_secret(start, guarded_node, key, tmp_path):
    url, token_command = guarded_node
    name, file = "a" + key[:8], tmp_path / "token"
    file.write_text(token_command("create", name, "-allow", f"read:{key}"))
    client = start([url], token_file=file)
    assert client("follow", key) == "ok"
    secret = token_command("rotate", name)
    unused = re.compile(f"{name}.*new secret not used")
    assert unused.search(token_command("list"))
    file.write_text(secret)
    eventually(lambda: not unused.search(token_command("list")))
    assert client.warnings == []


@pytest.mark.parametrize("seed", range(3))
def test_a_call_gets_401_only_if_neither_the_files_token_nor_the_last_accepted_one_is_valid(
    start, fake_node, tmp_path, seed
):
    generator = random.Random(seed)
    file = tmp_path / "token"
    in_file = last_accepted = "app.0"
    valid = {in_file}
    is_forbidden = False
    # The last accepted token and all that the file has had since then.
    permitted = [in_file]
    unexpected = []

    def respond(request):
        nonlocal last_accepted
        token = request.headers["Authorization"].removeprefix("Bearer ")
        if token not in permitted:
            unexpected.append(token)
        elif token in valid:
            last_accepted = token
            del permitted[: permitted.index(token)]
        if token not in valid:
            return failure(401, "unauthorized")
        return failure(403, "forbidden") if is_forbidden else failure(404, "key_not_found")

    file.write_text(in_file)
    client = start([fake_node(respond).url], token_file=file)
    assert client("get", "a") == "missing"
    for step in range(1, 300):
        if generator.random() < 0.5:
            in_file = f"app.{step}"
            permitted.append(in_file)
            file.write_text(in_file)
            if generator.random() < 0.5:
                valid.add(in_file)
        if generator.random() < 0.2:
            valid.discard(generator.choice(permitted))
        # A denial makes the client read the file at once.
        is_forbidden = generator.random() < 0.5
        has_valid_token = in_file in valid or last_accepted in valid
        result = client("get", "a")
        if has_valid_token:
            assert result == ("error forbidden" if is_forbidden else "missing"), f"step {step}"
        assert unexpected == [], f"step {step}"


def test_a_client_does_not_return_to_a_token_that_it_has_left(start, guarded_node, key, tmp_path):
    url, token_command = guarded_node
    file = tmp_path / "token"
    file.write_text(token_command("create", "a" + key[:8], "-allow", f"read:{key}/old"))
    client = start([url], token_file=file)
    assert client("get", key + "/old") == "missing"
    file.write_text(token_command("create", "b" + key[:8], "-allow", f"read:{key}"))
    assert client("get", key) == "missing"
    token_command("delete", "b" + key[:8])
    assert client("get", key + "/old") == "error unauthorized"


@pytest.mark.parametrize("text", ["{}", "HTTP://{}/", "\ufeff {} \r\n", ",{}, ,", "{},http://127.0.0.99"])
def test_all_clients_and_the_command_accept_the_same_endpoints(start, cluster, key, text):
    endpoints = text.format(cluster.leader().url.removeprefix("http://"))
    assert start([endpoints])("increment", key) == "1"
    command = subprocess.run(["vikdb", "get", key], env=os.environ | {"VIKDB_ENDPOINTS": endpoints}, timeout=PATIENCE)
    assert command.returncode == 0


def test_a_token_in_the_environment_takes_precedence_over_a_file(start, fake_node, tmp_path):
    node = fake_node(failure(404, "key_not_found"))
    client = start([node.url], token="app.variable", token_file=tmp_path / "missing")
    assert client("get", "a") == "missing"
    assert node.requests[0].headers["Authorization"] == "Bearer app.variable"
    assert "VIKDB_TOKEN_FILE has no effect" in client.log


def test_a_token_file_may_be_a_pipe(start, fake_node, tmp_path):
    node = fake_node(failure(404, "key_not_found"))
    os.mkfifo(tmp_path / "pipe")
    threading.Thread(target=(tmp_path / "pipe").write_text, args=["app.piped\n"], daemon=True).start()
    assert start([node.url], token_file=tmp_path / "pipe")("get", "a") == "missing"
    assert node.requests[0].headers["Authorization"] == "Bearer app.piped"
