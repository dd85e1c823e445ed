#!/usr/bin/env bash
# Checks that docs/openapi.yaml is valid, that a Python client generated from it works, and that ./vikdb conforms to it:
# schemathesis sends a node valid and invalid requests for two minutes.
#
#     Tests/Integration/API/api-check.sh
#     VIK_SEED=7 Tests/Integration/API/api-check.sh                                  # different requests
#     Tests/Integration/API/api-check.sh --include-path /kv/txn --max-time 20        # schemathesis options
#     VIKDB=/usr/local/bin/vikdb Tests/Integration/API/api-check.sh                  # another program
set -euo pipefail
cd "$(dirname "$0")/../../.."

readonly document=$PWD/docs/openapi.yaml
readonly program=${VIKDB:-./vikdb}
readonly seed=${VIK_SEED:-1}
readonly max_seconds=120 start_seconds=30 stop_seconds=20
readonly tools=$PWD/.build-api

if [ ! -x "$program" ]; then
    echo "$program is missing: run make build first" >&2
    exit 1
fi

scripts/build/python-tools.sh "$tools" schemathesis==4.32.5 openapi-spec-validator==0.9.0 openapi-python-client==0.29.1

work=$(mktemp -d)
node=

clean_up() {
    trap - EXIT
    trap '' INT TERM
    if [ -n "$node" ]; then
        local deadline=$((SECONDS + stop_seconds))
        kill -TERM "$node" 2>/dev/null || true
        while kill -0 "$node" 2>/dev/null; do
            if [ "$SECONDS" -ge "$deadline" ]; then kill -KILL "$node" 2>/dev/null || true; fi
            sleep 0.1
        done
    fi
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# Prints the output of the failed step and exits.
fail() {
    cat "$work/$1" >&2
    echo "$2" >&2
    exit 1
}

"$tools/bin/openapi-spec-validator" "$document" >"$work/validator.log" 2>&1 \
    || fail validator.log "docs/openapi.yaml is not valid OpenAPI"

# The generator looks for ruff in PATH. It reports an operation or a schema that it leaves out only as a warning.
# The generator has no type for JSON lines, in which /kv/multi responds.
echo 'content_type_overrides: {application/x-ndjson: text/plain}' >"$work/generator.yaml"
PATH=$tools/bin:$PATH openapi-python-client generate --path "$document" --meta none --fail-on-warning \
    --config "$work/generator.yaml" --output-path "$work/vikdb_client" >"$work/generator.log" 2>&1 \
    || fail generator.log "openapi-python-client cannot generate a complete client from docs/openapi.yaml"

port=$("$tools/bin/python" - <<'END'
import random
import socket

for port in random.sample(range(19000, 20000), 1000):
    with socket.socket() as listener:
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            continue
        print(port)
        break
END
)
readonly url=http://127.0.0.1:$port

# Without this SWIFT_BACKTRACE setting, a crashing node takes seconds to exit.
SWIFT_BACKTRACE=enable=no "$program" -addr "127.0.0.1:$port" -wal-path "$work/wal" -sstable-dir "$work/sstables" \
    >"$work/node.log" 2>&1 &
node=$!
deadline=$((SECONDS + start_seconds))
until curl -s -f -m 1 -o "$work/readyz" "$url/readyz"; do
    if ! kill -0 "$node" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
        fail node.log "The node did not start"
    fi
    sleep 0.1
done

PYTHONPATH=$work "$tools/bin/python" Tests/Integration/API/client-check.py "$document" "$url" >"$work/client.log" 2>&1 \
    || fail client.log "The client generated from docs/openapi.yaml does not work"
cat "$work/client.log"

cat >"$work/hooks.py" <<'END'
import schemathesis


@schemathesis.hook
def before_call(context, case, kwargs):
    """No entry has the index that schemathesis generates, so the node would wait for it and return 503."""
    body = case.body if isinstance(case.body, dict) else {}
    for fields, name in [(case.query, "min_index"), (case.query, "at"), (case.query, "since"), (body, "at")]:
        index = str(fields.get(name))
        if index.isascii() and index.isdigit() and 1 < int(index) <= 2**62:
            fields[name] = 1
    # Nothing changes during a watch either, so a stream would never end and a long poll would run until its timeout.
    wait = str(case.query.get("wait", 300 if case.path == "/kv/watch" else None))
    if wait.isascii() and wait.isdigit() and 1 < int(wait) <= 300:
        case.query["wait"] = 1
    # A schema for one parameter cannot say that it needs another.
    if case.query.get("until") == "exists":
        case.query.setdefault("wait", 1)
    # Without this parameter, POST is a method that the path does not allow.
    if case.path == "/raw/{key}" and case.method.upper() == "POST" and case.query.get("increment") in (None, [], {}):
        case.query["increment"] = "missing"
    # schemathesis lets a node ignore an unknown header if the others are valid, but then checks this one's digits as a
    # string against a schema for integers.
    if "x-schemathesis-unknown-property" in case.headers:
        case.headers.pop("Idempotency-Since", None)
    replace_nulls(case.body)


# A null field counts as left out, which the schemas do not say. A null element of an array is invalid.
def replace_nulls(value):
    if isinstance(value, dict):
        value.update({name: [None] for name, item in value.items() if item is None})
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            replace_nulls(item)
END

cat >"$work/schemathesis.toml" <<END
hooks = "$work/hooks.py"

[cache]
enabled = false

# Without a token, schemathesis cannot enforce tokens, which would lock it out. The generated client checks that mode.
[generation]
database = "none"
with-security-parameters = false

# Otherwise keys are redacted from the commands that reproduce a request.
[output.sanitization]
enabled = false

[checks.negative_data_rejection]
expected-statuses = ["4xx"]

# Conditions may fail (304, 412), and Base64 of the maximum length can decode to slightly over 4,096 bytes (413). A
# standalone node has no members to change (409) and no state for a "pin" that schemathesis generates (410). An
# idempotency key may belong to another request (422).
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "304", "404", "409", "410", "412", "413", "422"]

