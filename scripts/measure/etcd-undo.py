"""What a user of etcd would write in place of `vikdb undo`: it puts a prefix back as it was at a revision.

    etcd-undo.py PREFIX REVISION
"""
import base64
import json
import subprocess
import sys
from typing import Any

BATCH = 1000
# etcdctl reads strings as Go quotes them.
ESCAPES = {byte: f"\\x{byte:02x}" for byte in range(256) if not 32 <= byte < 127 or chr(byte) in '"\\'}


def read(prefix: str, *flags: str) -> dict[str, Any]:
    output = subprocess.check_output(["etcdctl", "get", "--prefix", prefix, "-w", "json", *flags])
    return {pair["key"]: pair for pair in json.loads(output)["kvs"]}


def quoted(text: str) -> str:
    return '"' + base64.b64decode(text).decode("latin-1").translate(ESCAPES) + '"'


def main(prefix: str, revision: str) -> None:
    earlier, current = read(prefix, "--rev", revision), read(prefix)
    changed = [key for key, pair in earlier.items() if pair["value"] != current[key]["value"]]
    for start in range(0, len(changed), BATCH):
        keys = changed[start:start + BATCH]
        conditions = "".join(f'mod({quoted(key)}) = "{current[key]["mod_revision"]}"\n' for key in keys)
        puts = "".join(f"put -- {quoted(key)} {quoted(earlier[key]['value'])}\n" for key in keys)
        output = subprocess.check_output(["etcdctl", "txn"], input=f"{conditions}\n{puts}\n\n", text=True)
        if not output.startswith("SUCCESS"):
            sys.exit("a key has changed")


if __name__ == "__main__":
    main(*sys.argv[1:])
