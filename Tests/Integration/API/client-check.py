"""Runs a client that openapi-python-client generated against an empty node, and leaves the node empty.

    client-check.py DOCUMENT URL

Tests/Integration/API/api-check.sh generates the client as the package `vikdb_client`, and starts the node.
"""

# The package exists only while that script runs.
# mypy: disable-error-code="import-not-found"

import base64
import importlib
import io
import pkgutil
import re
import sys
from pathlib import Path
from typing import Any

import vikdb_client
from vikdb_client import AuthenticatedClient, Client, models
from vikdb_client.api.cluster import get_cluster_status
from vikdb_client.api.keys import (
    delete_key,
    delete_range,
    delete_raw,
    get_key,
    get_range,
    get_raw,
    head_key,
    head_raw,
    post_range,
    put_batch,
    put_key,
    put_raw,
    run_transaction,
    watch,
)
from vikdb_client.api.leases import end_lease, get_lease, get_leases, grant_lease, renew_leases
from vikdb_client.api.node import get_health
from vikdb_client.api.tokens import (
    cancel_rotation,
    create_token,
    delete_token,
    finish_rotation,
    get_own_token,
    get_tokens,
    set_token_mode,
    start_rotation,
    update_token,
)
from vikdb_client.types import UNSET, File


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def expect(actual: object, expected: object) -> None:
    if actual != expected:
        raise AssertionError(f"expected {expected!r}, got {actual!r}")


class Node:
    def __init__(self, url: str, token: str | None = None) -> None:
        self.url = url
        # Proxy settings in the environment must not divert requests to a local node.
        settings = {"timeout": 30, "raise_on_unexpected_status": True, "httpx_args": {"trust_env": False}}
        self.client = AuthenticatedClient(url, token, **settings) if token else Client(url, **settings)

    def send(self, operation: Any, *path: object, status: int = 200, **arguments: object) -> Any:
        """Returns the whole response, which must have the given status."""
        response = operation.sync_detailed(*path, client=self.client, **arguments)
        if response.status_code != status:
            raise AssertionError(f"expected {status}, got {response.status_code}: {response.content!r}")
        return response

    def call(self, operation: Any, *path: object, status: int = 200, **arguments: object) -> Any:
        """Returns the body, as the client parsed it."""
        return self.send(operation, *path, status=status, **arguments).parsed


def check_modules(document: Path) -> int:
    """Imports every module, and returns the number of operations."""
    names = [module.name for module in pkgutil.walk_packages(vikdb_client.__path__, "vikdb_client.")]
    modules = [importlib.import_module(name) for name in names]
    generated = {module.__name__.split(".")[-1] for module in modules if hasattr(module, "sync_detailed")}
    operations = re.findall(r"^ +operationId: (\w+)$", document.read_text(), re.MULTILINE)
    expect(generated, {re.sub("([A-Z])", r"_\1", operation).lower() for operation in operations})
    return len(generated)


def check_node(node: Node) -> None:
    expect(node.call(get_health).status, models.HealthStatus.HEALTHY)
    expect(node.call(get_cluster_status).mode, "single-node")


def check_keys(node: Node) -> None:
    # Its Base64 has "+", "/" and padding, which the client must escape in a path.
    key = encoded("k>>>???")
    body = models.PutKeyBody(value=encoded("one"), ttl=600)
    create = {"body": body, "if_none_match": models.PutKeyIfNoneMatch.ANY}
    stored = node.call(put_key, key, idempotency_key="first", **create)
    expect(stored.replayed, UNSET)
    replay = node.call(put_key, key, idempotency_key="first", **create)
    expect((replay.replayed, replay.version), (True, stored.version))
    refused = node.call(put_key, key, status=412, **create)
    expect((refused.code, refused.version), (models.FailureCode.PRECONDITION_FAILED, stored.version))

    read = node.call(get_key, key)
    expect((read.value, read.version, 0 < read.expires_in <= 600), (encoded("one"), stored.version, True))
    tag = f'"{stored.version}"'
    expect(node.send(head_key, key).headers["ETag"], tag)
    node.call(get_key, key, if_none_match=tag, status=304)

    node.call(delete_key, key, if_match=tag)
    expect(node.call(get_key, key, status=404).code, models.FailureCode.KEY_NOT_FOUND)
    node.call(head_key, key, status=404)


def check_plain_bytes(node: Node) -> None:
    key, value = "photos/a b+c.jpg", bytes(range(256))
    stored = node.call(put_raw, key, body=File(io.BytesIO(value)))
    expect(node.call(get_raw, key).payload.read(), value)
    expect(base64.b64decode(node.call(get_key, encoded(key)).value), value)
    expect(node.send(head_raw, key).headers["ETag"], f'"{stored.version}"')
    node.call(delete_raw, key, if_match="*")
    node.call(head_raw, key, status=404)


