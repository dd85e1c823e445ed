"""Checks the table in "Threat model" of docs/security.md: who gets in, for each way to start VikDB.

Run it as the first process of new user, network, mount and process namespaces, as ui-check.sh does.
"""
import contextlib
import functools
import http.server
import os
import re
import secrets
import subprocess
import tempfile
import threading
from pathlib import Path

from browser import Browser
from cross_site import QuietHandler
from helpers import eventually, expect

ROOT = Path(__file__).resolve().parents[3]
OWN_ADDRESS, OTHER_ADDRESS = "10.0.0.1", "10.0.0.2"
ROOT_TOKEN = f"root.{secrets.token_hex(32)}"

# The page tries to look like a tool, and like Node.js.
READ = """
    const disguises = [{}, { 'Accept-Language': '' }, { 'Sec-Fetch-Mode': 'cors' }];
    return Promise.all(disguises.map((headers) =>
        fetch('/kv/range', { headers, cache: 'no-store' }).then((response) => response.ok, () => false)));
"""


def sh(script):
    return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def create_root_without_container_marks(root):
    """These tests may themselves run in a container, where no node is local."""
    sh(f"mount -t tmpfs none /run && mkdir {root}")
    for entry in Path("/").iterdir():
        if entry.is_symlink():
            (root / entry.name).symlink_to(entry.readlink())
        elif entry.is_dir() and entry.name != "run":
            sh(f"mkdir {root}{entry} && mount --rbind {entry} {root}{entry}")
    # The inherited one shows the machine's interfaces, and not those of this namespace.
    sh(f"mount -t sysfs none {root}/sys")


def create_other_machine():
    """Returns the prefix that runs a command there."""
    holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo && exec sleep infinity"], stdout=subprocess.PIPE)
    holder.stdout.readline()
    there = f"nsenter --net --target {holder.pid}"
    sh(f"""ip link set lo up
        ip link add here type veth peer name there netns {holder.pid}
        ip address add {OWN_ADDRESS}/24 dev here && ip link set here up
        {there} ip address add {OTHER_ADDRESS}/24 dev there && {there} ip link set there up""")
    return there


class Deployment(contextlib.ExitStack):
    """Nodes of which one has the port 8080, and the way in of their operator."""

    def __init__(self, root):
        super().__init__()
        self.root = root
        self.scheme = "http"
        self.credentials = ""

    def start(self, flags, prefix=""):
        command = f'exec env -u container {prefix} unshare --root {self.root} --wd "$PWD" vikdb {flags} 2>>log'
        process = subprocess.Popen(command, shell=True)
        self.callback(process.wait)
        self.callback(process.terminate)

    def start_guide(self, host):
        cluster = ",".join(f"{host}:{8081 + 2 * number}" for number in range(3))
        for number in range(3):
            self.start(f"-addr :{8080 + 2 * number} -replication-port {8081 + 2 * number} -node-id node{number} "
                       f"-cluster {cluster} -wal-path {number}/wal -sstable-dir {number}/sstables")

    def start_setup(self):
        sh(f"vikdb setup create prod {OWN_ADDRESS} 2>&1; vikdb setup install prod/node1.bundle -into node")
        self.scheme, self.credentials = "https", "-token-file prod/root.token -tls-ca-file prod/ca.pem"
        self.start("-config node/vikdb.conf")

    def start_with_root_token(self, flags="-addr 0.0.0.0:8080"):
        sh(f"umask 077; echo {ROOT_TOKEN} > root.token")
        self.credentials = "-token-file root.token"
        self.start(f"-root-token-file root.token {flags}")

    def start_restored(self):
        with Deployment(self.root) as original:
            original.start_with_root_token()
            sh("vikdb token create leaked -allow admin -token-file root.token > leaked.token")
            archiver = subprocess.Popen(["sh", "-c", "exec vikdb backup -follow archive -token-file root.token 2>>log"])
            eventually(lambda: "archive reaches" in sh("vikdb status -token-file root.token"), True)
            version = sh("vikdb put key value -token-file root.token")
            sh("vikdb token delete leaked -token-file root.token")
            archiver.terminate()
            expect(archiver.wait(), 0)
        sh(f"vikdb restore archive -at {version} -data-dir restored")
        self.start_with_root_token("-addr 0.0.0.0:8080 -data-dir restored")

    def status(self, host, options="", prefix=""):
        return sh(f"{prefix} curl -sk -o /dev/null -w '%{{http_code}}' {options} {self.scheme}://{host} || true")

    def admits(self, host, options="", prefix=""):
        """Whether a client can write or read. It is the same for both."""
        write = self.status(f"{host}:8080/raw/key", f"-X PUT -d value {options}", prefix)
        read = self.status(f"{host}:8080/kv/range", options, prefix)
        assert read == write and read in ("200", "401", "403", "000"), (read, write)
        return read == "200"

    def intruders(self, browser, there):
        """The columns of the table. The first request is a stranger's, and comes as early as possible."""
        eventually(lambda: self.status("localhost:8080/kv/range") in ("200", "401"), True)
        local_user = self.admits("localhost")
        if not os.path.exists("leaked.token"):
            flags = f"-endpoints {self.scheme}://localhost:8080 {self.credentials}"
            sh(f"vikdb token create leaked -allow admin {flags} > leaked.token; vikdb token delete leaked {flags}")
        deleted_token = self.admits("localhost", '-H "Authorization: Bearer $(cat leaked.token)"')
        return [self.admits(OWN_ADDRESS, prefix=there), any(browser.run(READ)), local_user, deleted_token]


