"""Requests and assertions that the checks share."""
import base64
import json
import time

# Heavy writing can delay a leader's heartbeats, and an election fails the writes that are under way.
OVERLOAD_OR_ELECTION = ("429", "503")


def path(key):
    return "/kv/" + base64.urlsafe_b64encode(key).decode()


def put(node, key, value):
    body = json.dumps({"value": base64.b64encode(value).decode()})
    patiently(lambda: node.request("PUT", path(key) + "?forward=true", body))


def get(node, key):
    """The value; None if there is no such key."""
    try:
        return base64.b64decode(json.loads(node.request("GET", path(key)))["value"])
    except ValueError as error:
        if "key_not_found" in str(error):
            return None
        raise


def patiently(write, statuses=("429",)):
    """Repeats a write while it is refused as overloaded, as by a restarted leader that is still applying its log.

    A write that may safely be applied twice can name further `statuses`.
    """
    deadline = time.monotonic() + 60
    while True:
        try:
            return write()
        except ValueError as error:
            if not str(error).startswith(statuses) or time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def expect(found, expected):
    if found != expected:
        raise AssertionError(f"{found!r}, expected {expected!r}")


def eventually(find, expected):
    deadline = time.monotonic() + 30
    while (found := find()) != expected and time.monotonic() < deadline:
        time.sleep(0.05)
    expect(found, expected)


def wait_until_serving(node):
    """A restarted node reports its status long before it has replayed its log and can serve a read."""
    def failure():
        try:
            node.request("GET", "/kv/range?limit=1")
        except (OSError, ValueError) as error:
            return error
        return None

    eventually(failure, None)
