"""The certificate of the application, for encrypted clusters."""

from __future__ import annotations

import os
import ssl
from pathlib import Path


class Credentials:
    """A folder with `ca.crt`, `tls.crt` and `tls.key`."""

    def __init__(self, folder: str | os.PathLike[str] | None) -> None:
        self._folder = folder
        self.context()

    def context(self) -> ssl.SSLContext | None:
        """What a new connection needs, or `None` without encryption. Certificates are replaced while programs run."""
        folder = self._folder or os.environ.get("TRIUMVIR_CREDENTIALS") or older()
        if not folder:
            return None
        authority, certificate, key = (Path(folder, name) for name in ("ca.crt", "tls.crt", "tls.key"))
        for file in (authority, certificate, key):
            if not file.is_file():
                raise ValueError(f"credentials: {file} does not exist")
        context = ssl.create_default_context(cafile=authority)
        context.load_cert_chain(certificate, key)
        return context


def older() -> str | None:
    """The variable `CREDENTIALS`, unless the application has its own of this name, which may be a secret."""
    folder = os.environ.get("CREDENTIALS")
    return folder if folder and os.path.isfile(os.path.join(folder, "ca.crt")) else None
