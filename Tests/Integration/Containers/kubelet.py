"""Stands in for the kubelets, the volume provisioner and the cluster's DNS. A pod that dies fails the check."""

import base64
import json
import os
import signal
import threading
import time
from pathlib import Path

from control_plane import NAMESPACE, api
from name_server import NameServer
from runtime import Container, wait_for
from writer import request

DOMAIN = "vikdb-nodes.default.svc.cluster.local"
# How long kube-proxy takes to follow the endpoints.
ROUTING_DELAY = 2


def read_secret(name):
    data = api("GET", f"{NAMESPACE}/secrets/{name}").get("data", {})
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


def endpoints(service):
    subsets = api("GET", f"{NAMESPACE}/endpoints/{service}").get("subsets", [])
    return [address for subset in subsets for address in subset.get("addresses", [])]


class Pod:
    def __init__(self, resource, names):
        self.name = resource["metadata"]["name"]
        self.machine = resource["spec"]["nodeName"]
        self.is_deleted = threading.Event()
        self.is_ready = False
        self.grace_seconds = None
        self._uid = resource["metadata"]["uid"]
        self._spec = resource["spec"]
        (self._settings,) = self._spec["containers"]
        volumes = {volume["name"]: self._prepare(volume) for volume in self._spec["volumes"]}
        mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in self._settings["volumeMounts"]}
        self.container = Container(self.name, self._settings["command"], self._environment(), mounts, DOMAIN)
        names.machines[self.container.address] = self.machine
        Path(f"{self.name}.exec").write_text(json.dumps(self.container.enter))
        threading.Thread(target=self._supervise, daemon=True).start()

    def _environment(self):
        environment = {}
        for source in self._settings.get("envFrom", []):
            environment |= read_secret(source["secretRef"]["name"])
        return environment | {variable["name"]: variable.get("value", "") for variable in self._settings["env"]}

    def _prepare(self, volume):
        folder = Path("volumes", f"{self._uid}-{volume['name']}")
        if claim := volume.get("persistentVolumeClaim"):
            bound = api("GET", f"{NAMESPACE}/persistentvolumeclaims/{claim['claimName']}")
            folder = Path("volumes", bound["spec"]["volumeName"])
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self._spec["securityContext"]["fsGroup"])
        folder.chmod(0o2770)
        for source in volume.get("projected", {}).get("sources", []):
            secret = read_secret(source["secret"]["name"])
            for item in source["secret"].get("items") or [{"key": key, "path": key} for key in secret]:
                if secret:
                    (folder / item["path"]).write_text(secret[item["key"]])
                    (folder / item["path"]).chmod(volume["projected"]["defaultMode"])
        return folder

    def _passes(self, kind):
        if not (probe := self._settings.get(kind)):
            return True
        target = probe["httpGet"]
        return request(target["scheme"].lower(), self.container.address, "GET", target["path"]) == 200

    def _report(self, is_ready):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        status = {"phase": "Running", "podIP": self.container.address, "conditions": [ready]}
        api("PATCH", f"{NAMESPACE}/pods/{self.name}/status", {"status": status})
        self.is_ready = is_ready

    def _has_started_or_is_deleted(self):
        return self.is_deleted.is_set() or (self._passes("startupProbe") and self._passes("livenessProbe"))

    def _supervise(self):
        self._report(False)
        wait_for(f"the start of {self.name}", self._has_started_or_is_deleted, seconds=600)
        probe = self._settings.get("readinessProbe", {"periodSeconds": 1, "failureThreshold": 1})
        results = []
        while not self.is_deleted.wait(probe["periodSeconds"]):
            assert self.container.is_running, f"{self.name} has exited"
            results.append(self._passes("readinessProbe"))
            if any(results[-probe["failureThreshold"] :]) != self.is_ready:
                self._report(not self.is_ready)
        self.is_ready = False
        self._stop()

    def _stop(self):
        deadline = time.monotonic() + self.grace_seconds
        if self.grace_seconds <= 1:
            self.container.stop(signal_number=signal.SIGKILL)
        else:
            if hooks := self._settings.get("lifecycle"):
                self.container.run(*hooks["preStop"]["exec"]["command"], timeout=self.grace_seconds)
            self.container.stop(deadline - time.monotonic())
        api("DELETE", f"{NAMESPACE}/pods/{self.name}?gracePeriodSeconds=0")


class Kubelet:
    def __init__(self):
        self.names = NameServer(cache_seconds=30)
        # The latest of each name.
        self.pods = {}
        # Where the Service sends new connections.
        self.routes = []
        self._known = set()
        threading.Thread(target=self._run, daemon=True).start()

    def _is_new(self, resource):
        is_new = resource["metadata"]["uid"] not in self._known
        self._known.add(resource["metadata"]["uid"])
        return is_new

    def _run(self):
        while True:
            for claim in filter(self._is_new, api("GET", "persistentvolumeclaims")["items"]):
                self._provision(claim)
            for pod in api("GET", "pods?fieldSelector=spec.nodeName!=")["items"]:
                if self._is_new(pod):
                    self.pods[pod["metadata"]["name"]] = Pod(pod, self.names)
                if "deletionTimestamp" in pod["metadata"]:
                    deleted = self.pods[pod["metadata"]["name"]]
                    deleted.grace_seconds = pod["metadata"]["deletionGracePeriodSeconds"]
                    deleted.is_deleted.set()
            self.names.addresses = {f"{each['hostname']}.{DOMAIN}": each["ip"] for each in endpoints("vikdb-nodes")}
            routes = [each["ip"] for each in endpoints("vikdb")]
            threading.Timer(ROUTING_DELAY, setattr, [self, "routes", routes]).start()
            time.sleep(0.5)

    def _provision(self, claim):
        spec = {
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "claimRef": {"namespace": "default", "name": claim["metadata"]["name"], "uid": claim["metadata"]["uid"]},
            "hostPath": {"path": "/nowhere"},
        }
        api("POST", "persistentvolumes", {"metadata": {"generateName": "volume-"}, "spec": spec})
