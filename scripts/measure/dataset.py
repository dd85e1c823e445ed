"""Loads many keys in random order and reads them back, on VikDB or etcd, for the scripts in this directory."""
import base64
import http.client
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

import load
from cluster import Node

BATCH, CONNECTIONS = 1000, 4
# Key n is n * STEP modulo PRIME, which scatters neighbours. Lua multiplies by FACTOR twice, to stay exact in doubles.
FACTOR, PRIME = 19_683, 1_000_000_007
STEP = FACTOR * FACTOR
# Eighteen bytes are 24 digits of Base64 without padding, so a batch of keys can be encoded at once.
KEY_FORMAT, ENCODED_KEY_BYTES = "key%015d", 24
LUA_BASE64 = """
local digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
local function base64(text) return (text:gsub("...", function(group)
    local a, b, c = group:byte(1, 3)
    local number, result = a * 65536 + b * 256 + c, ""
    for shift = 18, 0, -6 do
        local digit = bit.band(bit.rshift(number, shift), 63) + 1
        result = result .. digits:sub(digit, digit)
    end
    return result
end)) end
"""


def encoded_keys(numbers: range) -> bytes:
    return base64.b64encode("".join([KEY_FORMAT % (number * STEP % PRIME) for number in numbers]).encode())


def batch(text: bytes, values: list[bytes], is_etcd: bool) -> bytes:
    keys = [text[start:start + ENCODED_KEY_BYTES] for start in range(0, len(text), ENCODED_KEY_BYTES)]
    first = random.randrange(len(values) - len(keys))
    chosen = values[first:first + len(keys)]
    if is_etcd:
        puts = [b'{"requestPut":{"key":"%s","value":"%s"}}' % pair for pair in zip(keys, chosen, strict=True)]
        return b'{"success":[%s]}' % b",".join(puts)
    return b'{"keys":["%s"],"values":["%s"]}' % (b'","'.join(keys), b'","'.join(chosen))


def fill(node: Node, keys: int, is_etcd: bool = False, value_bytes: int = 256) -> float:
    """Writes `keys` keys whose values are hexadecimal digits, which compress to about half. Returns keys per second."""
    values = [base64.b64encode(os.urandom(value_bytes // 2).hex().encode()) for _ in range(100_000)]
    # Prepared beforehand, because this script shares its cores with the nodes.
    batches = iter([encoded_keys(range(start, min(start + BATCH, keys))) for start in range(0, keys, BATCH)])

    def send() -> None:
        connection = http.client.HTTPConnection("127.0.0.1", node.api, timeout=60)
        for encoded in batches:
            body = batch(encoded, values, is_etcd)
            while True:
                connection.request(
                    "POST", "/v3/kv/txn" if is_etcd else "/kv/batch", body, {"Content-Type": "application/json"})
                response = connection.getresponse()
                text = response.read()
                if response.status == 200:
                    break
                if response.status != 429:
                    raise SystemExit(f"loading failed: {response.status} {text.decode()}")
                time.sleep(0.02)

    began = time.monotonic()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        for sender in [pool.submit(send) for _ in range(CONNECTIONS)]:
            sender.result()
    return keys / (time.monotonic() - began)


def gets(keys: int, is_etcd: bool = False) -> str:
    """A wrk script for linearizable gets of random keys among the first `keys`."""
    key = f'string.format("{KEY_FORMAT}", math.random(0, {keys - 1}) * {FACTOR} % {PRIME} * {FACTOR} % {PRIME})'
    if is_etcd:
        request = ("POST", f"""path = "/v3/kv/range" body = '{{"key":"' .. base64({key}) .. '"}}'""")
        return LUA_BASE64 + load.script(request, keys=1)
    return load.script(("GET", f'path = "/raw/" .. {key}'), keys=1)
