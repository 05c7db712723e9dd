"""Runs a pod as a process: as its user, in a read-only root with its volumes, in a network of its own."""

import base64
import os
import re
import shlex
import subprocess
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from control import HOST, PROGRAMS, Control, Json, run

BINARY = Path(os.environ["TRIUMVIR_BIN"]).resolve()


class MissingError(Exception):
    """The pod names a secret, a ConfigMap or a key that does not exist."""


def _key(secrets: dict[str, Json], name: str, key: str) -> bytes:
    if key not in secrets.get(name, {}).get("data", {}):
        raise MissingError(f"{name}/{key}")
    return base64.b64decode(secrets[name]["data"][key])


def _expand(text: str, variables: dict[str, str]) -> str:
    """Replaces $$ and $(NAME), as the kubelet does."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


def write(path: Path, content: bytes, mode: int = 0o644, group: int = 0) -> None:
    """Replaces a file at once."""
    if path.exists() and path.read_bytes() == content:
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(".new")
    new.write_bytes(content)
    new.chmod(mode)
    os.chown(new, 0, group)
    new.replace(path)


class Pod:
    def __init__(self, control: Control, pod: Json, number: int) -> None:
        self.control, self.metadata, self.spec = control, pod["metadata"], pod["spec"]
        (self.container,) = self.spec["containers"]
        self.name: str = self.metadata["name"]
        self.ip, self.network = f"10.77.{number // 250}.{number % 250 + 2}", f"pod{number}"
        self.directory = Path(f"pods/{self.name}.{number}").absolute()
        self.directory.mkdir(parents=True)
        self.process: subprocess.Popen[bytes] | None = None
        self.started_at = 0.0
        self.ready = self.stopping = False
        self.failures = 0
        self._tokens: dict[str, bytes] = {}
        inside = ("ip", "-netns", self.network)
        run("ip", "netns", "add", self.network)
        run("ip", "link", "add", self.network, "type", "veth", "peer", "name", "eth0", "netns", self.network)
        run("ip", "link", "set", self.network, "master", "pods", "up")
        run(*inside, "address", "add", f"{self.ip}/16", "dev", "eth0")
        run(*inside, "link", "set", "eth0", "up")
        run(*inside, "link", "set", "lo", "up")

    def log(self) -> str:
        log = self.directory / "log"
        return log.read_text() if log.exists() else ""

    def write_volumes(self, secrets: dict[str, Json]) -> None:
        group = self.spec["securityContext"]["fsGroup"]
        for volume in self.spec.get("volumes", []):
            files = volume.get("projected") or volume.get("secret") or volume.get("configMap")
            for source in files.get("sources", [volume]) if files else []:
                for path, content in self._files(source, secrets).items():
                    write(self.directory / "volumes" / volume["name"] / path, content, files["defaultMode"], group)

    def _files(self, source: Json, secrets: dict[str, Json]) -> dict[str, bytes]:
        if secret := source.get("secret"):
            name = secret.get("name") or secret["secretName"]
            if secret.get("optional"):
                items = [item for item in secret["items"] if item["key"] in secrets.get(name, {}).get("data", {})]
                return {item["path"]: _key(secrets, name, item["key"]) for item in items}
            if name not in secrets:
                raise MissingError(name)
            items = secret.get("items") or [{"key": key, "path": key} for key in secrets[name]["data"]]
            return {item["path"]: _key(secrets, name, item["key"]) for item in items}
        if downward := source.get("downwardAPI"):
            return {item["path"]: self._field(item["fieldRef"]).encode() for item in downward["items"]}
        if config := source.get("configMap"):
            data = self.control.call("GET", f"configmaps/{config['name']}").get("data", {})
            if not data and not config.get("optional"):
                raise MissingError(config["name"])
            items = config.get("items") or [{"key": key, "path": key} for key in data]
            return {item["path"]: data[item["key"]].encode() for item in items}
        token = source["serviceAccountToken"]
        if token["path"] not in self._tokens:
            spec = {
                "audiences": [token["audience"]] if "audience" in token else [],
                "expirationSeconds": token["expirationSeconds"],
                "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": self.name},
            }
            path = f"serviceaccounts/{self.spec['serviceAccountName']}/token"
            if not (issued := self.control.call("POST", path, {"spec": spec})):
                raise MissingError(path)
            self._tokens[token["path"]] = issued["status"]["token"].encode()
        return {token["path"]: self._tokens[token["path"]]}

    def _field(self, reference: Json) -> str:
        annotations = self.metadata.get("annotations", {})
        fields = {f"metadata.annotations['{key}']": str(value) for key, value in annotations.items()}
        return (fields | {"status.podIP": self.ip, "metadata.namespace": "shop"})[reference["fieldPath"]]

    def _variables(self, secrets: dict[str, Json]) -> dict[str, str]:
        # Those of the kubelet and of deploy/Dockerfile.
        variables = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": "443", "PATH": "/usr/bin:/"}
        variables["TRIUMVIR_DATA"] = "/data"
        for variable in self.container.get("env", []):
            source = variable.get("valueFrom", {})
            if secret := source.get("secretKeyRef"):
                value = _key(secrets, secret["name"], secret["key"]).decode()
            else:
                value = self._field(source["fieldRef"]) if source else _expand(variable.get("value", ""), variables)
            variables[variable["name"]] = value
        return variables

    def _mounts(self) -> list[tuple[Path, str, bool]]:
        """The source, the target, and whether it is writable. The test's program needs the machine's libraries."""
        mounts = [(Path(path), path, False) for path in ("/usr", "/lib", "/lib64", "/bin") if Path(path).exists()]
        mounts += [(Path("/proc"), "/proc", True), (Path("/dev/null"), "/dev/null", True)]
        mounts += [(Path("hosts").absolute(), "/etc/hosts", False)]
        if "kubectl" in self.container["image"]:
            mounts.append((PROGRAMS / "kubectl", "/kubectl", False))
        elif self.container["image"].endswith(":earlier"):
            mounts.append((Path(os.environ["TRIUMVIR_EARLIER_BIN"]), "/triumvir", False))
        else:
            mounts.append((BINARY, "/triumvir", False))
        volumes = {volume["name"]: volume for volume in self.spec.get("volumes", [])}
        for mount in self.container.get("volumeMounts", []):
            source = self.directory / "volumes" / mount["name"]
            if claim := volumes[mount["name"]].get("persistentVolumeClaim"):
                source = Path("claims", claim["claimName"]).absolute()
                (source / "lost+found").mkdir(parents=True, exist_ok=True)
            source.mkdir(parents=True, exist_ok=True)
            if not mount.get("readOnly"):
                os.chown(source, 0, self.spec["securityContext"]["fsGroup"])
                source.chmod(0o2775)
            mounts.append((source, mount["mountPath"], not mount.get("readOnly")))
        return mounts

    def start(self, secrets: dict[str, Json]) -> None:
        variables = self._variables(secrets)
        root = self.directory / "root"
        root.mkdir(exist_ok=True)
        script: list[list[str | Path]] = [["mount", "--bind", "-o", "ro", root, root]]
        for source, target, writable in self._mounts():
            place = root / target[1:]
            (place if source.is_dir() else place.parent).mkdir(parents=True, exist_ok=True)
            place.touch()
            script.append(["mount", "--bind", "-o", "rw" if writable else "ro", source, place])
        words = self.container.get("command", ["/triumvir"]) + self.container.get("args", [])
        user = "--userspec={runAsUser}:{runAsGroup}".format(**self.spec["securityContext"])
        environment = [f"{name}={value}" for name, value in variables.items()]
        script.append(
            ["exec", "chroot", user, root, "env", "-i", *environment, *(_expand(w, variables) for w in words)]
        )
        text = "\n".join(shlex.join(map(str, line)) for line in script)
        # `ip netns exec` also makes a mount namespace.
        with (self.directory / "log").open("ab") as log:
            line = ["ip", "netns", "exec", self.network, "sh", "-ec", text]
            self.process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.started_at = time.monotonic()

    def answers(self, probe: str) -> bool:
        if probe not in self.container:
            return True
        request = self.container[probe]["httpGet"]
        (port,) = (port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"])
        try:
            urllib.request.urlopen(f"http://{self.ip}:{port}{request['path']}", timeout=2).close()
        except OSError:
            return False
        return True

    def sockets(self) -> tuple[set[int], set[tuple[str, int]]]:
        """The ports on which it listens, and who is connected to which of them."""
        assert self.process is not None
        rows: list[list[str]] = []
        for name in ("tcp", "tcp6"):
            # The process can end at any moment, and its tables vanish with it.
            with suppress(FileNotFoundError, ProcessLookupError):
                lines = Path(f"/proc/{self.process.pid}/net/{name}").read_text().splitlines()
                rows += [line.split() for line in lines[1:]]
        ports = {int(row[1][-4:], 16) for row in rows if row[3] == "0A"}
        peers = {(".".join(map(str, bytes.fromhex(row[2][-13:-5])[::-1])), int(row[1][-4:], 16)) for row in rows}
        return ports, {(peer, port) for peer, port in peers if port in ports}

    def remove(self) -> None:
        run("ip", "link", "delete", self.network)
        run("ip", "netns", "delete", self.network)
