"""Clusters as in production: all traffic is encrypted, and clients may touch only the keys that they are allowed."""
import functools
import os
import pathlib
import secrets
import shutil
import ssl
import subprocess

from cluster import ROOT, Node, free_port
from etcd import EtcdNode
from store import Store

CERTIFICATES = pathlib.Path(ROOT, "Tests/Fixtures/Certificates")
AUTHORITY = str(CERTIFICATES / "authority.pem")
TLS = ssl.create_default_context(cafile=AUTHORITY)
CLUSTER_SECRET = secrets.token_hex()


def identity(node: Node) -> list[str]:
    """A certificate and its key. They are copies, because a node refuses files that others may write."""
    copies = [f"{node.directory}.{extension}" for extension in ("pem", "key")]
    for copy in copies:
        shutil.copy(CERTIFICATES / f"node{pathlib.Path(copy).suffix}", copy)
        os.chmod(copy, 0o600)
    return copies


class SecureNode(Node):
    tls = TLS

    def command(self, nodes: list[Node]) -> list[str]:
        certificate, key = identity(self)
        secret = pathlib.Path(f"{self.directory}.secret")
        secret.touch(0o600)
        secret.write_text(CLUSTER_SECRET, encoding="ascii")
        return [*super().command(nodes), "-tls-cert-file", certificate, "-tls-key-file", key,
                "-cluster-secret-file", str(secret)]


class SecureEtcdNode(EtcdNode):
    tls = TLS

    @functools.cached_property
    def client_port(self) -> int:
        """With TLS, gRPC is slower on a port that also serves HTTP. etcd advises a second one, but 3.4.23 has none."""
        usage = subprocess.run([self.program, "--help"], capture_output=True, text=True, check=False)
        return free_port() if "--listen-client-http-urls" in usage.stdout + usage.stderr else self.api

    def command(self, nodes: list[Node]) -> list[str]:
        certificate, key = identity(self)
        gateway = ["--listen-client-http-urls", f"https://127.0.0.1:{self.api}"] * (self.client_port != self.api)
        return [*super().command(nodes), *gateway, "--cert-file", certificate, "--key-file", key,
                "--peer-cert-file", certificate, "--peer-key-file", key, "--peer-trusted-ca-file", AUTHORITY,
                # A client logs in once, which must not weigh on a run of seconds.
                "--bcrypt-cost", "4"]


def enforce_access(store: Store, prefix: str) -> None:
    """Afterwards the store's commands may read and write this prefix, and nothing else."""
    store.variables |= {"VIKDB_TLS_CA_FILE": AUTHORITY, "ETCDCTL_CACERT": AUTHORITY}
    if isinstance(store.leader, EtcdNode):
        password = secrets.token_hex()
        store.run(f"etcdctl user add root:{password} && etcdctl role add root && etcdctl user grant-role root root && "
                  f"etcdctl role add app && etcdctl role grant-permission app --prefix readwrite {prefix} && "
                  f"etcdctl user add app:{password} && etcdctl user grant-role app app && etcdctl auth enable")
        store.variables["ETCDCTL_USER"] = f"app:{password}"
    else:
        token, _ = store.run(f"vikdb token create app -allow read:{prefix},write:{prefix}")
        store.run("admin=$(vikdb token create ops -allow admin) && VIKDB_TOKEN=$admin vikdb token mode enforce")
        store.variables["VIKDB_TOKEN"] = token.decode().strip()
