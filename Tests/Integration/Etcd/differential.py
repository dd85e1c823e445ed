"""Sends the same random requests to etcd and to three VikDB nodes, and compares responses and watch events.

    differential.py SEED REQUESTS

The two number revisions and leases differently, so those are translated. The requests avoid what docs/etcd.md lists as
a difference.
"""
import base64
import collections
import json
import random
import sys
from concurrent.futures import ThreadPoolExecutor, wait

from gateway import Client, Watch, b64, reference_cluster, vikdb_cluster, wait_until_serving

KEYS = [b"a", b"a/1", b"a/2", b"a/2\0", b"a0", b"b", b"b/\xff", b"\xff", b"\xff\xff", b"k" * 4096]
LAST_KEY = b"a/last"
UNKNOWN_LEASE = 1 << 50


class Revision(int):
    """One of etcd's revisions."""


class Lease(int):
    """One of etcd's lease ids."""


class Requests:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.revisions = [Revision(0)]
        self.leases = []

    def chance(self, percent):
        return self.random.randrange(100) < percent

    def fields(self, **optional):
        """Each field is a percentage and a value."""
        return {name: value for name, (percent, value) in optional.items() if self.chance(percent)}

    def enum(self, *names):
        number = self.random.randrange(len(names))
        return self.random.choice([number, names[number]])

    def key(self):
        return b64(self.random.choice(KEYS)) if self.chance(99) else ""

    def end(self, may_be_open=True):
        ends = KEYS + [b"b0", KEYS[-1] + b"\0"] + [b"\0"] * (3 if may_be_open else 0)
        return b64(self.random.choice(ends))

    def value(self):
        if self.chance(5):
            return base64.encodebytes(b"x" * 80).decode()
        return b64(self.random.choice(["", "x", "y", "xx"]))

    def revision(self):
        return self.random.choice(self.revisions[-12:] + self.revisions[:1])

    def lease(self):
        return self.random.choice(self.leases[-3:]) if self.leases and self.chance(90) else Lease(UNKNOWN_LEASE)

    def put(self):
        put = {"key": self.key(), **self.fields(
            value=(85, self.value()), lease=(20, self.lease()), prev_kv=(40, True), ignore_lease=(6, True))}
        if self.chance(6):
            put["ignore_value"] = True
            if self.chance(90):
                put.pop("value", None)
        return put

    def delete(self, in_transaction=False):
        if self.chance(20):
            return {"key": self.key(), "range_end": self.end(may_be_open=not in_transaction),
                    **self.fields(prev_kv=(50, True))}
        return {"key": self.key(), **self.fields(prev_kv=(50, True))}

    def range(self, in_transaction=False):
        request = {"key": self.key(), **self.fields(
            range_end=(30 if in_transaction else 75, self.end()), limit=(30, self.random.randrange(-1, 4)),
            keys_only=(15, True), count_only=(10, True), sort_order=(40, self.enum("NONE", "ASCEND", "DESCEND")),
            revision=(0 if in_transaction else 30, self.revision()),
            min_mod_revision=(6, self.revision()), max_mod_revision=(6, self.revision()),
            min_create_revision=(6, self.revision()), max_create_revision=(6, self.revision()))}
        if self.chance(20) and not (in_transaction and "range_end" in request):
            # The order of ties is unspecified, so a limit could select different keys.
            request.pop("limit", None)
            request.pop("keys_only", None)
            request["sort_target"] = self.random.choice(["VERSION", "CREATE", "MOD", "VALUE"])
        return request

    def comparison(self):
        target, field, operand = self.random.choice([
            ("VERSION", "version", self.random.randrange(-1, 4)), ("CREATE", "create_revision", self.revision()),
            ("MOD", "mod_revision", self.revision()), ("VALUE", "value", self.value()),
            ("CREATE", "createRevision", Revision(0)), ("MOD", "version", 1),
            ("LEASE", "lease", self.lease() if self.chance(50) else 0)])
        # Lease ids have no common order.
        results = ("EQUAL", "NOT_EQUAL") if target == "LEASE" else ("EQUAL", "GREATER", "LESS", "NOT_EQUAL")
        return {"key": self.key(), "target": target, field: operand,
                **self.fields(result=(80, self.random.choice(results)), range_end=(20, self.end()))}

    def grant(self):
        chosen = str(self.random.choice([7, 1 << 53, (1 << 63) - 1, 7587821338341002662]))
        return {"TTL": self.random.choice([3600, "7200"]), **self.fields(ID=(50, chosen))}

    def operation(self, depth, may_delete):
        kind = self.random.randrange(10)
        if kind < 2 and depth < 2:
            return {"request_txn": self.transaction(depth + 1, may_delete)}
        if kind < 5:
            return {"request_range": self.range(in_transaction=True)}
        if kind < 9 or (depth > 0 and not may_delete):
            return {self.random.choice(["request_put", "requestPut"]): self.put()}
        return {"request_delete_range": self.delete(in_transaction=True)}

    def branch(self, depth, may_delete):
        operations = []
        for _ in range(self.random.randrange(3)):
            # etcd overlooks a put and a delete of one key, if they are in nested transactions in that order.
            follows_nested = any("request_txn" in operation for operation in operations)
            operations.append(self.operation(depth, may_delete and not follows_nested))
        return operations

    def transaction(self, depth=0, may_delete=True):
        return {"compare": [self.comparison() for _ in range(self.random.randrange(3))],
                **{name: self.branch(depth, may_delete) for name in ("success", "failure")}}

    def next(self):
        return self.random.choices([
            lambda: ("kv/put", self.put()), lambda: ("kv/range", self.range()),
            lambda: ("kv/deleterange", self.delete()), lambda: ("kv/txn", self.transaction()),
            lambda: ("lease/grant", self.grant()),
            lambda: (self.random.choice(["lease/revoke", "kv/lease/revoke"]), {"ID": self.lease()}),
            lambda: ("lease/keepalive", {"ID": self.lease()}),
            lambda: ("lease/timetolive", {"ID": self.lease(), "keys": self.chance(70)}),
            lambda: ("lease/leases", None)], weights=[25, 25, 7, 32, 2, 2, 2, 4, 1])[0]()


