"""The table of `make measure`: each feature through each interface, and the same work for its peer."""
import contextlib
import json
import os
import pathlib
import socket
from collections.abc import Callable
from dataclasses import dataclass

import load
import values
from rounds import Figures
from secure import enforce_access
from store import P99, RATE, Store, encoded

# The keys that requests over HTTP choose from.
HTTP_KEYS = 10_000
# The keys of each kind of value. With six kinds, the commands meet about 200,000.
KIND_KEYS = 33_000
ALL_KEYS = KIND_KEYS * len(values.KINDS)
# The keys of the rows that copy or change a whole store.
BULK_KEYS = 200_000
FILES = 10_000
WATCHERS, WATCHED_CHANGES = 500, 20

Work = Callable[[Store], Figures]


@dataclass(frozen=True)
class Workload:
    name: str
    ours: Work
    peer: Work | None = None
    # Whether the peer is another command of VikDB's, instead of etcd.
    is_peer_ours: bool = False


@dataclass(frozen=True)
class Group:
    """Workloads that share their clusters, and run in order."""

    name: str
    fill: Callable[[Store], None]
    workloads: list[Workload]
    # Whether the nodes encrypt their traffic.
    is_secure: bool = False


def command(text: str, items: int = 1, until: str | None = None, before: str = "") -> Work:
    """A shell command that handles this many keys. `before` prepares each run, and is not measured."""
    def work(store: Store) -> Figures:
        store.run(before)
        return store.measure(lambda: (items, store.run(text, until.encode() if until else None)[1]))

    return work


def generator(text: str, counts_client: bool = True) -> Work:
    """A shell command that sends requests for $DURATION seconds, and then prints a report like that in load.py."""
    def work(store: Store) -> Figures:
        report = {}

        def run() -> tuple[int, float]:
            output, cpu = store.run(text)
            report.update(json.loads(output.splitlines()[-1]))
            if report["failed"] or not report["requests"]:
                raise SystemExit(f"requests failed: {text}")
            # An interpreter reports its own time, which leaves out its start.
            return report["requests"], report.get("cpu", cpu) if counts_client else 0

        figures = store.measure(run)
        figures[RATE] = report["requests"] / report["us"] * 1e6
        return figures | ({P99: report["p99"] / 1000} if "p99" in report else {})

    return work


def http(method: str, path: str, body: str = "", connections: int = 32, node: str = "LEADER") -> Work:
    """In the path and the body, <NAME> stands for one of the Lua variables below, which change with each request."""
    def lua(template: str) -> str:
        return "'" + template.replace("<", "' .. ").replace(">", " .. '") + "'"

    def work(store: Store) -> Figures:
        texts = ",".join(f'"{encoded(value)}"' for value in values.mixed(1000))
        code = f"""
            local key, value, number = key(all), values[math.random(#values)], math.random(all - 100)
            local other, first, last = keys[number], keys[number], keys[number + 100]
            local lease = "{store.variables['LEASE']}"
            if other == key then other = keys[number + 1] end
            path, body = {lua(path)}, {lua(body) if body else "nil"}"""
        script = f"values = {{{texts}}}\n" + load.script((method, code), HTTP_KEYS)
        pathlib.Path(store.cluster.directory, "requests.lua").write_text(script, encoding="ascii")
        wrk = f"wrk -t1 -c{connections} -d$DURATION --timeout 30 -s requests.lua http://${node}"
        return generator(wrk, counts_client=False)(store)

    return work


def gateway(route: str, body: str, connections: int = 32, node: str = "LEADER") -> Work:
    return http("POST", f"/v3/{route}", body, connections, node)


def on_both(name: str, work: Work) -> Workload:
    return Workload(name, work, work)


