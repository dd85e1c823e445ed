"""The section "Groups" of docs/client-rules.md, for a program in each language.

A lane is held for only 10 ms, so no test can decide which calls travel together. Each asserts what must hold however
they travel, and repeats its `trial` until the calls have met the hazard.
"""

import base64
import contextlib
import http.client
import http.server
import json
import socket
import threading
import uuid
from dataclasses import dataclass
from urllib.parse import unquote, urlsplit

import pytest
from proxies import SlowLink
from support import AUTHORITY, IDENTITY, PATIENCE, eventually

import vikdb

TRIALS = 20
CALLERS = 16
LIFETIME = 3600


def decoded(text):
    return base64.urlsafe_b64decode(text + "==").decode()


def keys_in(path, body):
    route, _, name = unquote(urlsplit(path).path)[1:].partition("/")
    if (route, name) == ("kv", "txn"):
        return [decoded(operation["key"]) for operation in body["then"]]
    return [name if route == "raw" else decoded(name)]


@dataclass
class Response:
    status: int
    body: bytes
    headers: dict

    @property
    def lines(self):
        return self.body.splitlines(keepends=True)


def rejection(status, code):
    body = json.dumps({"success": False, "code": code, "error": code}).encode()
    return Response(status, body, {"Content-Type": "application/json"})


class Exchange:
    """One request at a `Proxy`."""

    def __init__(self, handler):
        self.method, self.path, self.headers = handler.command, handler.path, handler.headers
        self.body = handler.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.response = None
        self._handler = handler
        content = json.loads(self.body) if self.body and self.path.startswith("/kv/") else None
        if urlsplit(self.path).path == "/kv/multi":
            self.keys = [keys_in(each["path"], each.get("body"))[0] for each in content["requests"]]
            self.idempotency_keys = [each["idempotency_key"] for each in content["requests"]]
        else:
            self.keys = keys_in(self.path, content)
            self.idempotency_keys = [self.headers["Idempotency-Key"]] * len(self.keys)
        self.is_group = len(self.keys) > 1

    def relay(self):
        """Returns the node's response, which the client does not get yet."""
        address = urlsplit(self._handler.server.node_url).netloc
        with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as node:
            node.request(self.method, self.path, self.body or None, dict(self.headers))
            response = node.getresponse()
            framing = ("content-length", "transfer-encoding", "connection")
            headers = {name: value for name, value in response.getheaders() if name.lower() not in framing}
            return Response(response.status, response.read(), headers)

    @property
    def is_awaited(self):
        """Whether the client still waits for this held response. After a timeout it has closed the connection."""
        try:
            self._handler.connection.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def key_of(self, line):
        return self.keys[json.loads(line)["position"]]

    def send(self, response):
        self.begin(response)
        self.write(response.body)
        self.end()

    def begin(self, response):
        self.response = response
        self._handler.send_response_only(response.status)
        for name, value in (response.headers | {"Transfer-Encoding": "chunked"}).items():
            self._handler.send_header(name, value)
        self._handler.end_headers()

    def write(self, piece):
        if piece:
            self._handler.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece))

    def end(self):
        self._handler.wfile.write(b"0\r\n\r\n")

    def hang_up(self):
        self._handler.close_connection = True


def pass_on(exchange):
    exchange.send(exchange.relay())


class Proxy(http.server.ThreadingHTTPServer):
    """Records each request, holds it unless `is_open`, and then gives it to the function `serve`."""

    request_queue_size = 1024

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self):
            with contextlib.suppress(OSError):
                super().handle()

        def serve(self):
            exchange = Exchange(self)
            # Swift asks this before it writes on a new connection.
            if self.path == "/livez":
                return pass_on(exchange)
            self.server.exchanges.append(exchange)
            self.server.is_open.wait(PATIENCE)
            self.server.serve(exchange)

        do_GET = do_PUT = do_POST = do_DELETE = serve

    def __init__(self, node_url):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.node_url = node_url
        self.exchanges = []
        self.serve = pass_on
        self.is_open = threading.Event()
        self.is_open.set()
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def __exit__(self, *exception):
        self.is_open.set()
        self.shutdown()
        self.server_close()

    def carrying(self, keys):
        keys = set(keys)
        return [exchange for exchange in self.exchanges if not keys.isdisjoint(exchange.keys)]

    def groups(self, keys):
        return [exchange for exchange in self.carrying(keys) if exchange.is_group]

    def attempts(self, key):
        """The idempotency key of each attempt."""
        return [exchange.idempotency_keys[exchange.keys.index(key)] for exchange in self.carrying([key])]

    def wait_for(self, keys):
        eventually(lambda: {key for exchange in self.exchanges for key in exchange.keys}.issuperset(keys))


