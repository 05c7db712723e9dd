"""Stands in for the kubelets, the DNS and the provisioner of volumes."""

import os
import threading
import time
import traceback
from pathlib import Path

import certificates
from control import HOST, Control, Json, run
from pod import MissingError, Pod

ZONES = {"node-1": "north", "node-2": "south", "node-3": "west", "node-4": "west", "node-5": "south"}


def make_network() -> None:
    """The bridge of the pods. It has no route to anywhere else."""
    assert run("ip", "-oneline", "address", "show", "up") == "", "this must run in a new network namespace"
    Path("/run/netns").mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "none", "/run/netns")
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", f"{HOST}/16", "dev", "pods")
    run("ip", "link", "set", "pods", "up")


class Nodes:
    def __init__(self, control: Control) -> None:
        self.control = control
        # Every pod that has ever been here, by uid, and those that still are.
        self.history: dict[str, Pod] = {}
        self.pods: dict[str, Pod] = {}
        # The most replicas of the release `shop` that were not ready at one time.
        self.most_unready = 0
        # Each connection that was seen: the address of the caller, the pod and its port.
        self.connections: set[tuple[str, Pod, int]] = set()
        Path("hosts").touch()
        for name, zone in ZONES.items():
            labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
            status = {"capacity": {"cpu": "16", "memory": "64Gi", "pods": "100"}}
            control.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
        metadata = {"name": "test", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        storage = {"metadata": metadata, "provisioner": "test", "volumeBindingMode": "WaitForFirstConsumer"}
        control.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)
        threading.Thread(target=self._run, daemon=True).start()

    def running(self, prefix: str) -> dict[str, Pod]:
        pods = [pod for pod in list(self.pods.values()) if pod.process and pod.process.returncode is None]
        return {pod.name: pod for pod in pods if pod.name.startswith(prefix)}

    def _run(self) -> None:
        try:
            while True:
                self._round()
                time.sleep(0.5)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    def _round(self) -> None:
        secrets = self.control.call("GET", "secrets?labelSelector=owner!=helm")["items"]
        secrets = {secret["metadata"]["name"]: secret for secret in secrets}
        certificates.issue_missing(self.control, secrets)
        self._provision()
        self._resolve()
        bound = {one["metadata"]["uid"]: one for one in self.control.all("pods").values() if "nodeName" in one["spec"]}
        for uid in self.pods.keys() - bound.keys():
            pod = self.pods.pop(uid)
            if pod.process is not None:
                pod.process.kill()
                pod.process.wait()
            pod.remove()
        for uid, stored in bound.items():
            if uid not in self.pods:
                self.pods[uid] = self.history[uid] = Pod(self.control, stored, len(self.history))
            self._tend(self.pods[uid], stored, secrets)
        ready = sum(pod.ready for pod in self.running("shop-triumvir-replica").values())
        self.most_unready = max(self.most_unready, 3 - ready)

    def _provision(self) -> None:
        for name, claim in self.control.all("persistentvolumeclaims").items():
            is_wanted = "volume.kubernetes.io/selected-node" in claim["metadata"].get("annotations", {})
            if is_wanted and "volumeName" not in claim["spec"]:
                uid = claim["metadata"]["uid"]
                spec = {key: claim["spec"][key] for key in ("accessModes", "storageClassName")}
                spec["capacity"] = claim["spec"]["resources"]["requests"]
                spec["claimRef"] = {"namespace": "shop", "name": name, "uid": uid}
                spec["hostPath"] = {"path": str(Path("claims", name).absolute())}
                self.control.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": uid}, "spec": spec})

    def _resolve(self) -> None:
        """Gives each service the addresses that the controller has found for it."""
        lines = [f"{HOST} kubernetes.default.svc"]
        for one in self.control.all("endpointslices", "discovery.k8s.io").values():
            service = one["metadata"]["labels"]["kubernetes.io/service-name"]
            ready = [endpoint for endpoint in one["endpoints"] or [] if endpoint["conditions"]["ready"]]
            lines += [f"{endpoint['addresses'][0]} {service}.shop.svc" for endpoint in ready]
        # In place and of the same size, because the pods have mounted this very file.
        with open("hosts", "r+") as hosts:
            hosts.write(("\n".join(lines) + "\n").ljust(4095) + "\n")

    def _tend(self, pod: Pod, stored: Json, secrets: dict[str, Json]) -> None:
        status = pod.process.poll() if pod.process else None
        runs = pod.process is not None and status is None
        ended = status is not None and pod.spec["restartPolicy"] == "Never"
        if "deletionTimestamp" in stored["metadata"]:
            if not runs:
                self._report(pod, stored, "Succeeded" if status == 0 else "Failed")
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata["uid"]}}
                self.control.call("DELETE", f"pods/{pod.name}", options)
                return
            if pod.process is not None and not pod.stopping:
                pod.process.terminate()
            pod.stopping = True
        elif not ended:
            try:
                pod.write_volumes(secrets)
                # Only once the pod's address is published, and after a pause if it has crashed.
                if not runs and "podIP" in stored["status"] and time.monotonic() > pod.started_at + 10:
                    pod.start(secrets)
                    return
            except MissingError:
                pass
        if runs:
            self.connections |= {(peer, pod, port) for peer, port in pod.sockets()[1]}
        answers = runs and not pod.stopping and pod.answers("startupProbe") and pod.answers("readinessProbe")
        pod.failures = 0 if answers else pod.failures + 1
        tolerated = pod.container.get("readinessProbe", {}).get("failureThreshold", 1)
        pod.ready = answers or (pod.ready and runs and not pod.stopping and pod.failures < tolerated)
        phase = "Pending" if pod.process is None else "Running"
        self._report(pod, stored, ("Succeeded" if status == 0 else "Failed") if ended else phase)

    def _report(self, pod: Pod, stored: Json, phase: str) -> None:
        ready = {"type": "Ready", "status": str(pod.ready and phase == "Running")}
        conditions = stored["status"].get("conditions", [])
        is_known = any(ready.items() <= condition.items() for condition in conditions)
        if stored["status"]["phase"] in ("Succeeded", "Failed") or (is_known and stored["status"]["phase"] == phase):
            return
        ready["lastTransitionTime"] = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        conditions = [*(condition for condition in conditions if condition["type"] != "Ready"), ready]
        status = {"phase": phase, "podIP": pod.ip, "podIPs": [{"ip": pod.ip}], "conditions": conditions}
        metadata = {"resourceVersion": stored["metadata"]["resourceVersion"]}
        self.control.call("PATCH", f"pods/{pod.name}/status", {"metadata": metadata, "status": status})
