"""Values as people store them. They are drawn afresh in each run, so that no code can be tuned to them."""
import base64
import json
import random
from collections.abc import Callable

WORDS = ["région", "serveur", "größe", "señal", "timeout", "primary", "replica", "checkout", "østfold", "queue"]


def word() -> str:
    return f"{random.choice(WORDS)}{random.randrange(1000)}"


def plain() -> bytes:
    return random.randbytes(128).hex().encode()


def yaml() -> bytes:
    services = (f"{word()}:\n  host: {word()}.example\n  port: {random.randrange(65536)}\n" for _ in range(5))
    return "".join(services).encode()


def indented_json() -> bytes:
    return json.dumps({word(): {"on": True, "share": random.random()} for _ in range(3)}, indent=2).encode()


def accented() -> bytes:
    return " ".join(word() for _ in range(22)).encode()


def pem() -> bytes:
    return b"-----BEGIN PUBLIC KEY-----\n" + base64.encodebytes(random.randbytes(150)) + b"-----END PUBLIC KEY-----\n"


def binary() -> bytes:
    return random.randbytes(256)


# Each has about 256 bytes.
KINDS: dict[str, Callable[[], bytes]] = {
    "plain": plain, "yaml": yaml, "json": indented_json, "accented": accented, "pem": pem, "binary": binary}


def mixed(count: int) -> list[bytes]:
    return [draw() for draw in random.choices(list(KINDS.values()), k=count)]