@pytest.fixture
def proxy(cluster):
    with Proxy(cluster.leader().url) as proxy:
        yield proxy


@pytest.fixture
def client(start, proxy):
    return start([proxy.url])


def repeat_until_true(trial):
    assert any(trial() for _ in range(TRIALS)), "the calls never travelled as they should"


def new_keys(count=CALLERS, folder=""):
    prefix = uuid.uuid4().hex[:12]
    return [f"{folder}{prefix}-{number}" for number in range(count)]


def calls_on(keys, template):
    return [template.format(key) for key in keys]


def begin(client, calls):
    assert client("begin", ",".join(calls)) == "ok"


def results_so_far(client, calls):
    return client("results", ",".join(calls)).split(",")


def finish(client, calls):
    eventually(lambda: "pending" not in results_so_far(client, calls))
    return results_so_far(client, calls)


def alone(client, call):
    begin(client, [call])
    return finish(client, [call])[0]


def together(client, proxy, calls):
    """No response arrives before all calls have left, so that they wait at the same time."""
    proxy.is_open.clear()
    begin(client, calls)
    proxy.wait_for([call.split(":")[1] for call in calls])
    proxy.is_open.set()
    return finish(client, calls)


def store_own_values(db, keys):
    """Returns what a get of each key must find."""
    version = db.put_many({key: str(number) for number, key in enumerate(keys)})
    return [f"{version} {len(str(number))}={number} 0 never" for number in range(len(keys))]


def common_fields(results):
    return [" ".join(result.split()[:4]) for result in results]


def assert_added_once(db, keys, versions):
    assert len(set(versions)) == len(keys)
    assert [(entry.text, str(entry.version)) for entry in map(db.get, keys)] == [("1", each) for each in versions]


# What travels together


@pytest.mark.parametrize(("template", "method"), [("get:{}", "GET"), ("put:{}:1", "PUT"), ("delete:{}", "DELETE")])
def test_a_lone_call_is_an_ordinary_request(client, proxy, template, method):
    for key in new_keys(3):
        assert "error" not in alone(client, template.format(key))
    assert {exchange.method for exchange in proxy.exchanges} == {method}


def test_gets_that_wait_together_travel_together_and_find_their_own_values(client, proxy, db):
    def trial():
        keys = new_keys()
        expected = store_own_values(db, keys)
        assert common_fields(together(client, proxy, calls_on(keys, "get:{}"))) == expected
        return len(proxy.carrying(keys)) <= 3

    repeat_until_true(trial)


