"""Stands in for cert-manager: makes with OpenSSL what the Certificates ask for, and nothing more."""

import base64
from pathlib import Path

from control import Control, Json, run

USAGES = {"server auth": "serverAuth", "client auth": "clientAuth"}


def issue_missing(control: Control, secrets: dict[str, Json]) -> None:
    for certificate in control.all("certificates", "cert-manager.io").values():
        spec = certificate["spec"]
        if spec["secretName"] in secrets:
            continue
        issuer = control.all("issuers", "cert-manager.io").get(spec["issuerRef"]["name"])
        if issuer is None:
            continue
        ca = issuer["spec"].get("ca", {}).get("secretName")
        if ca is None or ca in secrets:
            files = _issue(spec, ca)
            data = {name: base64.b64encode(path.read_bytes()).decode() for name, path in files.items()}
            control.call("POST", "secrets", {"metadata": {"name": spec["secretName"]}, "data": data})


def _issue(spec: Json, ca: str | None) -> dict[str, Path]:
    assert (spec["privateKey"]["algorithm"], spec["privateKey"]["size"]) == ("ECDSA", 256)
    key, certificate = Path(f"{spec['secretName']}.key"), Path(f"{spec['secretName']}.crt")
    line = ["openssl", "req", "-x509", "-config", "/dev/null", "-nodes", "-subj", f"/CN={spec['commonName']}"]
    line += ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "90"]
    extensions = [f"basicConstraints=critical,CA:{'TRUE' if spec.get('isCA') else 'FALSE'}"]
    if spec.get("isCA"):
        extensions.append("keyUsage=critical,digitalSignature,keyEncipherment,keyCertSign")
    if ca is not None:
        line += ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"]
        names = [f"URI:{uri}" for uri in spec["uris"]] + [f"DNS:{host}" for host in spec.get("dnsNames", [])]
        usages = [USAGES[usage] for usage in spec["usages"] if usage in USAGES]
        extensions += [f"subjectAltName={','.join(names)}", f"extendedKeyUsage={','.join(usages)}"]
    run(*line, *(f"-addext={one}" for one in extensions), "-keyout", key, "-out", certificate)
    return {"tls.key": key, "tls.crt": certificate, "ca.crt": certificate if ca is None else Path(f"{ca}.crt")}