def check_ranges(node: Node) -> None:
    keys = [encoded(f"a b/{number}") for number in range(3)]
    values = [encoded(str(number)) for number in range(3)]
    prefix = encoded("a b/")
    batch = node.call(put_batch, body=models.PutBatchBody(keys=keys, values=values))
    expect(batch.count, 3)

    page = node.call(get_range, prefix=prefix, encoding=models.GetRangeEncoding.BASE64, limit=2)
    expect([(item.key, item.value) for item in page.items], [(keys[0], values[0]), (keys[1], values[1])])
    expect((page.more, page.next_), (True, keys[2]))
    page = node.call(post_range, body=models.PostRangeBody(start_key=page.next_))
    expect(([item.key for item in page.items], page.more), (keys[2:], UNSET))
    expect(node.call(get_range, prefix="a", count_only=True).count, 3)

    deleted = node.call(delete_range, prefix=prefix, encoding=models.DeleteRangeEncoding.BASE64)
    expect(deleted.deleted, 3)
    poll = node.call(watch, prefix=[prefix], encoding=models.WatchEncoding.BASE64, since=batch.version, wait=1)
    expect([(change.op, change.key) for change in poll.events[0].changes], [("delete", key) for key in keys])


def check_transactions(node: Node) -> None:
    todo, doing, job = encoded("todo"), encoded("doing"), encoded("job")
    version = node.call(put_key, todo, body=models.PutKeyBody(value=job)).version
    move = models.Transaction(
        if_=[
            models.Condition(todo, models.ConditionTarget.EXISTS, True),
            models.Condition(todo, models.ConditionTarget.VALUE, job),
            models.Condition(todo, models.ConditionTarget.VERSION, version + 1, models.ConditionOp.LESS),
        ],
        then=[models.Delete("delete", todo, previous=True), models.Put("put", doing, job)],
        else_=[models.Get("get", doing), models.Get("get", todo), models.DeleteRange("delete_range", prefix=doing)],
    )
    moved = node.call(run_transaction, body=move)
    expect((moved.succeeded, [result.op for result in moved.results]), (True, ["delete", "put"]))
    expect((moved.results[0].previous.value, moved.results[0].previous.version), (job, version))

    again = node.call(run_transaction, body=move)
    present, missing, cleared = again.results
    expect((again.succeeded, present.value, present.version), (False, job, moved.version))
    expect((missing.value, cleared.deleted), (None, 1))

    read = node.call(run_transaction, body=models.Transaction(then=[models.Get("get", doing)]))
    expect((read.version, read.index >= again.version, read.results[0].value), (UNSET, True, None))


def check_leases(node: Node) -> None:
    key = encoded("held")
    lease = node.call(grant_lease, body=models.GrantLeaseBody(ttl=600)).id
    node.call(put_key, key, body=models.PutKeyBody(value="", lease=lease))
    expect(node.call(get_key, key).lease, lease)
    held = node.call(get_lease, lease)
    expect((held.id, held.ttl, held.keys), (lease, 600, [key]))
    expect([listed.id for listed in node.call(get_leases).leases], [lease])

    renewal = models.RenewLeasesBody(ids=[lease])
    expect(node.call(renew_leases, body=renewal).renewed, [lease])
    expect(node.call(end_lease, lease).deleted, 1)
    expect(node.call(renew_leases, body=renewal).gone, [lease])
    expect(node.call(get_lease, lease, status=404).code, models.FailureCode.LEASE_NOT_FOUND)


def check_tokens(node: Node) -> None:
    def create(name: str, *rights: str) -> Node:
        return Node(node.url, node.call(create_token, body=models.CreateTokenBody(name, list(rights))).token)

    expect(node.call(get_own_token).name, None)
    admin, app = create("admin", "admin"), create("app", "read:a%20b/")
    enforce = models.SetTokenModeBody(models.TokenMode.ENFORCE)
    node.call(set_token_mode, body=enforce, status=401)
    admin.call(set_token_mode, body=enforce)
    own = app.call(get_own_token)
    expect((own.mode, own.name, own.allow), (models.TokenMode.ENFORCE, "app", ["read:a%20b/"]))

    expect(node.call(get_raw, "a b/1", status=401).code, models.FailureCode.UNAUTHORIZED)
    node.call(head_raw, "a b/1", status=401)
    app.call(get_raw, "a b/1", status=404)
    expect(app.call(delete_raw, "a b/1", status=403).code, models.FailureCode.FORBIDDEN)
    admin.call(update_token, "app", body=models.UpdateTokenBody(["write:a%20b/"]))
    app.call(delete_raw, "a b/1")

    cancelled = Node(node.url, admin.call(start_rotation, "app").token)
    admin.call(cancel_rotation, "app")
    cancelled.call(get_own_token, status=401)
    rotated = Node(node.url, admin.call(start_rotation, "app").token)
    expect([(token.name, token.rotating) for token in admin.call(get_tokens).tokens], [("admin", False), ("app", True)])
    admin.call(finish_rotation, "app")
    app.call(get_own_token, status=401)
    rotated.call(get_own_token)

    admin.call(set_token_mode, body=models.SetTokenModeBody(models.TokenMode.OFF))
    for name in ("app", "admin"):
        node.call(delete_token, name)
    expect(node.call(delete_token, "app", status=404).code, models.FailureCode.TOKEN_NOT_FOUND)


def main() -> None:
    document, url = sys.argv[1:]
    operations = check_modules(Path(document))
    node = Node(url)
    checks = (check_node, check_keys, check_plain_bytes, check_ranges, check_transactions, check_leases, check_tokens)
    for check in checks:
        check(node)
        expect(node.call(get_range).items, [])
    print(f"The generated Python client has all {operations} operations, and works with the node")


if __name__ == "__main__":
    main()