class Translation:
    """Maps etcd's numbers to VikDB's."""

    def __init__(self):
        self.revisions, self.leases = {0: 0}, {UNKNOWN_LEASE: UNKNOWN_LEASE}

    def request(self, value, translates=True):
        if isinstance(value, dict):
            return {name: self.request(field, translates) for name, field in value.items()}
        if isinstance(value, list):
            return [self.request(element, translates) for element in value]
        if isinstance(value, (Revision, Lease)):
            numbers = self.revisions if isinstance(value, Revision) else self.leases
            return str(numbers[value] if translates else int(value))
        return value

    def response(self, value, translates=True):
        """Also removes what may differ: headers, the remaining time of a lease, and the order of sets."""
        if isinstance(value, list):
            return [self.response(element, translates) for element in value]
        if not isinstance(value, dict):
            return value
        result = {name: self.response(field, translates) for name, field in value.items() if name != "header"}
        for names, numbers in ((("create_revision", "mod_revision"), self.revisions), (("lease", "ID"), self.leases)):
            for name in names:
                if name in result and translates:
                    result[name] = str(numbers[int(result[name])])
        if "grantedTTL" in result:
            result["TTL"] = 0 < int(result["TTL"]) <= int(result["grantedTTL"])
        for name in ("keys", "leases"):
            if name in result:
                result[name].sort(key=json.dumps)
        return result


def without_order_of_ties(request, response):
    field = {"VERSION": "version", "CREATE": "create_revision", "MOD": "mod_revision", "VALUE": "value"}.get(
        (request or {}).get("sort_target"))
    if field and "kvs" in response:
        response["order"] = [item.get(field) for item in response["kvs"]]
        response["kvs"].sort(key=lambda item: item["key"])
    return response


