#!/usr/bin/env bash
# Checks deploy/monitoring: the rules, configuration and dashboard are valid, and the rules pass their tests. With three
# nodes under load and a real Prometheus, every dashboard query must return data and no alert may fire. Scraping must
# go on once tokens are enforced, and damage to a log must fire its alert.
#
#     Tests/Integration/Monitoring/monitoring-check.sh
#     VIK_PROGRAMS=/usr/local/bin Tests/Integration/Monitoring/monitoring-check.sh      # use vikdb and vikbench from that folder
set -euo pipefail
cd "$(dirname "$0")/../../.."

programs=$(realpath "${VIK_PROGRAMS:-.}")
readonly monitoring=$PWD/deploy/monitoring
readonly tools=$PWD/.build-monitoring
readonly writes=9000 writes_per_second=300 keys=3000 clients=16 start_seconds=30 stop_seconds=20

for program in "$programs/vikdb" "$programs/vikbench"; do
    if [ ! -x "$program" ]; then
        echo "$program is missing: run make build first" >&2
        exit 1
    fi
done
if ! command -v promtool >/dev/null || ! command -v prometheus >/dev/null; then
    echo "promtool and prometheus are required; on Debian: apt-get install prometheus" >&2
    exit 1
fi

echo "== rules"
promtool check config "$monitoring/prometheus.yaml"
promtool test rules "$monitoring/alerts-test.yaml"

echo "== labels"
python3 -B Tests/Integration/Monitoring/labels.py "$programs/vikdb"

echo "== dashboard"
# Grafana's own dashboard types.
scripts/build/python-tools.sh "$tools" 'grafana-foundation-sdk==1769699998!10.1.0'
"$tools/bin/python" - "$monitoring/grafana-dashboard.json" <<'END'
import json
import sys

from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard


def unknown(given, taken, path):
    """Yields the paths that do not survive a round trip through Grafana's types."""
    if isinstance(given, dict) and isinstance(taken, dict):
        for name, value in given.items():
            yield from unknown(value, taken[name], f"{path}.{name}") if name in taken else [f"{path}.{name}"]
    elif isinstance(given, list) and isinstance(taken, list) and len(given) == len(taken):
        for position, pair in enumerate(zip(given, taken)):
            yield from unknown(*pair, f"{path}[{position}]")
    elif given != taken:
        yield path


register_default_plugins()
with open(sys.argv[1]) as file:
    dashboard = json.load(file)
taken = json.loads(JSONEncoder().encode(Dashboard.from_json(dashboard)))
if lost := list(unknown(dashboard, taken, "dashboard")):
    sys.exit("Grafana does not recognize " + ", ".join(lost))
print(f"{len(dashboard['panels'])} panels match Grafana's schema")
END

work=$(mktemp -d)
processes=()

