"""Generates load with wrk and measures its CPU cost, for the scripts in this directory."""
import base64
import json
import os
import resource
import subprocess

KEYS, HOT_KEYS, VALUE = 10_000, 100, base64.b64encode(b"v" * 256).decode()
TICKS = os.sysconf("SC_CLK_TCK")

# A request: its method, and Lua code that sets its path and body. In it, `key(n)` is one of the first n keys.
VIKDB_PUT = ("PUT", 'path = "/kv/" .. key(all) body = \'{"value":"\' .. value .. \'"}\'')
ETCD_PUT = ("POST", """path = "/v3/kv/put" body = '{"key":"' .. key(all) .. '","value":"' .. value .. '"}'""")

PICK = {
    "at random": "return keys[math.random(count)]",
    "in order": "turn = turn % count + 1 return keys[turn]",
}
# wrk's own output has unit suffixes and only three digits, so print the raw numbers.
REPORT = """
function done(summary, latency)
    local errors = summary.errors
    io.write(string.format('\\n{"requests":%d,"us":%d,"failed":%d,"p50":%d,"p99":%d}\\n', summary.requests,
        summary.duration, errors.connect + errors.read + errors.write + errors.status, latency:percentile(50),
        latency:percentile(99)))
end
"""


def script(request, keys=KEYS, pick="at random", token=None):
    method, code = request
    authorization = f', Authorization = "Bearer {token}"' if token else ""
    names = ",".join(f'"{base64.urlsafe_b64encode(b"key%06d" % n).decode()}"' for n in range(keys))
    return f"""
keys, all, hot, turn, value = {{{names}}}, {keys}, {HOT_KEYS}, 0, "{VALUE}"
function key(count) {PICK[pick]} end
function init() math.randomseed(os.time()) end
function request()
    local path, body
    {code}
    return wrk.format("{method}", path, {{["Content-Type"] = "application/json"{authorization}}}, body)
end
{REPORT}"""


def cpu_seconds(nodes):
    total = 0
    for node in nodes:
        with open(f"/proc/{node.process.pid}/stat", encoding="ascii") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
            total += int(fields[11]) + int(fields[12])
    return total / TICKS


def client_cpu_seconds():
    """The CPU time of exited children. No other child exits while the client runs, so the increase is its own."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def run(cluster, node, lua, connections, seconds):
    """Returns requests per second, latency, and CPU time per request for all nodes together and for wrk."""
    path = f"{cluster.directory}/requests.lua"
    with open(path, "w", encoding="ascii") as file:
        file.write(lua)
    command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "-s", path, f"http://127.0.0.1:{node.api}"]
    return run_client(cluster, node, command)


def run_client(cluster, node, command):
    """The same figures for any client whose last line is like that of REPORT."""
    nodes_before, client_before = cpu_seconds(cluster.nodes), client_cpu_seconds()
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    nodes_cpu, client_cpu = cpu_seconds(cluster.nodes) - nodes_before, client_cpu_seconds() - client_before
    report = json.loads(output.splitlines()[-1])
    if report["failed"] or not report["requests"]:
        raise SystemExit(f"requests to {node.label} failed:\n{output}")
    return {
        "a second": report["requests"] / report["us"] * 1e6, "p50, us": report["p50"], "p99, us": report["p99"],
        "CPU us, all nodes": nodes_cpu / report["requests"] * 1e6,
        "CPU us, client": client_cpu / report["requests"] * 1e6}