def events_until_last_key(watch):
    events = []
    while not events or events[-1]["kv"]["key"] != b64(LAST_KEY):
        events += watch.next()["result"].get("events", [])
    watch.close()
    return events


def compare(seed, count, etcd, nodes):
    requests, translation, outcomes = Requests(seed), Translation(), collections.Counter()
    filters = [{"key": b64(b"\0"), "range_end": b64(b"\0"), "prev_kv": True},
               {"key": b64("a/"), "range_end": b64("a0")},
               {"key": b64("a/2"), "range_end": b64("b0"), "filters": ["NODELETE"]}]
    watches = [(Watch(etcd.api, request, is_etcd=True), Watch(node.api, request))
               for request, node in zip(filters, nodes, strict=True)]
    assert all(watch.next()["result"]["created"] for pair in watches for watch in pair)
    reference, clients, newest = Client(etcd.api), [Client(node.api) for node in nodes], 1
    for number in range(count + 1):
        route, request = requests.next() if number < count else ("kv/put", {"key": b64(LAST_KEY)})
        status, expected = reference.post(route, translation.request(request, translates=False))
        own_status, actual = requests.random.choice(clients).post(route, translation.request(request))
        if status == own_status == 200:
            revision = int(expected.get("header", {}).get("revision", 0))
            if revision > newest:
                newest, translation.revisions[revision] = revision, int(actual["header"]["revision"])
                requests.revisions.append(Revision(revision))
            if route == "lease/grant":
                translation.leases[int(expected["ID"])] = int(actual["ID"])
                requests.leases.append(Lease(expected["ID"]))
            expected = without_order_of_ties(request, translation.response(expected))
            actual = without_order_of_ties(request, translation.response(actual, translates=False))
        actual.pop("hint", None)
        if status == 412:
            status = 400  # As from etcd 3.5 on.
        if (status, expected) != (own_status, actual) and not has_two_faults(request, expected, actual):
            sys.exit(f"request {number} of seed {seed}: {route} {json.dumps(request)}\netcd:  {status} {expected}\n"
                     f"VikDB: {own_status} {actual}".replace(b64(KEYS[-1])[:-8], "…"))
        outcomes[expected.get("message", "ok").removeprefix("etcdserver: ")] += 1
        outcomes["rejected for different reasons"] += expected != actual
    for reference_watch, own_watch in watches:
        expected = translation.response(events_until_last_key(reference_watch))
        actual = events_until_last_key(own_watch)
        for position, (one, other) in enumerate(zip(expected + [None], actual + [None], strict=False)):
            if one != other:
                sys.exit(f"event {position} of seed {seed}:\netcd:  {one}\nVikDB: {other}")
        outcomes["watch events"] += len(expected)
    print(f"etcd and VikDB agree on {count} requests (VIK_SEED={seed}): {dict(outcomes.most_common())}")


def compare_watches_in_one_request(etcd, node):
    messages = [{"create_request": request} for request in (
        {"key": b64("w/1")}, {"key": b64("w/"), "range_end": b64("w0"), "filters": ["NOPUT"]},
        {"key": b64("w/"), "range_end": b64("w/")}, {"key": b64("w/2"), "watch_id": 7},
        {"key": b64("w/1"), "watch_id": 7})]
    seen = []
    for server in (etcd, node):
        watch, client = Watch(server.api, None, is_etcd=server is etcd, messages=messages), Client(server.api)
        results = [watch.next()["result"] for _ in messages]
        for key in ("w/1", "w/2"):
            client.post("kv/put", {"key": b64(key)})
        client.post("kv/deleterange", {"key": b64("w/"), "range_end": b64("w0")})
        # The order between watches is unspecified.
        results += sorted((watch.next()["result"] for _ in range(5)), key=lambda result: result.get("watch_id", ""))
        watch.close()
        seen.append([(result.get("watch_id"), result.get("created"), result.get("cancel_reason"),
                      [(event.get("type"), event["kv"]["key"]) for event in result.get("events", [])])
                     for result in results])
    if seen[0] != seen[1]:
        sys.exit(f"several watches in one request:\netcd:  {seen[0]}\nVikDB: {seen[1]}")


