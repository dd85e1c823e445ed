"""Provokes each row of the two tables of codes in docs/etcd.md, and checks that requests within a limit succeed.

    errors.py [--quick] [TEST...]

--quick leaves out the row that takes 100,001 leases. Two causes depend on timing and are not provoked: a write stall,
and a busy follower.
"""
import base64
import concurrent.futures
import contextlib
import json
import resource
import socket
import sys
import tempfile
import unittest

from gateway import (
    PROGRAM,
    ROOT_TOKEN,
    STABLE_LEADER_FLAGS,
    Client,
    Cluster,
    TokenTestCase,
    b64,
    wait_for,
    wait_until_serving,
)

IS_QUICK = "--quick" in sys.argv
MIB = 1 << 20
STATUSES = {3: 400, 7: 403, 8: 429, 9: 400, 12: 501, 14: 503, 16: 401}

# Clients recognize these errors by their text.
NO_TOKEN = (3, "etcdserver: user name is empty")
WRONG_PASSWORD = (3, "etcdserver: authentication failed, invalid user ID or password")
DENIED = (7, "etcdserver: permission denied")
NOT_ENABLED = (9, "etcdserver: authentication is not enabled")
INVALID_TOKEN = (16, "etcdserver: invalid auth token")


def key(name: str, **fields: object) -> dict:
    return {"key": b64(name), **fields}


def prefix(name: str, **fields: object) -> dict:
    return key(name, range_end=b64(name[:-1] + chr(ord(name[-1]) + 1)), **fields)


def transaction(kind: str, requests: list[dict], **fields: object) -> dict:
    return {"success": [{f"request_{kind}": request} for request in requests], **fields}


def exists(keys: dict) -> dict:
    return {**keys, "target": "VERSION", "result": "GREATER", "version": 0}


def has_value(keys: dict) -> dict:
    return {**keys, "target": "VALUE", "result": "NOT_EQUAL", "value": b64("other")}