# Rules that a schema cannot express: equal numbers of keys and values; either a prefix or another bound.
[[operations]]
include-path = ["/kv/batch", "/kv/range", "/kv/txn", "/kv/watch", "/raw/{key}", "/history", "/history/diff"]
checks.positive_data_acceptance.enabled = false

# Likewise: a time must exist in the calendar, and "at" excludes "wait".
[[operations]]
include-operation-id = ["getKey", "headKey"]
checks.positive_data_acceptance.expected-statuses = ["2xx", "304", "400", "404", "410", "412", "413"]

# Likewise: the parameters about a backup belong together, and "lost" excludes them.
[[operations]]
include-operation-id = "reportArchive"
checks.positive_data_acceptance.expected-statuses = ["200", "400", "409"]

# Likewise: ports are below 65536, and names are limited to 128 bytes, not characters.
[[operations]]
include-path = ["/cluster/members", "/cluster/members/{id}", "/cluster/members/{id}/promote", "/cluster/leader"]
checks.positive_data_acceptance.enabled = false

# Likewise: a prefix is percent-encoded and does not end in "*".
[[operations]]
include-path = ["/auth/tokens", "/auth/tokens/{id}"]
checks.positive_data_acceptance.enabled = false

[[operations]]
include-path = "/auth/mode"
checks.positive_data_acceptance.expected-statuses = ["200", "401"]
END

status=0
(
    # schemathesis writes its files to the current directory.
    cd "$work"
    "$tools/bin/schemathesis" --no-color --config-file schemathesis.toml run "$document" --url "$url" --seed "$seed" \
        --max-time "$max_seconds" --continue-on-failure "$@"
) >"$work/schemathesis.log" 2>&1 || status=$?

kill -0 "$node" 2>/dev/null || fail node.log "The node crashed (VIK_SEED=$seed)"
[ "$status" = 0 ] || fail schemathesis.log "docs/openapi.yaml and the node disagree (VIK_SEED=$seed)"
# 401 is documented almost everywhere, so a run that had locked itself out could pass.
curl -sS -f -m 10 "$url/auth/self" >"$work/self.log" 2>&1 || fail self.log "schemathesis locked itself out"
requests=$(sed -n 's/^ *\([0-9]*\) generated.*/\1/p' "$work/schemathesis.log")
echo "docs/openapi.yaml and the node agree on $requests requests (VIK_SEED=$seed)"
