"""A local etcd cluster with the same interface as cluster.py."""
import json

from cluster import Cluster, Node


class EtcdNode(Node):
    def command(self, nodes):
        client = self.url
        scheme = "https" if self.tls else "http"
        peer, dialled = (f"{scheme}://{host}:{self.replication}" for host in (self.listening, self.dialled))
        members = ",".join(f"{node.label}={scheme}://{node.dialled}:{node.replication}" for node in nodes)
        return [self.program, "--name", self.label, "--data-dir", self.directory, "--initial-cluster", members,
                "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", peer,
                "--initial-advertise-peer-urls", dialled, "--quota-backend-bytes", str(8 << 30), "--log-level", "error"]

    @property
    def is_leader(self):
        try:
            status = json.loads(self.request("POST", "/v3/maintenance/status", "{}"))
            return status["header"]["member_id"] == status["leader"]
        except (OSError, ValueError, KeyError):
            return False


def etcd_cluster(parent, count=3, program="etcd"):
    return Cluster(parent, count=count, node=EtcdNode, program=program)
