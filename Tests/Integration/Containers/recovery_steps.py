"""Recovers a cluster of five pods from its fourth, with the commands of deploy/kubernetes/README.md."""

import re
import textwrap

import control_plane
from kubelet import Kubelet
from kubernetes_steps import CHECKOUT, Cluster, follow, run
from runtime import wait_for


def documented_commands(page, heading):
    section = re.search(rf"(?s)\n### {heading}\n(.*?)(\n##|\Z)", (CHECKOUT / page).read_text())[1]
    return [textwrap.dedent(block) for block in re.findall(r"(?s)```bash\n(.*?) *```", section)]


def check():
    control_plane.start(machines=5)
    kubelet = Kubelet()
    cluster = Cluster(kubelet, "http")
    follow("Scale up")
    cluster.size = 5
    run("admin put key value; kubectl exec vikdb-3 -- vikdb get key -token-file /etc/vikdb/root.token")
    stop, recover, restart, add = documented_commands("deploy/kubernetes/README.md", "A lost majority")
    before = set(cluster.pods)
    run("kubectl delete pvc data-vikdb-{0,1,2,4} --wait=false")
    run(stop)
    wait_for("new pods", lambda: before.isdisjoint(cluster.pods))
    print(run(recover.strip() + " -yes-i-lose-what-others-have"))
    assert not any(pod.is_ready for pod in cluster.pods), "the empty pods have founded a cluster"
    run(restart)
    run(add)
    cluster.wait_until_ready()
    assert run("admin get key") == "value"
    assert run("admin token mode") == "enforce"