def test_writes_that_wait_together_travel_together_and_get_their_own_versions(client, proxy, db):
    def trial():
        keys = new_keys()
        templates = ["put:{}:3", "put_if:{}:0", "add:{}", "delete:{}"] * (CALLERS // 4)
        versions = together(client, proxy, list(map(str.format, templates, keys)))
        assert len(set(map(int, versions))) == CALLERS
        for key, value, version in zip(keys, ["xxx", "x", "1", None] * (CALLERS // 4), versions, strict=True):
            entry = db.get(key)
            assert (entry.text, entry.version) == (value, int(version)) if value else entry is None
        assert len({proxy.attempts(key)[0] for key in keys}) == CALLERS
        return len(proxy.carrying(keys)) <= 3

    repeat_until_true(trial)


@pytest.mark.parametrize(
    ("template", "count", "limit"),
    [("get:{}", 300, 128), ("put:{}:1", 600, 256), ("put:{}:2900", 600, 256)],
    ids=["gets", "writes", "bytes"],
)
def test_a_group_stays_within_the_limits(start, proxy, template, count, limit):
    client = start([proxy.url], detects_races=False)
    keys = new_keys(count)
    assert not any("error" in result for result in together(client, proxy, calls_on(keys, template)))
    assert all(len(each.keys) <= limit and len(each.body) <= 1 << 20 for each in proxy.exchanges)


def test_a_large_write_goes_alone(client, proxy):
    def trial():
        small, large = new_keys(), new_keys(4)
        results = together(client, proxy, calls_on(small, "put:{}:1") + calls_on(large, "put:{}:5000"))
        assert all(map(str.isdigit, results))
        assert not proxy.groups(large)
        return proxy.groups(small)

    repeat_until_true(trial)


def test_a_get_neither_joins_nor_waits_for_a_slow_group_that_has_left(client, proxy, db):
    def trial():
        keys, is_over, read = new_keys(), threading.Event(), set()
        store_own_values(db, keys)

        def hold_the_response(exchange):
            response = exchange.relay()
            read.update(exchange.keys)
            is_over.wait(PATIENCE)
            exchange.send(response)

        proxy.serve = hold_the_response
        held, later = calls_on(keys, "get:{}"), calls_on(keys, "get:{}:1")
        try:
            begin(client, held)
            eventually(lambda: len(read) == len(keys))
            proxy.serve = pass_on
            exchanges, expected = proxy.carrying(keys), store_own_values(db, keys)
            begin(client, later)
            assert common_fields(finish(client, later)) == expected
            # A timeout frees a lane too.
            return any(each.is_group for each in exchanges) and all(each.is_awaited for each in exchanges)
        finally:
            is_over.set()

    repeat_until_true(trial)


def test_slow_writes_do_not_hold_the_lane(client, proxy):
    def trial():
        slow, others, is_over = new_keys(2), new_keys(), threading.Event()

        def hold_the_slow_ones(exchange):
            if exchange.keys[0] in slow:
                is_over.wait(PATIENCE)
            pass_on(exchange)

        proxy.serve = hold_the_slow_ones
        try:
            for key in slow:
                begin(client, [f"add:{key}"])
                proxy.wait_for([key])
            begin(client, calls_on(others, "add:{}"))
            assert all(map(str.isdigit, finish(client, calls_on(others, "add:{}"))))
            # A timeout frees a lane too.
            return all(each.is_awaited for each in proxy.carrying(slow))
        finally:
            is_over.set()
            finish(client, calls_on(slow, "add:{}"))

    repeat_until_true(trial)


# Results of gets


def test_a_grouped_get_has_every_field_of_a_lone_one(client, proxy, db):
    def without_lifetime(result):
        words = result.split()
        if words[3:] and words[3] != "never":
            assert LIFETIME / 2 < int(words[3]) <= LIFETIME
            words[3] = "expires"
        return words

    def trial():
        keys = new_keys(5)
        rewritten, empty, expiring, leased, _ = keys
        db.put(rewritten, "first")
        expected = [
            f"{db.put(rewritten, 'second')} 6=second 0 never",
            f"{db.put(empty, '')} 0= 0 never",
            f"{db.put(expiring, 'a', ttl=LIFETIME)} 1=a 0",
            f"{db.put(leased, 'a', lease=lease.id)} 1=a {lease.id}",
            "missing",
        ]
        calls = calls_on(new_keys(3) + keys + new_keys(3), "get:{}")
        grouped = together(client, proxy, calls)[3:-3]
        assert all(map(str.startswith, grouped, expected)), (grouped, expected)
        lone = [alone(client, f"get:{key}") for key in keys]
        assert list(map(without_lifetime, grouped)) == list(map(without_lifetime, lone))
        return all(proxy.groups([key]) for key in keys)

    with db.lease(LIFETIME) as lease:
        repeat_until_true(trial)


def test_a_get_whose_value_is_omitted_goes_alone(start, proxy, db):
    def trial():
        keys = new_keys(8, folder=f"{uuid.uuid4().hex}/")
        expected = [f"{db.put(key, key[-1] * 200_000)} 200000={key[-1] * 16} 0 never" for key in keys]
        assert common_fields(together(client, proxy, calls_on(keys, "get:{}"))) == expected
        assert all(len(group.response.body) < 400_000 for group in proxy.groups(keys) if group.response)
        return any(group.response and b'"omitted"' in group.response.body for group in proxy.groups(keys))

    client = start([proxy.url], detects_races=False)
    repeat_until_true(trial)


# Rights


@pytest.fixture
def create_token(guarded_node):
    """Returns a function that creates a token for the folder app/."""
    _, token_command = guarded_node
    return lambda: token_command("create", "t" + uuid.uuid4().hex[:8], "-allow", "read:app/,write:app/").strip()


@pytest.fixture
def guarded_proxy(guarded_node):
    with Proxy(guarded_node[0]) as proxy:
        yield proxy


def among_allowed_keys(denied):
    keys = new_keys(folder="app/")
    keys[CALLERS // 2] = denied
    return keys


def was_answered(status, exchanges):
    return any(exchange.response and exchange.response.status == status for exchange in exchanges)


def test_a_caller_who_keeps_being_denied_does_not_fail_the_groups_of_others(start, guarded_proxy, create_token):
    def groups_with(denied):
        keys = among_allowed_keys(denied)
        results = together(client, guarded_proxy, calls_on(keys, "get:{}"))
        assert results == ["error forbidden" if key == denied else "missing" for key in keys]
        return guarded_proxy.groups(keys)

    def trial():
        first, *later = new_keys(4, folder=f"{uuid.uuid4().hex}/")
        if not was_answered(403, groups_with(first)):
            return False
        groups = [group for denied in later for group in groups_with(denied)]
        return groups and not was_answered(403, groups)

    client = start([guarded_proxy.url], token=create_token())
    repeat_until_true(trial)


def test_a_forbidden_write_fails_alone(start, guarded_proxy, create_token):
    def trial():
        keys = among_allowed_keys(denied := new_keys(1)[0])
        results = together(client, guarded_proxy, calls_on(keys, "put:{}:1"))
        assert results.pop(keys.index(denied)) == "error forbidden"
        assert len(set(map(int, results))) == CALLERS - 1
        assert not was_answered(403, guarded_proxy.groups(keys))
        return guarded_proxy.groups([denied])

    client = start([guarded_proxy.url], token=create_token())
    repeat_until_true(trial)


@pytest.mark.parametrize("template", ["get:{}", "add:{}"])
def test_groups_go_on_with_a_token_that_has_replaced_a_deleted_one(
    start, guarded_node, guarded_proxy, create_token, tmp_path, template
):
    def succeed(keys):
        assert not any("error" in result for result in together(client, guarded_proxy, calls_on(keys, template)))
        return guarded_proxy.groups(keys)

    def trial():
        succeed(new_keys(folder="app/"))
        old, new = file.read_text(), create_token()
        guarded_node[1]("delete", old.partition(".")[0])
        (tmp_path / "next").write_text(new)
        (tmp_path / "next").replace(file)
        rejected, later = succeed(new_keys(folder="app/")), succeed(new_keys(folder="app/"))
        assert all(group.headers["Authorization"] == f"Bearer {new}" for group in later)
        return was_answered(401, rejected) and later

    file = tmp_path / "token"
    file.write_text(create_token())
    client = start([guarded_proxy.url], token_file=file)
    repeat_until_true(trial)


# Groups that fail as a whole

REJECTIONS = {
    "node-400": rejection(400, "bad_request"),
    "node-405": rejection(405, "method_not_allowed"),
    **{
        f"proxy-{status}": Response(status, b"<h1>No</h1>", {"Content-Type": "text/html"})
        for status in (401, 403, 404, 413)
    },
}


@pytest.mark.parametrize("source", REJECTIONS)
def test_after_a_group_is_rejected_its_calls_and_later_ones_go_alone(client, proxy, db, source):
    def get():
        keys = new_keys(8)
        expected = store_own_values(db, keys)
        assert common_fields(together(client, proxy, calls_on(keys, "get:{}"))) == expected
        return proxy.groups(keys)

    def write():
        keys = new_keys(8)
        assert_added_once(db, keys, together(client, proxy, calls_on(keys, "add:{}")))
        assert all(len(set(proxy.attempts(key))) == 1 for key in keys)
        return proxy.groups(keys)

    proxy.serve = lambda exchange: exchange.send(REJECTIONS[source] if exchange.is_group else exchange.relay())
    # The rejection of one kind leaves the other grouped.
    for trial in (write, get):
        repeat_until_true(trial)
        assert not trial()


def test_a_group_follows_a_redirect_to_the_leader(start, cluster, db):
    def trial():
        leader, keys = cluster.leader(), new_keys()
        with Proxy(next(url for url in cluster.endpoints if url != leader.url)) as follower:
            client = start([follower.url, *cluster.endpoints])
            assert_added_once(db, keys, together(client, follower, calls_on(keys, "add:{}")))
            later = new_keys()
            begin(client, calls_on(later, "add:{}"))
            assert_added_once(db, later, finish(client, calls_on(later, "add:{}")))
            return was_answered(307, follower.groups(keys)) and not follower.carrying(later)

    repeat_until_true(trial)


def test_writes_whose_group_is_never_answered_have_an_unknown_outcome(start, proxy):
    def trial():
        keys = new_keys()
        begin(client, calls_on(keys, "add:{}"))
        results = finish(client, calls_on(keys, "add:{}"))
        assert all(
            result.endswith(" unknown") for key, result in zip(keys, results, strict=True) if proxy.attempts(key)
        )
        return proxy.groups(keys)

    proxy.serve = Exchange.hang_up
    client = start([proxy.url], timeout=0.3)
    repeat_until_true(trial)


def test_the_timeout_ends_a_group_whose_response_only_trickles(start, proxy):
    def trickle(exchange):
        response = exchange.relay()
        if not exchange.is_group:
            return exchange.send(response)
        exchange.begin(response)
        for line in response.lines:
            exchange.write(line)
            is_over.wait(0.3)
        exchange.end()

    def trial():
        keys = new_keys(32)
        begin(client, calls := calls_on(keys, "add:{}"))
        results = dict(zip(keys, finish(client, calls), strict=True))
        # Their last lines come long after the timeout.
        large = [group for group in proxy.groups(keys) if len(group.keys) >= 16]
        assert not any(all(results[key].isdigit() for key in group.keys) for group in large)
        return large

    proxy.serve, is_over = trickle, threading.Event()
    # With less, Go gives each call a timer of its own.
    client = start([proxy.url], timeout=3)
    try:
        repeat_until_true(trial)
    finally:
        is_over.set()


# The lines of a response


def test_a_conflicting_write_fails_alone(client, proxy, db):
    def trial():
        keys = new_keys()
        version = db.put(taken := keys[CALLERS // 2], "mine")
        results = together(client, proxy, calls_on(keys, "put_if:{}:0"))
        assert results.pop(keys.index(taken)) == "error precondition_failed"
        assert len(set(map(int, results))) == CALLERS - 1
        assert db.get(taken).version == version
        return proxy.groups([taken])

    repeat_until_true(trial)


def respond_in_part(exchange, response, ending):
    """Returns the keys of the writes that have got their result. The lines come in reverse, since any order may."""
    lines = response.lines[::-1]
    sent, withheld = lines[: len(lines) // 2], lines[len(lines) // 2 :]
    exchange.begin(response)
    exchange.write(b"".join(sent))
    if ending == "overloaded":
        error = {"status": 429, "retry_after": 0, "body": json.loads(rejection(429, "overloaded").body)}
        exchange.write(b"".join(json.dumps(json.loads(line) | error).encode() + b"\n" for line in withheld))
    if ending == "cut within a line":
        exchange.write(withheld[0][:-4])
    exchange.hang_up() if ending.startswith("cut") else exchange.end()
    return list(map(exchange.key_of, sent))


@pytest.mark.parametrize("ending", ["ended", "cut", "cut within a line", "overloaded"])
def test_only_the_writes_without_a_result_are_retried_and_each_is_applied_once(client, proxy, db, ending):
    def trial():
        keys, answered, once = new_keys(), [], threading.Lock()

        def spoil_one_group(exchange):
            response = exchange.relay()
            if exchange.is_group and once.acquire(blocking=False):
                answered.extend(respond_in_part(exchange, response, ending))
            else:
                exchange.send(response)

        proxy.serve = spoil_one_group
        assert_added_once(db, keys, together(client, proxy, calls_on(keys, "add:{}")))
        assert all(len(set(proxy.attempts(key))) == 1 for key in keys)
        return answered and all(len(proxy.attempts(key)) == 1 for key in answered)

    repeat_until_true(trial)


def test_a_line_that_comes_early_is_delivered_early(client, proxy, db):
    def trial():
        keys, early, is_over = new_keys(), [], threading.Event()

        def hold_all_lines_but_one(exchange):
            response = exchange.relay()
            first, *others = response.lines
            if not exchange.is_group:
                return exchange.send(response)
            exchange.begin(response)
            # A line may span pieces, and a piece may end within the next line.
            exchange.write(first[:10])
            exchange.write(first[10:] + others[0][:10])
            early.append(exchange.key_of(first))
            is_over.wait(PATIENCE)
            exchange.write(b"".join(others)[10:])
            exchange.end()

        proxy.serve = hold_all_lines_but_one
        try:
            begin(client, calls := calls_on(keys, "add:{}"))
            proxy.wait_for(keys)
            if groups := proxy.groups(keys):
                finish(client, [f"add:{eventually(lambda: early)[0]}"])
            # A timeout would deliver the line too.
            is_in_time = all(group.is_awaited for group in groups)
        finally:
            is_over.set()
        assert_added_once(db, keys, finish(client, calls))
        return groups and is_in_time

    repeat_until_true(trial)


# Cancellation


class CountingLink(SlowLink):
    connections = 0

    def process_request(self, request, address):
        self.connections += 1
        super().process_request(request, address)


@pytest.mark.parametrize("connections", [0, 2], ids=["for the lane", "for a connection"])
def test_a_write_that_is_cancelled_while_it_waits_is_never_sent(start, secure_cluster, connections):
    """No request can leave while the link holds the TLS handshake."""
    keys = new_keys(folder=(folder := f"{uuid.uuid4().hex}/"))
    cancelled, kept = calls_on(keys[::2], "add:{}"), calls_on(keys[1::2], "add:{}")
    files = {"ca_file": AUTHORITY, **IDENTITY}
    with CountingLink(secure_cluster.nodes[0]) as link:
        client = start([link.url], **{f"tls_{name}": path for name, path in files.items()})
        link.is_flowing.clear()
        try:
            begin(client, calls_on(keys, "add:{}"))
            eventually(lambda: link.connections >= connections)
            client("cancel", ",".join(cancelled))
            assert set(finish(client, cancelled)) == {"cancelled"}
        finally:
            link.is_flowing.set()
        versions = finish(client, kept)
        # Whatever was sent with those has had its turn after this.
        assert alone(client, f"delete:{folder}").isdigit()
    with vikdb.Client(secure_cluster.endpoints, timeout=PATIENCE, **files) as db:
        assert_added_once(db, keys[1::2], versions)
        assert {entry.key for entry in db.scan(folder)} == set(keys[1::2])


@pytest.mark.parametrize("template", ["get:{}", "add:{}"])
def test_callers_who_give_up_do_not_end_the_group_that_has_left(client, proxy, template, request):
    def trial():
        keys = new_keys()
        proxy.is_open.clear()
        begin(client, calls_on(keys, template))
        proxy.wait_for(keys)
        # Only the middle of each group stays, so that the group cannot belong to its first or last caller.
        staying = {group.keys[len(group.keys) // 2] for group in proxy.groups(keys)}
        leaving = calls_on([key for key in keys if key not in staying], template)
        client("cancel", ",".join(leaving))
        assert set(finish(client, leaving)) == {"cancelled unknown" if reports_unknown else "cancelled"}
        proxy.is_open.set()
        if staying:
            assert all(each == "missing" or each.isdigit() for each in finish(client, calls_on(staying, template)))
        return staying and all(len(proxy.attempts(key)) == 1 for key in staying)

    # In Python and Swift, the error of a cancelled task has no outcome.
    reports_unknown = template == "add:{}" and request.node.callspec.params["start"] == "go"
    repeat_until_true(trial)
