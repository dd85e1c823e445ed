"""The real API server, controllers and scheduler of Kubernetes."""

import http.client
import json
import os
import subprocess

from runtime import GATEWAY, sh, wait_for

NAMESPACE = "namespaces/default"


def api(method, path, body=None):
    """Returns an empty object if there is no such resource."""
    connection = http.client.HTTPConnection("127.0.0.1", 8001, timeout=60)
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    connection.request(method, "/api/v1/" + path, body and json.dumps(body), {"Content-Type": content_type})
    response = connection.getresponse()
    result = json.load(response)
    connection.close()
    assert response.status < 300 or response.status == 404, result
    return result if response.status < 300 else {}


def launch(program, flags):
    with open(f"{program}.out", "w") as log:
        subprocess.Popen([program, *flags.split()], stdout=log, stderr=log)


def succeeds(command):
    return subprocess.run(command.split(), capture_output=True).returncode == 0


def start(machines):
    os.environ["KUBECONFIG"] = os.path.abspath("kubeconfig")
    sh("""openssl genrsa -out accounts.key 2048
        echo check,check,check,system:masters >users.csv
        kubectl config set-cluster check --server https://127.0.0.1:6443 --certificate-authority api/apiserver.crt
        kubectl config set-credentials check --token check
        kubectl config set-context check --cluster check --user check
        kubectl config use-context check""")
    launch("etcd", "--data-dir /run/etcd")
    launch(
        "kube-apiserver",
        f"""--advertise-address {GATEWAY} --bind-address 127.0.0.1 --cert-dir api --etcd-servers http://127.0.0.1:2379
        --disable-admission-plugins ServiceAccount,TaintNodesByCondition --service-account-issuer check
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
        --service-cluster-ip-range 10.78.0.0/24 --token-auth-file users.csv""",
    )
    wait_for("the API server", lambda: succeeds("kubectl get --raw /readyz"))
    shared = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
    # The scheduler can miss that a new pod's claim has been bound. By default it would try again after five minutes.
    launch("kube-scheduler", shared + " --pod-max-in-unschedulable-pods-duration 5s")
    # The machines send no heartbeats.
    launch("kube-controller-manager", shared + " --controllers *,-nodelifecycle --flex-volume-plugin-dir /run/plugins")
    launch("kubectl", "proxy")
    wait_for("the proxy", lambda: succeeds("curl -f http://127.0.0.1:8001/version"))
    for number in range(machines):
        name = f"machine{number}"
        metadata = {"name": name, "labels": {"kubernetes.io/hostname": name}}
        api("POST", "nodes", {"metadata": metadata, "status": {"capacity": {"cpu": 2, "memory": "4Gi", "pods": 9}}})
