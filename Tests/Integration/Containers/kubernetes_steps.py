"""Runs the Kubernetes commands of deploy/kubernetes/README.md as they are printed, beside a writer."""

import contextlib
import re
import shlex
import shutil
import subprocess
import sys
import time
from pathlib import Path

import control_plane
from kubelet import DOMAIN, Kubelet
from runtime import sh, wait_for
from writer import Writer, request

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[2]
MANUAL = (CHECKOUT / "deploy/kubernetes/README.md").read_text()
STAND_IN = shlex.join([sys.executable, str(HERE / "commands.py")])
PRELUDE = f"""set -o pipefail
docker() {{ {STAND_IN} docker "$@"; }}
kubectl() {{ {STAND_IN} kubectl "$@"; }}
export -f kubectl
{re.search(r"(?m)^admin[(].*", MANUAL)[0]}
"""


def run(script):
    return sh(PRELUDE + script)


def begin(heading, variables=""):
    commands = re.search(rf"(?s)\n### {heading}\n.*?```bash\n(.*?)```", MANUAL)[1]
    return subprocess.Popen(["bash", "-ec", f"{PRELUDE}{variables}\n{commands}"])


def finish(process):
    assert process.wait(timeout=900) == 0, "the manual's commands have failed"


def follow(heading):
    finish(begin(heading))


class Cluster:
    def __init__(self, kubelet, scheme):
        self.kubelet = kubelet
        self.size = 3
        shutil.copytree(CHECKOUT / "deploy", "deploy", dirs_exist_ok=True)
        if scheme == "https":
            follow("HTTPS")
        follow("Start")
        self.token = run("admin token create ops -allow admin")
        self.writer = Writer(scheme, lambda: kubelet.routes, self.token)
        wait_for("the Service", lambda: len(kubelet.routes) == 3)
        assert {request(scheme, route, "PUT", "/raw/key") for route in kubelet.routes} == {401}

    @property
    def pods(self):
        return [self.kubelet.pods[f"vikdb-{number}"] for number in range(self.size)]

    def wait_until_ready(self):
        try:
            wait_for("all pods", lambda: all(pod.is_ready for pod in self.pods))
        except AssertionError:
            # The nodes' logs cannot explain a pod that never started.
            print(run("kubectl get pods,pvc,pv; kubectl get events --sort-by .lastTimestamp | tail -n 40"))
            raise

    def change_template(self):
        run(r"perl -pi -e 's/cpu: (\d+)m/q(cpu: ).($1+1).q(m)/e' deploy/kubernetes/vikdb.yaml")

    def scale_and_update(self, heading, size, rounds=("",)):
        with self.writer.during(f"scale to {size}"):
            for variables in rounds:
                finish(begin(heading, variables))
        self.size = size
        assert len(set(re.findall(r"vikdb-\d", run("admin members")))) == size
        before = set(self.pods)
        with self.writer.during(f"update of {size}"):
            self.change_template()
            follow("Update")
        assert before.isdisjoint(self.pods)

    def begin_drain(self, pod):
        run("kubectl uncordon -l kubernetes.io/hostname")
        return begin("Drain a machine", f"machine={pod.machine}")

    def drain(self, pod):
        finish(self.begin_drain(pod))
        self.wait_until_ready()
        assert self.kubelet.pods[pod.name].machine != pod.machine

    def verify_and_delete(self):
        stored = set(re.findall(r"written/\d+", run("admin scan -prefix written/")))
        assert self.writer.acknowledged and self.writer.acknowledged <= stored
        began = time.monotonic()
        run("kubectl delete --ignore-not-found -f deploy/kubernetes; kubectl wait pod --all --for=delete --timeout=3m")
        print(f"== all {len(self.writer.acknowledged)} writes kept; deletion took {time.monotonic() - began:.0f} s")
        run("kubectl delete pvc,secret --all; kubectl uncordon -l kubernetes.io/hostname")


def archiver_reaches_the_nodes(cluster):
    run(f"""kubectl create secret generic vikdb-backup --from-literal=ARCHIVE=/tmp/archive \
            --from-literal=VIKDB_TOKEN={cluster.token}
        kubectl apply -f deploy/kubernetes/backup.yaml""")
    wait_for("the archive", lambda: "archive reaches" in run("admin status"))


def update_waits_for_members_that_have_no_pod(cluster):
    with cluster.writer.during("update with three pods for five members"):
        run("kubectl scale statefulset vikdb --replicas=3; kubectl wait pod vikdb-3 vikdb-4 --for=delete --timeout=3m")
        remaining = cluster.pods[:3]
        output = run("kubectl rollout restart statefulset vikdb; timeout 15 deploy/kubernetes/update.sh || true")
        assert "vikdb-4 is down" in output, output
        assert not any(pod.is_deleted.is_set() for pod in remaining)
        run("kubectl apply -f deploy/kubernetes/vikdb.yaml")
        cluster.wait_until_ready()


def make_leader(pod):
    run("admin health -links -timeout 2m")
    if not re.search(rf"(?m)^{pod.name} +leader", run("admin status")):
        run(f"admin transfer {pod.name}")


@contextlib.contextmanager
def postponed_drain(cluster, pod):
    """The evicted pod must keep running until the block has removed the obstacle."""
    drain = cluster.begin_drain(pod)
    wait_for("the eviction", pod.is_deleted.is_set)
    time.sleep(15)
    assert pod.container.is_running, "the pod has not waited"
    yield
    finish(drain)
    cluster.wait_until_ready()


def drain_waits_for_a_stale_name(cluster):
    leader, moved, third = cluster.pods
    make_leader(leader)
    name = f"{moved.name}.{DOMAIN}"
    cluster.kubelet.names.remember(third.machine, name, None, seconds=3600)
    with cluster.writer.during("two drains with a stale name"):
        cluster.drain(moved)
        with postponed_drain(cluster, leader):
            cluster.kubelet.names.remember(third.machine, name, None, seconds=0)


def drain_waits_for_a_link_between_the_others(cluster):
    leader, second, third = cluster.pods
    make_leader(leader)
    route = f"ip -n {second.container.network} route %s blackhole {third.container.address}"
    sh(route % "add")
    wait_for("the broken link", lambda: "cannot reach" in run("admin health 2>&1"))
    with cluster.writer.during("drain with a broken link"), postponed_drain(cluster, leader):
        sh(route % "delete")


def check():
    control_plane.start(machines=6)
    kubelet = Kubelet()
    cluster = Cluster(kubelet, "http")
    drain_waits_for_a_stale_name(cluster)
    drain_waits_for_a_link_between_the_others(cluster)
    cluster.verify_and_delete()

    cluster = Cluster(kubelet, "https")
    archiver_reaches_the_nodes(cluster)
    cluster.scale_and_update("Scale up", 5)
    update_waits_for_members_that_have_no_pod(cluster)
    cluster.scale_and_update("Scale down", 3, rounds=["last=4", "last=3"])
    with cluster.writer.during("three drains"):
        for pod in cluster.pods:
            cluster.drain(pod)
    cluster.verify_and_delete()
