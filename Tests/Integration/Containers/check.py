"""One part of Tests/Integration/Containers/container-check.sh. Arguments: the folder with the image, and the part."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from pathlib import Path

import kubernetes_steps
import recovery_steps
from name_server import NameServer
from runtime import Container, Image, create_network, sh, wait_for

DATA = "/var/lib/vikdb"


def health_check_follows_the_nodes_settings():
    image = Image()
    assert (image.root / "usr/local/share/doc/vikdb/proto-spec.md").exists()
    mounts = {DATA: image.create_volume("data", DATA)}
    prepare = "vikdb certs db.example; umask 077; vikdb secret >secret; echo 'addr = [::1]:9002' >settings"
    assert Container("prepare", ["sh", "-ec", prepare], {}, mounts, directory=DATA).process.wait() == 0
    tls = "-tls-cert-file certs/db.example.pem -tls-key-file certs/db.example.key"
    cases = [
        ("", {}),
        ("-addr node:9000", {}),
        (tls, {"VIKDB_FLAG_ADDR": ":9001"}),
        ("-config settings", {}),
        (tls + " -tls-client-ca-file certs/ca.pem", {}),
        ("-addr :9003", {"VIKDB_ENDPOINTS": "localhost:9003"}),
    ]
    for flags, environment in cases:
        node = Container("node", image.entrypoint + flags.split(), environment, mounts, directory=DATA)
        wait_for(f"health with {flags} {environment}", node.is_healthy, seconds=30)
        node.stop()
    sh("rm -r data/wal data/sstables")
    flags = tls + " -node-id alone -join 127.0.0.1:1 -cluster-secret-file secret"
    node = Container("node", image.entrypoint + flags.split(), {}, mounts, directory=DATA)
    wait_for("the reason", lambda: "failed member" in node.run(*image.health_check).stderr, seconds=30)
    assert not node.is_healthy()


def compose_services(**variables):
    command = ["docker-compose", "config", "--format", "json"]
    config = subprocess.check_output(command, cwd=kubernetes_steps.CHECKOUT, env=os.environ | variables)
    return json.loads(config)["services"]


def compose_starts_and_recovers_a_cluster():
    checkout = kubernetes_steps.CHECKOUT
    services = compose_services()
    build = {"context": str(checkout), "dockerfile": "deploy/Containerfile", "target": "compiled"}
    assert services["secret"]["build"] == build
    image = Image()
    names = NameServer(cache_seconds=0)

    def start(name, *arguments):
        service = services[name]
        mounts = {each["target"]: image.create_volume(each["source"], each["target"]) for each in service["volumes"]}
        command = [word.replace("$$", "$") for word in service.get("entrypoint") or image.entrypoint]
        environment = service.get("environment", {})
        directory = service.get("working_dir", "/")
        container = Container(name, [*command, *arguments], environment, mounts, directory=directory)
        names.addresses[name] = container.address
        return container

    assert start("secret").process.wait() == 0
    nodes = [start(name) for name in services if name != "secret"]
    wait_for("healthy nodes", lambda: all(node.is_healthy() for node in nodes))
    nodes[0].run("vikdb", "put", "greeting", "hello").check_returncode()
    assert nodes[2].run("vikdb", "get", "greeting").stdout.strip() == "hello"

    for node in nodes:
        node.stop()
    names.addresses.clear()
    sh("rm -r data2 data3")
    services = compose_services(VIKDB_START="JOIN")
    commands = "".join(recovery_steps.documented_commands("deploy/containers.md", "A lost majority"))
    recovery = re.search(r"docker compose run .*?(node1 .*)", commands)[1].split()
    assert start(*recovery, "-yes-i-lose-what-others-have").process.wait() == 0
    nodes = [start(name) for name in services if name != "secret"]
    for command in re.findall(r"docker compose exec node1 (.*)", commands):
        nodes[0].run(*command.split()).check_returncode()
    wait_for("recovered nodes", lambda: all(node.is_healthy() for node in nodes))
    assert nodes[2].run("vikdb", "get", "greeting").stdout.strip() == "hello"


def fail(error):
    for log in sorted(Path().glob("*.log")):
        print(f"-- {log}", *log.read_text().splitlines()[-20:], sep="\n")
    traceback.print_exception(error)
    os._exit(1)


PARTS = {
    "image": health_check_follows_the_nodes_settings,
    "compose": compose_starts_and_recovers_a_cluster,
    "kubernetes": kubernetes_steps.check,
    "recovery": recovery_steps.check,
}

if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    # The first process of a namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.excepthook = lambda _, error, __: fail(error)
    threading.excepthook = lambda thread: fail(thread.exc_value)
    os.environ["VIK_IMAGE"], part = sys.argv[1:]
    os.chdir(tempfile.mkdtemp(dir=os.environ["VIK_IMAGE"]))
    os.environ["HOME"] = os.getcwd()
    os.umask(0o022)
    create_network()
    PARTS[part]()
    print(f"== {part}: passed")
    os._exit(0)