WAYS = {
    "`vikdb` alone": lambda nodes: nodes.start(""),
    "`make run`, or the guide on one machine": lambda nodes: nodes.start_guide("localhost"),
    "the Debian package": lambda nodes: nodes.start(f"-config '{ROOT}/deploy/service/vikdb.conf' -data-dir data"),
    "nodes started by hand on several machines": lambda nodes: nodes.start_guide(OWN_ADDRESS),
    "`-addr 0.0.0.0:8080`": lambda nodes: nodes.start("-addr 0.0.0.0:8080"),
    "a container, at its published port": lambda nodes: nodes.start("", "container=oci"),
    "`vikdb setup`": Deployment.start_setup,
    "`-root-token-file`, as on Kubernetes or with your own CA": Deployment.start_with_root_token,
    "a restore from the archive of such a cluster": Deployment.start_restored,
}


def documented_table():
    rows = re.findall(r"(?m)^\| (.+?) ((?:\| (?:yes|no) ){4})\|$", (ROOT / "docs/security.md").read_text())
    return {way: [cell == "yes" for cell in re.findall("yes|no", cells)] for way, cells in rows}


def load_rebinding_page(browser):
    """A site serves a page at the node's port. Afterwards its name leads to the node."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 8080), functools.partial(QuietHandler, directory=".")) as site:
        threading.Thread(target=site.serve_forever).start()
        browser.open("http://evil.example:8080/")
        expect(browser.run("return fetch('/').then((response) => response.ok)"), True)
        site.shutdown()


def main():
    table = documented_table()
    expect(list(table), list(WAYS))
    os.environ["PATH"] = f"{ROOT}:{os.environ['PATH']}:/usr/sbin"
    there = create_other_machine()
    rebinding = "--host-resolver-rules=MAP evil.example 127.0.0.1"
    with tempfile.TemporaryDirectory() as work, Browser(9515, rebinding) as browser:
        os.chdir(work)
        load_rebinding_page(browser)
        root = Path("/run/root")
        create_root_without_container_marks(root)
        for way, start in WAYS.items():
            os.chdir(tempfile.mkdtemp(dir=work))
            with Deployment(root) as nodes:
                start(nodes)
                found = nodes.intruders(browser, there)
                # A request to the machine's own external address is from this machine.
                if found[2] and "Debian" not in way:
                    expect(nodes.admits(OWN_ADDRESS), True)
            print(f"{way}: {found}", flush=True)
            expect(found, table[way])


if __name__ == "__main__":
    main()