def compare_locks_and_maintenance(etcd, nodes):
    seen = []
    for ports in ([etcd.api] * 2, [node.api for node in nodes[1:]]):
        holder, waiter = map(Client, ports)
        for lease in (1001, 1002):
            holder.post("lease/grant", {"TTL": 600, "ID": lease})
        responses = [holder.post("lock/lock", {"name": b64("lock"), "lease": lease}) for lease in (1001, 1001, 1003)]
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(waiter.post, "lock/lock", {"name": b64("lock"), "lease": 1002})
            holder.post("kv/put", {"key": b64("lock"), "value": b64("the data that it protects")})
            assert not wait([waiting], timeout=1).done, "two clients hold the lock"
            responses += [holder.post("lock/unlock", {"key": responses[0][1]["key"]}), waiting.result()]
        responses.append(holder.post("kv/range", {"key": b64("lock/"), "range_end": b64("lock0"), "count_only": True}))
        responses += [holder.post(f"maintenance/{route}", {}) for route in ("alarm", "defragment", "hash")]
        seen.append([(status == 200, body.get("key"), body.get("count"), body.get("alarms"), "hash" in body)
                     for status, body in responses] + [json.loads(holder.send("GET", "/health")[1])["health"]])
    if seen[0] != seen[1]:
        sys.exit(f"locks and maintenance:\netcd:  {seen[0]}\nVikDB: {seen[1]}")
    print("etcd and VikDB agree on locks and maintenance")


def compare_compaction(etcd, node):
    seen = []
    for server in (etcd, node):
        client, key = Client(server.api), b64("compacted")
        revisions = [int(client.post("kv/put", {"key": key, "value": b64(value)})[1]["header"]["revision"])
                     for value in "123"]
        responses = [client.post("kv/compaction", {"revision": revision})
                     for revision in (revisions[1], revisions[1], revisions[0], revisions[2] + 1000)]
        responses += [client.post("kv/range", {"key": key, "revision": revision})
                      for revision in revisions + [revisions[2] + 1000]]
        watch = Watch(server.api, {"key": key, "start_revision": revisions[0]}, is_etcd=server is etcd)
        created, cancelled = watch.next()["result"], watch.next()["result"]
        watch.close()
        seen.append([(status, body.get("message"), [item["value"] for item in body.get("kvs", [])])
                     for status, body in responses]
                    + [created["created"], cancelled["canceled"], int(cancelled["compact_revision"]) == revisions[1]])
    if seen[0] != seen[1]:
        sys.exit(f"compaction:\netcd:  {seen[0]}\nVikDB: {seen[1]}")
    print("etcd and VikDB agree on compaction")


def has_two_faults(request, expected, actual):
    """Of several faults in one request, each may report another. Either fault must be one that the request can have."""
    text = json.dumps(request)
    signs = {"key is not provided": '"key": ""', "requested lease not found": '"lease"', "key not found": '"ignore_',
             "value is provided": '"ignore_value"', "lease is provided": '"ignore_lease"',
             "duplicate key given in txn request": '"success"'}
    messages = {response.get("message", "").removeprefix("etcdserver: ") for response in (expected, actual)}
    return len(messages) == 2 and all(message in signs and signs[message] in text for message in messages)


if __name__ == "__main__":
    with reference_cluster() as reference, vikdb_cluster() as cluster:
        wait_until_serving(cluster)
        etcd = wait_until_serving(reference)
        compare(int(sys.argv[1]), int(sys.argv[2]), etcd, cluster.nodes)
        compare_watches_in_one_request(etcd, cluster.nodes[0])
        compare_locks_and_maintenance(etcd, cluster.nodes)
        compare_compaction(etcd, cluster.nodes[1])
