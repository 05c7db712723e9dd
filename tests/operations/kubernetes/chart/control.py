"""A real control plane: etcd, the API server, the controllers and the scheduler, with kubectl and helm."""

import json
import os
import secrets
import ssl
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

type Json = dict[str, Any]

# The address of the test's own network namespace on the pods' network.
HOST = "10.77.0.1"
PROGRAMS = Path(os.environ["TRIUMVIR_TEST_KUBERNETES"])
CONTROLLERS = (
    "statefulset,deployment,replicaset,job,cronjob,disruption,garbagecollector,serviceaccount,"
    "root-ca-cert-publisher,endpointslice,persistentvolume-binder,pvc-protection"
)


def run(*line: str | Path, stdin: str | None = None) -> str:
    """Runs a program, which must succeed. Returns what it prints."""
    ran = subprocess.run(line, input=stdin, capture_output=True, text=True, check=False)
    if ran.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, line))}: {ran.stdout}{ran.stderr}")
    return ran.stdout


def wait[T](waited_for: str, probe: Callable[[], T | None], seconds: float = 240) -> T:
    """Repeats `probe` until it returns something. The deadline only ends a test that hangs."""
    deadline = time.monotonic() + seconds
    while not (found := probe()):
        assert time.monotonic() < deadline, f"waited in vain for {waited_for}"
        time.sleep(0.5)
    return found


def succeeds(*line: str | Path) -> bool:
    return subprocess.run(line, capture_output=True, check=False).returncode == 0


def spawn(*line: str | Path) -> None:
    """Starts a server, which ends with the test's PID namespace."""
    with open(f"{Path(line[0]).name}.log", "ab") as log:
        subprocess.Popen(line, stdout=log, stderr=log)


class Control:
    """Its files are in the current directory."""

    def __init__(self) -> None:
        self._token = secrets.token_hex()
        self._write_credentials()
        spawn(PROGRAMS / "etcd", "--data-dir=etcd")
        flags = f"""--etcd-servers=http://127.0.0.1:2379 --bind-address={HOST} --advertise-address={HOST}
            --secure-port=443 --cert-dir=. --token-auth-file=tokens.csv --authorization-mode=RBAC
            --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
            --service-account-issuer=https://kubernetes.default.svc.cluster.local
            --service-cluster-ip-range=10.78.0.0/24 --disable-admission-plugins=TaintNodesByCondition"""
        spawn(PROGRAMS / "kube-apiserver", *flags.split())
        wait("the API server", lambda: succeeds(PROGRAMS / "kubectl", "get", "--raw=/readyz"))
        self._tls = ssl.create_default_context(cafile="apiserver.crt")
        common = ["--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"]
        controllers = [f"--controllers={CONTROLLERS}", "--root-ca-file=apiserver.crt"]
        spawn(PROGRAMS / "kube-controller-manager", *common, *controllers)
        spawn(PROGRAMS / "kube-scheduler", *common)

    def _write_credentials(self) -> None:
        cluster = {"server": f"https://{HOST}", "certificate-authority": "apiserver.crt"}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "shop"}}],
            "current-context": "test",
        }
        Path("kubeconfig").write_text(json.dumps(kubeconfig))
        Path("kubeconfig").chmod(0o600)
        Path("tokens.csv").write_text(f"{self._token},test,test,system:masters\n")
        run("openssl", "genrsa", "-out", "accounts.key", "2048")
        os.environ["KUBECONFIG"] = str(Path("kubeconfig").absolute())

    def kubectl(self, *args: str | Path, stdin: str | None = None) -> str:
        return run(PROGRAMS / "kubectl", "--warnings-as-errors", *args, stdin=stdin)

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        """A relative path is in the namespace `shop`. Returns nothing if the object is gone or has changed."""
        path = path if path.startswith("/") else f"/api/v1/namespaces/shop/{path}"
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"https://{HOST}{path}", data, headers, method=method)
        try:
            with urllib.request.urlopen(request, context=self._tls) as answer:
                parsed: Json = json.load(answer)
                return parsed
        except urllib.error.HTTPError as error:
            if error.code in (404, 409):
                return {}
            raise RuntimeError(f"{method} {path}: {error.read().decode()}") from error

    def all(self, kind: str, group: str = "") -> dict[str, Json]:
        """The objects of a kind in the namespace `shop`, by name."""
        path = f"/apis/{group}/v1/namespaces/shop/{kind}" if group else kind
        return {one["metadata"]["name"]: one for one in self.call("GET", path)["items"]}