def deliver_to_watchers(store: Store) -> Figures:
    """The client is this script, whose time does not count."""
    body = json.dumps({"create_request": {"key": encoded(b"watched")}})
    request = f"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()

    def receive(watchers: list[socket.socket], text: bytes) -> None:
        for watcher in watchers:
            received = b""
            while text not in received:
                piece = watcher.recv(1 << 16)
                if not piece:
                    raise SystemExit("a watch has ended")
                received += piece

    def deliver() -> tuple[int, float]:
        for value in values.mixed(WATCHED_CHANGES):
            store.write([(b"watched", value)])
            receive(watchers, encoded(value).encode())
        return WATCHERS * WATCHED_CHANGES, 0

    with contextlib.ExitStack() as stack:
        address = ("127.0.0.1", store.leader.api)
        watchers = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(WATCHERS)]
        for watcher in watchers:
            watcher.sendall(request)
        receive(watchers, b"created")
        return store.measure(deliver)


def fill_for_requests(store: Store) -> None:
    store.write([(b"key%06d" % number, value) for number, value in enumerate(values.mixed(HTTP_KEYS))])
    store.write([(b"folder/%03d" % number, values.yaml()) for number in range(100)])
    store.variables["LEASE"] = json.loads(store.leader.request("POST", "/v3/lease/grant", '{"TTL":3600}'))["ID"]


def fill_for_python(store: Store) -> None:
    store.write([(b"python/many/%d" % number, value) for number, value in enumerate(values.mixed(1000))])
    store.write([(b"python/small", values.yaml()), (b"python/large", os.urandom(1 << 20))])


def fill_for_commands(store: Store) -> None:
    """Writes all keys twice. $EMPTY, $FIRST and $SECOND are the versions before, between and after."""
    store.variables["EMPTY"] = str(store.write([(b"small", values.yaml())]))
    for name in ("FIRST", "SECOND"):
        store.variables[name] = str(store.write([
            (f"data/{kind}/{number:06}".encode(), draw())
            for kind, draw in values.KINDS.items() for number in range(KIND_KEYS)]))
    store.write([(b"data/~end", b"end")])


def fill_once(store: Store) -> None:
    """A snapshot of etcd holds every version of a key, and a backup of VikDB only the last."""
    store.write([(b"data/%06d" % number, value) for number, value in enumerate(values.mixed(BULK_KEYS))])


def fill_with_lines(store: Store) -> None:
    """Writes all keys twice, with values of one line. $FIRST and $SECOND are the versions between and after."""
    for name in ("FIRST", "SECOND"):
        pairs = [(b"data/%06d" % number, values.plain()) for number in range(BULK_KEYS)]
        store.variables[name] = str(store.write(pairs))


def fill_for_sync(store: Store) -> None:
    root = pathlib.Path(store.cluster.directory)
    lines = []
    for number, value in enumerate(values.mixed(FILES)):
        path = root / f"files/{number // 100}/{number}"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(value)
        lines.append(json.dumps({"key": encoded(f"imported/{number}".encode()), "value": encoded(value)}) + "\n")
    (root / "files.jsonl").write_text("".join(lines), encoding="ascii")


def fill_for_clients(store: Store) -> None:
    """Debian has etcd's client only as sources for GOPATH, so VikDB's is put there too."""
    fill_for_requests(store)
    store.run('mkdir src && ln -s "$CLIENTS/go" src/vikdb && GO111MODULE=off GOPATH=$PWD:/usr/share/gocode '
              'GOCACHE=$(realpath -m "$HERE/../../.build-go/cache") go build -o go-client "$HERE/go-client.go"')


def fill_for_secure_clients(store: Store) -> None:
    fill_for_clients(store)
    enforce_access(store, "key")


def client_groups(language: str, program: str) -> list[Group]:
    """The program takes the arguments of go-client.go. Its peer is etcd's client for Go, since Swift has none."""
    def row(operation: str, callers: int, suffix: str = "") -> Workload:
        name = {"mixed": "nine gets to a put", "put-if": "conditional put"}.get(operation, operation)
        ours, peer = (generator(f"{start} $URL {operation} {callers} {HTTP_KEYS} $DURATION")
                      for start in (program, "./go-client etcd"))
        return Workload(f"{name}, {callers} at once{suffix}", ours, peer)

    plain = [row(operation, callers) for operation in ("get", "put") for callers in (1, 8, 64, 512)]
    secure = [row(operation, callers, ", HTTPS and a token") for operation in ("get", "put") for callers in (1, 64)]
    return [Group(language, fill_for_clients, [*plain, row("mixed", 64), row("put-if", 64)]),
            Group(language, fill_for_secure_clients, secure, is_secure=True)]


