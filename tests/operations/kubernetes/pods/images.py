"""Makes the images of the pods as archives, so that no registry and no container engine is needed."""

import gzip
import hashlib
import json
import re
import shutil
import tempfile
from pathlib import Path

from control import PROGRAMS, Json, run
from pod import BINARY
from shop import ROOT


def make_all(busybox: Path, into: Path) -> None:
    """Each is named localhost/NAME, and has the tags 1 and 2."""
    pause, rollout, triumvir = (Path("images", name) for name in ("pause", "rollout", "triumvir"))
    _copy(busybox, pause / "sleep")
    _pack(pause, {"Entrypoint": ["/sleep", "1d"]}, into)

    # The job gets only the programs that the chart's values ask for.
    _add_program(Path("/bin/dash"), rollout, "bin/sh")
    _add_program(Path("/bin/sleep"), rollout, "bin/sleep")
    _add_program(PROGRAMS / "kubectl", rollout, "bin/kubectl")
    _pack(rollout, {"Env": ["PATH=/bin", "GOGC=off", "GODEBUG=asyncpreemptoff=1"]}, into)

    _add_program(Path(BINARY), triumvir, "triumvir")
    (triumvir / "data").mkdir()
    lines = dict(re.findall(r"^([A-Z]+) (.*)", (ROOT / "deploy/Dockerfile").read_text(), re.MULTILINE))
    run("chown", "--recursive", lines["USER"], triumvir)
    config = {"User": lines["USER"], "Env": lines["ENV"].split(), "Volumes": {lines["VOLUME"]: {}}}
    _pack(triumvir, config | {"Entrypoint": json.loads(lines["ENTRYPOINT"])}, into)


def _copy(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def _add_program(program: Path, root: Path, name: str) -> None:
    """Adds its libraries, too."""
    _copy(program, root / name)
    for library in re.findall(r"\s/(\S+) \(0x", run("ldd", root / name)):
        _copy(Path("/", library), root / library)
    # Only this file leads to a library outside the usual directories, such as that of a newer GCC.
    _copy(Path("/etc/ld.so.cache"), root / "etc/ld.so.cache")


def _pack(root: Path, config: Json, into: Path) -> None:
    """Writes the format of `docker save`."""
    with tempfile.TemporaryDirectory(dir=".") as parts:
        layer = Path(parts, "layer.tar")
        run("tar", "--create", "--file", layer, "--directory", root, ".")
        layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}"]}
        image = {"architecture": "amd64", "os": "linux", "config": config, "rootfs": layers}
        Path(parts, "image.json").write_text(json.dumps(image))
        # containerd would compress the layer itself, which takes long. The level 0 only gives it the format.
        layer.write_bytes(gzip.compress(layer.read_bytes(), compresslevel=0))
        tags = [f"localhost/{root.name}:{tag}" for tag in (1, 2)]
        manifest = [{"Config": "image.json", "RepoTags": tags, "Layers": [layer.name]}]
        Path(parts, "manifest.json").write_text(json.dumps(manifest))
        run("tar", "--create", "--file", into / f"{root.name}.tar", "--directory", parts, ".")