clean_up() {
    trap - EXIT
    trap '' INT TERM
    local process deadline=$((SECONDS + stop_seconds))
    for process in "${processes[@]}"; do kill -TERM "$process" 2>/dev/null || true; done
    for process in "${processes[@]}"; do
        while kill -0 "$process" 2>/dev/null; do
            if [ "$SECONDS" -ge "$deadline" ]; then kill -KILL "$process" 2>/dev/null || true; fi
            sleep 0.1
        done
    done
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# Waits until a URL returns 200; on failure, prints the log of the process that should serve it.
wait_for() {
    local url=$1 process=$2 log=$3 deadline=$((SECONDS + start_seconds))
    until curl -s -f -m 1 -o /dev/null "$url"; do
        if ! kill -0 "$process" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
            cat "$log" >&2
            echo "$url is not responding" >&2
            exit 1
        fi
        sleep 0.1
    done
}

read -r -a ports < <(python3 - <<'END'
import random
import socket

free = []
for port in random.sample(range(21200, 21300), 100):
    with socket.socket() as listener:
        try:
            listener.bind(("127.0.0.1", port))
        except OSError:
            continue
        free.append(port)
print(*free[:7])
END
)
readonly apis=("127.0.0.1:${ports[0]}" "127.0.0.1:${ports[1]}" "127.0.0.1:${ports[2]}")
readonly peers=("127.0.0.1:${ports[3]}" "127.0.0.1:${ports[4]}" "127.0.0.1:${ports[5]}")
readonly prometheus=127.0.0.1:${ports[6]}

echo "== three nodes under load"
# Certificates and an audit log are enabled so that their metrics are exported. Memtables are small so that there are
# tables to read and merge.
(cd "$work" && "$programs/vikdb" certs 127.0.0.1 >/dev/null)
for index in 0 1 2; do
    SWIFT_BACKTRACE=enable=no "$programs/vikdb" -node-id "node$((index + 1))" \
        -addr "${apis[index]}" -replication-port "${ports[index + 3]}" -cluster "$(IFS=, && echo "${peers[*]}")" \
        -wal-path "$work/node$index/wal" -sstable-dir "$work/node$index/sstables" -memtable-max-size 262144 \
        -peer-ca-file "$work/certs/ca.pem" -peer-cert-file "$work/certs/127.0.0.1.pem" \
        -peer-key-file "$work/certs/127.0.0.1.key" -audit-log "$work/audit$index" 2>"$work/node$index.log" &
    processes+=("$!")
done
for index in 0 1 2; do wait_for "http://${apis[index]}/readyz" "${processes[index]}" "$work/node$index.log"; done

# Tokens need a level that the cluster enables shortly after its first election.
export VIKDB_ENDPOINTS=http://${apis[0]}
deadline=$((SECONDS + start_seconds))
until (umask 077 && "$programs/vikdb" token create admin -allow admin >"$work/admin.token"); do
    [ "$SECONDS" -lt "$deadline" ] || exit 1
    sleep 0.5
done
"$programs/vikdb" token create prometheus -allow metrics >"$work/vikdb.token"

# Nodes export the archive's lag only once an archiver has reported.
"$programs/vikdb" backup -follow "$work/archive" -interval 1s -token-file "$work/admin.token" 2>"$work/backup.log" &
processes+=("$!")

# The sample configuration, with these nodes as targets, one-second intervals and the token.
targets=$(printf '"%s", ' "${apis[@]}")
sed -e "s/targets: .*/targets: [${targets%, }]/" -e 's/_interval: .*/_interval: 1s/' \
    -e 's/# authorization:/authorization:/' -e 's/#   credentials_file: .*/  credentials_file: vikdb.token/' \
    "$monitoring/prometheus.yaml" >"$work/prometheus.yaml"
cp "$monitoring/alerts.yaml" "$work"
prometheus --config.file="$work/prometheus.yaml" --storage.tsdb.path="$work/prometheus" \
    --web.listen-address="$prometheus" --log.level=warn 2>"$work/prometheus.log" &
processes+=("$!")
wait_for "http://$prometheus/-/ready" "$!" "$work/prometheus.log"

"$programs/vikbench" --target "$(printf 'http://%s,' "${apis[@]}" | sed 's/,$//')" \
    --ops "$writes" --rate "$writes_per_second" --clients "$clients" --keys "$keys" >"$work/vikbench.log" 2>&1 &
processes+=("$!")
# A signal interrupts wait, but not a foreground command.
wait "$!" || { cat "$work/vikbench.log" >&2; exit 1; }
unset 'processes[-1]'

echo "== metrics"
for api in "${apis[@]}"; do curl -s -f "http://$api/metrics" | promtool check metrics; done

echo "== scraping with a token"
"$programs/vikdb" token mode enforce -token-file "$work/admin.token"
deadline=$((SECONDS + start_seconds))
until [[ $(promtool query instant "http://$prometheus" 'sum(vikdb_token_mode{mode="enforce"})') == *"=> 3 @"* ]]; do
    if [ "$SECONDS" -ge "$deadline" ]; then
        echo "Prometheus cannot scrape every node while tokens are enforced" >&2
        exit 1
    fi
    sleep 0.5
done

echo "== dashboard and alerts"
python3 - "http://$prometheus" "$monitoring" <<'END'
import calendar
import json
import math
import pathlib
import re
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

prometheus, monitoring = sys.argv[1], pathlib.Path(sys.argv[2])
variables = {"$cluster": ".*", "$instance": ".*", "$__rate_interval": "10s"}
failures = []


def ask(path, **parameters):
    url = f"{prometheus}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
    try:
        with urllib.request.urlopen(url) as answer:
            return json.load(answer)["data"]
    except urllib.error.HTTPError as error:
        sys.exit(f"{parameters}: {json.load(error)['error']}")


def has_data(query):
    for name, value in variables.items():
        query = query.replace(name, value)
    now = time.time()
    series = ask("query_range", query=query, start=now - 60, end=now, step=1)["result"]
    return any(math.isfinite(float(value)) for line in series for _, value in line["values"])


queries = 0
for panel in json.loads((monitoring / "grafana-dashboard.json").read_text())["panels"]:
    for target in panel.get("targets", []):
        queries += 1
        if not has_data(target["expr"]):
            failures.append(f'the panel "{panel["title"]}" is empty: {target["expr"]}')

exported = ask("label/__name__/values")
rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
for rule in rules:
    for name in re.findall(r"\bvikdb_\w+", rule["query"]):
        if name not in exported:
            failures.append(f"{rule['name']} can never fire: no node exports {name}")
    for alert in rule["alerts"]:
        # An election at the start may leave an alert pending for a moment.
        seconds = time.time() - calendar.timegm(time.strptime(alert["activeAt"][:19], "%Y-%m-%dT%H:%M:%S"))
        if alert["state"] == "firing" or seconds > rule["duration"] / 4:
            failures.append(f"{rule['name']} is {alert['state']}: {alert['annotations']['summary']}")

for page, section in set(re.findall(r'(docs/[\w-]+\.md),\s+"([^"]+)"', (monitoring / "alerts.yaml").read_text())):
    if not re.search(rf"(?m)^#+ {re.escape(section)}$", pathlib.Path(page).read_text()):
        failures.append(f'alerts.yaml names the section "{section}", which {page} does not have')

print(f"{queries} queries, {len(rules)} rules, {len(failures)} failures")
if failures:
    sys.exit("\n".join(failures))
END

echo "== the alert for damage"
printf damage | dd of="$work/node0/wal/00000001.log" bs=1 seek=1000 conv=notrunc status=none
if "$programs/vikdb" verify -token-file "$work/admin.token"; then exit 1; fi
deadline=$((SECONDS + start_seconds))
readonly alert='count(ALERTS{alertname="VikDBFilesDamaged",alertstate="firing"})'
until [[ $(promtool query instant "http://$prometheus" "$alert") == *"=> 1 @"* ]]; do
    if [ "$SECONDS" -ge "$deadline" ]; then
        echo "VikDBFilesDamaged does not fire" >&2
        exit 1
    fi
    sleep 0.5
done