def diff(name: str, keys: int) -> Workload:
    return Workload(name, command("vikdb diff -prefix data/ -since $FIRST", keys),
                    command("etcdctl get --prefix data/ --rev $FIRST >old && etcdctl get --prefix data/ >new && "
                            "{ diff -au old new; [ $? = 1 ]; }", keys))


def undo(name: str, prefix: str, keys: int) -> Workload:
    return Workload(name, command(f"vikdb undo -prefix {prefix} -since $(<target) -yes", keys, before=NEXT_TARGET),
                    command(f'/usr/bin/python3 "$HERE/etcd-undo.py" {prefix} $(<target)', keys, before=NEXT_TARGET))


def count(name: str) -> Workload:
    return Workload(name, http("GET", "/kv/range?prefix=key&count_only=true", connections=4),
                    gateway("kv/range", f'{{{ALL},"count_only":true}}', 4))


def scan(name: str, kind: str, flags: str = "", peer_flags: str = "") -> Workload:
    return Workload(f"scan, {name}", command(f"vikdb scan -prefix data/{kind}/ {flags}", KIND_KEYS),
                    command(f"etcdctl get --prefix data/{kind}/ {peer_flags}", KIND_KEYS))


def watch(kind: str) -> Workload:
    last = f"data/{kind}/{KIND_KEYS - 1:06}"
    return Workload(f"watch, {kind}", command(f"vikdb watch data/{kind}/ -since $FIRST", KIND_KEYS, last),
                    command(f"etcdctl watch --prefix data/{kind}/ --rev $((FIRST + 1))", KIND_KEYS, last))


def python(name: str, work: str) -> Workload:
    return Workload(name, generator(f'"$PYTHON" -B "$HERE/python-client.py" vikdb {work} $DURATION'),
                    generator(f'/usr/bin/python3 -B "$HERE/python-client.py" etcd3 {work} $DURATION'))


PUT = '{"key":"<key>","value":"<value>"}'
OTHER_PUT = '{"key":"<other>","value":"<value>"}'
EXISTS = '{"key":"<key>","target":"CREATE","result":"GREATER","create_revision":0}'
ALL = f'"key":"{encoded(b"key")}","range_end":"{encoded(b"kez")}"'
CONDITIONAL_PUT = f'{{"compare":[{EXISTS}],"success":[{{"request_put":{PUT}}}]}}'
# Each undo goes back to the state that the one before has replaced.
NEXT_TARGET = 'if [ "$(cat target)" = $FIRST ]; then echo $SECOND; else echo $FIRST; fi >next; mv next target'