class ErrorTestCase(unittest.TestCase):
    port: int
    authorization: str | None = None

    def start(self, route: str, *messages: dict) -> Client:
        """Sends a request without waiting for its response."""
        client = Client(self.port, self.authorization)
        self.addCleanup(client.connection.close)
        client.connection.request("POST", f"/v3/{route}", "".join(map(json.dumps, messages)), client.headers)
        return client

    def succeed(self, route: str, *messages: dict) -> dict:
        """Returns the response, or the first message of a stream."""
        with contextlib.closing(self.start(route, *messages).connection) as connection:
            response = connection.getresponse()
            line = response.readline()
        self.assertEqual(response.status, 200, line[:300])
        return json.loads(line)

    def check_failure(self, client: Client, code: int, text: str) -> None:
        """`text` tells the cause from others with the same code. It is etcd's message, or a part of VikDB's."""
        with contextlib.closing(client.connection) as connection:
            response = connection.getresponse()
            line = response.readline()
        error = json.loads(line)
        self.assertEqual((response.status, error.get("code")), (STATUSES[code], code), line[:300])
        if text.startswith("etcdserver:"):
            self.assertEqual(error["error"], text)
        else:
            self.assertIn(text, f"{error['error']} {error.get('hint')}")

    def refuse(self, code: int, text: str, route: str, *messages: dict) -> None:
        with self.subTest(route=route, request=json.dumps(messages)[:100]):
            self.check_failure(self.start(route, *messages), code, text)

    def fill(self, name: str, count: int, size: int = 1, **fields: object) -> None:
        puts = [key(f"{name}{number:04}", value=b64("x" * size), **fields) for number in range(count)]
        step = max(1, min(128, MIB // size))
        for first in range(0, count, step):
            self.succeed("kv/txn", transaction("put", puts[first:first + step]))

    def count(self, name: str) -> int:
        return int(self.succeed("kv/range", prefix(name, count_only=True)).get("count", 0))

    def grant(self) -> str:
        return self.succeed("lease/grant", {"TTL": 600})["ID"]


class AuthenticationTests(ErrorTestCase, TokenTestCase):
    """The table under "Authentication", at a follower."""

    KEY_REQUESTS = {
        "kv/range": key("/other"),
        "kv/put": key("/other"),
        "kv/deleterange": key("/other"),
        "kv/txn": transaction("put", [key("/other")]),
        "watch": {"create_request": key("/other")},
        "lock/lock": {"name": b64("/other")},
        "lock/unlock": key("/other/1"),
    }
    ADMIN_REQUESTS = {"kv/compaction": {"revision": 1}, "maintenance/defragment": {}, "maintenance/hash": {}}
    OTHER_REQUESTS = {
        "lease/grant": {"TTL": 60},
        "lease/keepalive": {"ID": 1},
        **{f"{alias}lease/{verb}": {"ID": 1} for alias in ("", "kv/") for verb in ("revoke", "timetolive", "leases")},
        "maintenance/status": {},
        "maintenance/alarm": {},
    }
    ALL_REQUESTS = KEY_REQUESTS | ADMIN_REQUESTS | OTHER_REQUESTS

    def setUp(self) -> None:
        super().setUp()
        self.authorization = self.succeed("auth/authenticate", {"name": self.name, "password": self.secret})["token"]

    @contextlib.contextmanager
    def acting_as(self, authorization: str | None):
        own, self.authorization = self.authorization, authorization
        try:
            yield
        finally:
            self.authorization = own

    def delete_token(self) -> None:
        self.cluster.administer("DELETE", f"tokens/{self.name}")

    def rotate_token(self) -> None:
        self.cluster.start_rotation(self.name)
        self.cluster.administer("POST", f"tokens/{self.name}/rotation/finish")

    def remove_rights(self) -> None:
        self.cluster.administer("PUT", f"tokens/{self.name}", {"allow": ["read:/elsewhere/"]})

    def refuse_wrong_credentials(self, error: tuple[int, str]) -> None:
        for name, password in ((self.name, "0" * 64), (self.name, "wrong"), (self.name, ""), ("nobody", self.secret)):
            self.refuse(*error, "auth/authenticate", {"name": name, "password": password})

    @contextlib.contextmanager
    def in_mode(self, mode: str):
        self.cluster.administer("PUT", "mode", {"mode": mode})
        try:
            self.cluster.catch_up()
            yield
        finally:
            self.cluster.enforce()

    def check_watch_ends(self, change, code: int, text: str) -> None:
        stream = self.start("watch", {"create_request": key("/app/watched")}).connection.getresponse()
        self.assertIs(json.loads(stream.readline())["result"]["created"], True)
        change()
        with self.acting_as(ROOT_TOKEN):
            self.succeed("kv/put", key("/app/watched"))
        error = json.loads(stream.read())["error"]
        self.assertEqual((error["code"], error["grpc_code"], error["http_code"], error["message"]),
                         (code, code, STATUSES[code], text))

    def check_wait_for_lock_ends(self, change, code: int, text: str) -> None:
        name = b64(f"/app/{self.name}")
        with self.acting_as(ROOT_TOKEN):
            held = self.succeed("lock/lock", {"name": name})["key"]
        lease = self.grant()
        waiter = self.start("lock/lock", {"name": name, "lease": lease})
        wait_for("a ticket", lambda: "keys" in self.succeed("lease/timetolive", {"ID": lease, "keys": True}), 10)
        change()
        with self.acting_as(ROOT_TOKEN):
            self.succeed("lock/unlock", {"key": held})
        self.check_failure(waiter, code, text)

    def test_3_no_token(self) -> None:
        self.authorization = None
        for route, message in self.ALL_REQUESTS.items():
            self.refuse(*NO_TOKEN, route, message)

    def test_3_no_token_in_a_watch_that_began_before_enforcement(self) -> None:
        self.authorization = None
        with self.in_mode("off"):
            self.check_watch_ends(self.cluster.enforce, *NO_TOKEN)

    def test_3_no_token_in_a_wait_that_began_before_enforcement(self) -> None:
        self.authorization = None
        with self.in_mode("off"):
            self.check_wait_for_lock_ends(self.cluster.enforce, *NO_TOKEN)

    def test_3_wrong_name_or_password(self) -> None:
        self.authorization = None
        self.refuse_wrong_credentials(WRONG_PASSWORD)

    def test_7_missing_right(self) -> None:
        for route, message in (self.KEY_REQUESTS | self.ADMIN_REQUESTS).items():
            self.refuse(*DENIED, route, message)
        self.refuse(*DENIED, "watch", {"create_request": key("/app/a")}, {"create_request": key("/other")})

    def test_7_lease_of_another_token(self) -> None:
        with self.acting_as(ROOT_TOKEN):
            lease = self.grant()
        self.refuse(*DENIED, "lease/keepalive", {"ID": lease})
        self.refuse(*DENIED, "lease/revoke", {"ID": lease})
        self.refuse(*DENIED, "lease/timetolive", {"ID": lease})
        self.refuse(*DENIED, "kv/put", key("/app/leased", lease=lease))
        self.refuse(*DENIED, "lock/lock", {"name": b64("/app/free"), "lease": lease})

    def test_7_right_removed_during_a_watch(self) -> None:
        self.check_watch_ends(self.remove_rights, *DENIED)

    def test_7_right_removed_during_a_wait_for_a_lock(self) -> None:
        self.check_wait_for_lock_ends(self.remove_rights, *DENIED)

    def test_9_wrong_name_or_password_while_not_enforced(self) -> None:
        self.authorization = None
        for mode in ("off", "observe"):
            with self.subTest(mode), self.in_mode(mode):
                self.refuse_wrong_credentials(NOT_ENABLED)
                self.succeed("auth/authenticate", {"name": self.name, "password": self.secret})

    def test_16_invalid_token(self) -> None:
        expired = self.authorization
        self.rotate_token()
        self.cluster.catch_up()
        for authorization in (expired, f"{self.name}.{self.secret}", f"Bearer nobody.{self.secret}", "malformed",
                              f"Basic {b64(f'{self.name}:{self.secret}')}"):
            with self.subTest(authorization), self.acting_as(authorization):
                for route, message in self.ALL_REQUESTS.items():
                    self.refuse(*INVALID_TOKEN, route, message)

    def test_16_token_deleted_during_a_watch(self) -> None:
        self.check_watch_ends(self.delete_token, *INVALID_TOKEN)

    def test_16_token_rotated_during_a_watch(self) -> None:
        self.check_watch_ends(self.rotate_token, *INVALID_TOKEN)

    def test_16_token_deleted_during_a_wait_for_a_lock(self) -> None:
        self.check_wait_for_lock_ends(self.delete_token, *INVALID_TOKEN)

    def test_16_token_rotated_during_a_wait_for_a_lock(self) -> None:
        self.check_wait_for_lock_ends(self.rotate_token, *INVALID_TOKEN)


class RefusalTests(ErrorTestCase):
    """The table under "Rejected requests", at a follower. No test changes the keys under many/ and large/."""

    PAGE = 1100

    @classmethod
    def setUpClass(cls) -> None:
        flags = ["-max-range-limit", str(cls.PAGE), "-max-answer-memory", "64MiB", *STABLE_LEADER_FLAGS]
        cluster = cls.enterClassContext(Cluster(tempfile.gettempdir(), flags, program=PROGRAM))
        leader = wait_until_serving(cluster)
        cls.port = next(node for node in cluster.nodes if node is not leader).api
        writer = cls()
        writer.fill("many/", cls.PAGE + 1)
        writer.fill("large/", 13, MIB)

    @staticmethod
    def first(count: int, name: str, **fields: object) -> dict:
        return key(name, range_end=b64(f"{name}{count:04}"), **fields)

    def test_12_other_routes(self) -> None:
        for route in ("election/campaign", "election/observe", "auth/enable", "auth/user/add", "auth/role/list",
                      "cluster/member/add", "cluster/member/remove", "cluster/member/update", "cluster/member/promote",
                      "maintenance/snapshot", "maintenance/transfer-leadership", "unknown"):
            self.refuse(12, "this route", route, {})

    def test_12_several_messages(self) -> None:
        for route, message in (AuthenticationTests.ALL_REQUESTS | {"auth/authenticate": {}}).items():
            if route != "watch":
                self.refuse(12, "several messages", route, message, message)
        self.succeed("watch", *[{"create_request": key("a")}] * 2)

    def test_12_raising_an_alarm(self) -> None:
        self.refuse(12, "raising an alarm", "maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})

    def test_12_in_a_watch(self) -> None:
        create, cancel = {"create_request": key("a", watch_id=7)}, {"cancel_request": {"watch_id": 7}}
        self.refuse(12, "progress_request", "watch", {"progress_request": {}})
        self.refuse(12, "progress_request", "watch", create, {"progress_request": {}})
        self.start("watch", create).connection.getresponse().readline()
        self.refuse(12, "another request's watch", "watch", cancel)
        self.succeed("watch", create, cancel)

    def test_3_too_many_operations(self) -> None:
        too_many = (3, "etcdserver: too many operations in txn request")
        read = {"request_range": key("a")}
        for name, item in (("compare", exists(key("a"))), ("success", read), ("failure", read)):
            self.succeed("kv/txn", {name: [item] * 128})
            self.refuse(*too_many, "kv/txn", {name: [item] * 129})
        nested = [{"request_txn": {"success": [read] * 99}}] * 5
        self.succeed("kv/txn", {"success": nested})
        self.refuse(*too_many, "kv/txn", {"success": [*nested, read]})

    def test_3_too_much_nesting(self) -> None:
        request = transaction("put", [key("nested")])
        for _ in range(9):
            request = transaction("txn", [request])
        self.succeed("kv/txn", request)
        self.refuse(3, "nested", "kv/txn", transaction("txn", [request]))

    def test_8_deleting_too_many_keys(self) -> None:
        self.fill("delete/", 1001)
        halves = [self.first(500, "delete/"), key("delete/0500", range_end=b64("delete0"))]
        self.refuse(8, "1000", "kv/deleterange", prefix("delete/"))
        self.refuse(8, "1000", "kv/txn", transaction("delete_range", halves))
        self.assertEqual(self.succeed("kv/deleterange", self.first(1000, "delete/"))["deleted"], "1000")

    def test_8_deleting_too_many_ranges(self) -> None:
        ranges = [prefix(f"empty/{number}/") for number in range(17)]
        self.succeed("kv/txn", transaction("delete_range", ranges[:16]))
        self.refuse(8, "delete 16 ranges", "kv/txn", transaction("delete_range", ranges))

    def test_8_too_many_keys_on_a_lease(self) -> None:
        lease = self.grant()
        self.fill("leased/", 1000, lease=lease)
        full = (8, "cannot hold more keys")
        self.refuse(*full, "kv/put", key("leased/more", lease=lease))
        self.refuse(*full, "kv/txn", transaction("put", [key("leased/more", lease=lease)]))
        self.refuse(*full, "lock/lock", {"name": b64("free"), "lease": lease})
        self.succeed("lock/lock", {"name": b64("held")})
        self.refuse(*full, "lock/lock", {"name": b64("held"), "lease": lease})

    def test_8_transaction_with_too_many_ranges(self) -> None:
        ranges = [prefix(f"empty/{number}/") for number in range(17)]
        too_many = (8, "read or compare 16 ranges")
        self.succeed("kv/txn", transaction("range", ranges[:8], compare=list(map(exists, ranges[8:16]))))
        self.refuse(*too_many, "kv/txn", transaction("range", ranges[:8], compare=list(map(exists, ranges[8:]))))
        self.refuse(*too_many, "kv/txn", transaction("range", ranges))
        self.refuse(*too_many, "kv/txn", {"compare": list(map(exists, ranges))})

    def test_8_transaction_with_ranges_that_hold_too_much(self) -> None:
        marker = {"request_put": key("marker/")}
        for name, fitting, excessive in (("many/", 1000, 1001), ("large/", 3, 5)):
            self.succeed("kv/txn", transaction("range", [self.first(fitting, name)]))
            keys = self.first(excessive, name)
            for writes in ([], [marker]):
                with self.subTest(name, writes=bool(writes)):
                    for read in (keys, {**keys, "limit": 1}):
                        self.refuse(8, "a txn may", "kv/txn", {"success": [*writes, {"request_range": read}]})
            self.refuse(8, "a txn may", "kv/deleterange", {**keys, "prev_kv": True})
        self.assertEqual([self.count(name) for name in ("marker/", "many/", "large/")], [0, self.PAGE + 1, 13])

    def test_8_transaction_that_compares_too_much(self) -> None:
        whole = {"value": b64("x" * MIB), "result": "EQUAL"}
        for name, fitting, excessive, fields in (("many/", 1000, 1001, {}), ("large/", 3, 5, whole)):
            self.succeed("kv/txn", {"compare": [has_value(self.first(fitting, name)) | fields]})
            comparisons = [has_value(self.first(excessive, name)) | fields]
            for puts in ([], [key("marker/")]):
                self.refuse(8, "a txn may compare", "kv/txn", transaction("put", puts, compare=comparisons))
        self.assertEqual(self.count("marker/"), 0)

    def test_values_count_only_as_far_as_they_are_read(self) -> None:
        self.succeed("kv/txn", {"compare": [exists(prefix("large/")), has_value(prefix("large/"))]})
        for field in ("keys_only", "count_only"):
            self.succeed("kv/txn", transaction("range", [prefix("large/", **{field: True})]))

    def test_8_too_many_messages_to_watch(self) -> None:
        create = {"create_request": key("a")}
        self.succeed("watch", *[create] * 64)
        self.refuse(8, "64 messages", "watch", *[create] * 65)

    def test_8_response_beyond_a_quarter_of_the_memory(self) -> None:
        # Base64 makes 12 MiB of values 16 MiB.
        self.assertEqual(len(self.succeed("kv/range", prefix("large/", limit=11))["kvs"]), 11)
        self.refuse(8, "a quarter of -max-answer-memory", "kv/range", prefix("large/"))

    def test_8_filtered_or_sorted_range_beyond_one_page(self) -> None:
        filters = [{f"{bound}_{kind}_revision": 1} for bound in ("min", "max") for kind in ("mod", "create")]
        orders = [{"sort_target": target, "sort_order": "ASCEND"} for target in ("VERSION", "CREATE", "MOD", "VALUE")]
        for fields in filters + orders:
            self.succeed("kv/range", self.first(self.PAGE, "many/", **fields))
            self.refuse(8, "filtered, or sorted", "kv/range", prefix("many/", **fields))
        self.refuse(8, "filtered, or sorted", "kv/range", self.first(6, "large/", sort_target="VALUE"))
        self.succeed("kv/range", prefix("many/", sort_target="KEY", sort_order="DESCEND"))

    def test_8_transaction_that_first_reads_too_much(self) -> None:
        def nesting(count: int) -> dict:
            comparisons = [has_value(key(f"large/{number:04}")) for number in range(count)]
            return transaction("txn", [transaction("put", [key(f"first/{count}/")], compare=comparisons)])

        self.succeed("kv/txn", nesting(3))
        self.refuse(8, "a txn may read", "kv/txn", nesting(5))
        self.assertEqual([self.count("first/3/"), self.count("first/5/")], [1, 0])

    def test_8_transaction_that_only_reads_too_many_values(self) -> None:
        reads = [key(f"large/{number:04}") for number in range(5)]
        self.succeed("kv/txn", transaction("range", reads[:3]))
        self.refuse(8, "a txn may read", "kv/txn", transaction("range", reads))

    def test_14_values_of_a_transaction_that_has_written(self) -> None:
        self.fill("previous/", 5, MIB)
        puts = [key(f"previous/{number:04}", value=b64("new"), prev_kv=True) for number in range(5)]
        self.refuse(14, "the request has run", "kv/txn", transaction("put", puts))
        values = [base64.b64decode(item["value"]) for item in self.succeed("kv/range", prefix("previous/"))["kvs"]]
        self.assertEqual(values, [b"new"] * 5)

        reads = [{"request_range": key(f"large/{number:04}")} for number in range(5)]
        self.refuse(14, "the request has run", "kv/txn", {"success": [{"request_put": key("written/")}, *reads]})
        self.assertEqual(self.count("written/"), 1)


class ShortageTests(ErrorTestCase):
    """The rows under "Rejected requests" that leave a node unfit for other tests. Each has a node of its own."""

    def setUp(self) -> None:
        cluster = self.enterContext(Cluster(tempfile.gettempdir(), ["-max-range-limit", "2"], count=1, program=PROGRAM))
        self.node = wait_until_serving(cluster)
        self.port = self.node.api
        self.fill("pages/", 3)

    def check_only_one_page_is_served(self) -> None:
        self.refuse(8, "etcdserver: too many requests", "kv/range", prefix("pages/"))
        self.assertEqual(len(self.succeed("kv/range", key("pages/", range_end=b64("pages/0002")))["kvs"]), 2)

    def test_8_range_beyond_one_page_beside_four_others(self) -> None:
        # A native scan keeps its pinned state until the client asks for the next page.
        for _ in range(4):
            self.assertEqual(len(self.succeed("kv/range", prefix("pages/"))["kvs"]), 3)
            self.node.request("GET", "/kv/range?prefix=pages/&limit=1&snapshot=true")
        self.check_only_one_page_is_served()

    def test_8_range_beyond_one_page_on_a_full_disk(self) -> None:
        # Reaching the limit on the size of files counts as a full disk.
        resource.prlimit(self.node.process.pid, resource.RLIMIT_FSIZE, (4096, 4096))
        self.start("kv/put", key("more", value=b64("x" * MIB)))
        wait_for("the alarm", lambda: "alarms" in self.succeed("maintenance/alarm", {}), 10)
        # The node notices the shortage at its next round of upkeep.
        client = Client(self.port)
        wait_for("a refusal", lambda: client.post("kv/range", prefix("pages/"))[0] != 200, 10)
        self.check_only_one_page_is_served()

    def grant_leases(self, count: int) -> None:
        """Pipelines the requests, which takes a fraction of the time that http.client would."""
        head = b'POST /v3/lease/grant HTTP/1.1\r\nHost: localhost\r\nContent-Length: 11\r\n%s\r\n{"TTL":600}'
        with socket.create_connection(("127.0.0.1", self.port), 60) as connection, connection.makefile("rb") as stream:
            connection.sendall(head % b"" * (count - 1) + head % b"Connection: close\r\n")
            self.assertEqual(stream.read().count(b"HTTP/1.1 200 "), count)

    @unittest.skipIf(IS_QUICK, "takes longer than all other tests together")
    def test_8_listing_too_many_leases(self) -> None:
        with concurrent.futures.ThreadPoolExecutor(200) as pool:
            list(pool.map(self.grant_leases, [500] * 200))
        self.assertEqual(len(self.succeed("lease/leases", {})["leases"]), 100_000)
        self.grant()
        self.refuse(8, "more than 100000 leases", "lease/leases", {})


if __name__ == "__main__":
    # The requests of these tests leave their connections to the garbage collector.
    unittest.main(argv=[argument for argument in sys.argv if argument != "--quick"], warnings="ignore")