GROUPS = [
    Group("HTTP", fill_for_requests, [
        Workload("range of 100 keys", http("GET", "/kv/range?encoding=base64&start=<first>&end=<last>"),
                 gateway("kv/range", '{"key":"<first>","range_end":"<last>"}')),
        Workload("folder of 100 keys", http("GET", "/raw/folder/"),
                 gateway("kv/range", f'{{"key":"{encoded(b"folder/")}","range_end":"{encoded(b"folder0")}"}}')),
        count("count of 10,000 keys"),
        on_both("/v3 first 10 of 10,000 keys", gateway("kv/range", f'{{{ALL},"limit":10}}', 4)),
        *(Workload(f"put, {number} at once", http("PUT", "/kv/<key>", '{"value":"<value>"}', number),
                   gateway("kv/put", PUT, number)) for number in (1, 32, 256)),
        *(Workload(f"get at the {node.lower()}", http("GET", "/kv/<key>", node=node),
                   gateway("kv/range", '{"key":"<key>"}', node=node)) for node in ("LEADER", "FOLLOWER")),
        Workload("conditional put",
                 http("POST", "/kv/txn", '{"if":[{"key":"<key>","target":"exists","op":"==","value":true}],'
                      '"then":[{"op":"put","key":"<key>","value":"<value>"}]}'),
                 gateway("kv/txn", CONDITIONAL_PUT)),
        Workload("batch of two keys",
                 http("POST", "/kv/batch", '{"keys":["<key>","<other>"],"values":["<value>","<value>"]}'),
                 gateway("kv/txn", f'{{"success":[{{"request_put":{PUT}}},{{"request_put":{OTHER_PUT}}}]}}')),
        Workload("increment", http("POST", "/raw/counter?increment=1")),
        on_both("/v3 put", gateway("kv/put", PUT)),
        on_both("/v3 get", gateway("kv/range", '{"key":"<key>"}')),
        on_both("/v3 conditional put", gateway("kv/txn", CONDITIONAL_PUT)),
        on_both("/v3 lease renewal", gateway("lease/keepalive", '{"ID":"<lease>"}')),
        on_both(f"/v3 event for one of {WATCHERS} watchers", deliver_to_watchers),
        count("count of 10,000 keys after the writes above"),
    ]),
    Group("command", fill_for_commands, [
        Workload("get", command("vikdb get small"), command("etcdctl get small")),
        Workload("put", command("vikdb put small hello"), command("etcdctl put small hello")),
        Workload("lock", command("vikdb lock job -- true"), command("etcdctl lock job -- true")),
        *(scan(kind, kind) for kind in values.KINDS),
        scan("as hex", "binary", "-output hex", "--hex"),
        scan("as JSON", "plain", "-output json", "-w json"),
        *(watch(kind) for kind in ("plain", "yaml", "binary")),
        Workload("history", command("vikdb history -prefix data/ -output json", ALL_KEYS),
                 command("etcdctl watch --prefix data/ --rev $EMPTY -w json", ALL_KEYS, encoded(b"data/~end"))),
        diff("diff", ALL_KEYS),
        Workload("verify", command("vikdb verify", ALL_KEYS), command("etcdctl endpoint hashkv --cluster", ALL_KEYS)),
        Workload("export", command("vikdb backup - | vikdb export -", ALL_KEYS),
                 command("etcdctl get --prefix data/ -w json", ALL_KEYS)),
        undo("undo", "data/yaml/", KIND_KEYS),
    ]),
    Group("command", fill_once, [
        Workload("backup", command("vikdb backup saved", BULK_KEYS), command("etcdctl snapshot save saved", BULK_KEYS)),
        Workload("restore",
                 command("vikdb restore saved -data-dir new.d", BULK_KEYS, before="rm -rf new.d; vikdb backup saved"),
                 # etcd 3.4 has no etcdutl.
                 command('"$(type -P etcdutl || echo etcdctl)" snapshot restore saved --data-dir new.d', BULK_KEYS,
                         before="rm -rf new.d; etcdctl snapshot save saved")),
    ]),
    Group("command", fill_with_lines, [
        diff("diff, values of one line", BULK_KEYS),
        undo("undo, values of one line", "data/", BULK_KEYS),
    ]),
    Group("sync", fill_for_sync, [
        Workload("first, beside import", command("vikdb sync files $$/ -partial", FILES),
                 command("vikdb import files.jsonl", FILES, before="vikdb delete -prefix imported/"),
                 is_peer_ours=True),
        Workload("one changed file", command("vikdb sync files kept/", FILES,
                                             before="vikdb sync files kept/ -partial && echo $$ >files/0/0")),
    ]),
    Group("Python", fill_for_python, [
        python("scan of 1,000 keys", "scan"),
        python("put", "put"),
        python("get", "get"),
        python("conditional put", "put-if"),
        python("put of 1 MiB", "put-large"),
        python("get of 1 MiB", "get-large"),
        python("batch of 1,000 keys", "put-many"),
        python("lock", "lock"),
        python("get, 64 at once", "crowd-get"),
        python("put, 64 at once", "crowd-put"),
    ]),
    *client_groups("Go", "./go-client vikdb"),
    *client_groups("Swift", "VikScenarioDriver load"),
]
