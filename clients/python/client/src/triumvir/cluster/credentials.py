"""The certificate or the token of the application, for encrypted clusters. Both are replaced while programs run."""

import codecs
import logging
import os
import re
import ssl
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from .replicas import in_clear_text

log = logging.getLogger("triumvir")

TOKEN_VARIABLE = "TRIUMVIR_TOKEN_FILE"
VARIABLES = (TOKEN_VARIABLE, "TRIUMVIR_CREDENTIALS")
# After so many seconds, the next request reads the files again.
READ_EVERY = 1.0
TOKEN_MAX = 65_536
TOKEN = re.compile(rb"[!-~]+")


@dataclass(frozen=True, repr=False)
class Access:
    """What one request uses."""

    tls: ssl.SSLContext | None = field(default=None, compare=False)
    files: tuple[bytes, ...] | None = None
    """The contents from which `tls` was made. A connection serves only requests with the same."""
    token: str | None = None


class Files:
    """A directory with `ca.crt`, and a certificate or a token. What was last usable outlasts a rewrite."""

    def __init__(self, directory: str | os.PathLike[str] | None, token_file: str | os.PathLike[str] | None) -> None:
        # The program may change its working directory.
        self._token = Path(token_file).absolute() if token_file else None
        self._tls: list[Path] = []
        if directory:
            names = ("ca.crt", "tls.crt", "tls.key", "token")
            authority, certificate, key, token = (Path(directory, name).absolute() for name in names)
            if not self._token and token.exists() and not (certificate.exists() or key.exists()):
                self._token = token
            self._tls = [authority] if self._token else [authority, certificate, key]
        self._read, self._complaint = time.monotonic(), ""
        self._access = Access()
        if self._tls or self._token:
            self._access = Access(*self._read_tls(), self._read_token())

    def current(self, *, at_once: bool) -> Access:
        last, now = self._access, time.monotonic()
        if not (last.tls and (at_once or now - self._read >= READ_EVERY)):
            return last
        self._read = now
        tls, files, token, complaints = last.tls, last.files, last.token, []
        try:
            tls, files = self._read_tls()
        except ValueError as error:
            complaints.append(str(error))
        try:
            token = self._read_token()
        except ValueError as error:
            complaints.append(str(error))
        before, self._complaint = self._complaint, "; ".join(complaints)
        if complaints and self._complaint != before:
            log.warning("keeping the last usable credentials: %s", self._complaint)
        self._access = access = Access(tls, files, token)
        return access

    def _read_tls(self) -> tuple[ssl.SSLContext, tuple[bytes, ...]]:
        last, files = self._access, tuple(read("credentials", file) for file in self._tls)
        if last.tls and files == last.files:
            return last.tls, files
        try:
            context = ssl.create_default_context(cafile=self._tls[0] if files else None)
            if files:
                # The replicas accept a CA without a key usage, which OpenSSL makes by default. This also drops the
                # other strict checks of a certificate's form. Signatures, dates and host names are still verified.
                context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            if not self._token:
                context.load_cert_chain(self._tls[1], self._tls[2])
        except OSError as error:
            raise ValueError(f"credentials: {', '.join(map(str, self._tls))} cannot be used: {error}") from None
        return context, files

    def _read_token(self) -> str | None:
        if not self._token:
            return None
        if self._token.name.startswith("eyJ") and not os.path.exists(self._token):  # Every JWT begins like this.
            raise ValueError("token file: its setting has the token itself, and must have a path")
        content = read("token file", self._token, TOKEN_MAX + 1)
        token = content.removeprefix(codecs.BOM_UTF8).strip()
        if not token:
            raise ValueError(f"token file: {self._token} is empty")
        if len(content) > TOKEN_MAX or not TOKEN.fullmatch(token):
            raise ValueError(
                f"token file: {self._token} must have one token of at most 64 KiB, in ASCII without spaces"
            )
        return token.decode()


class Credentials:
    """The settings `credentials` and `token_file`. Their defaults follow the environment, which tests change."""

    def __init__(
        self,
        directory: str | os.PathLike[str] | None,
        token_file: str | os.PathLike[str] | None = None,
        replicas: Sequence[str] | None = None,
    ) -> None:
        self._directory, self._token_file, self._replicas = directory, token_file, replicas
        self._known: tuple[list[str | None], Files] | None = None
        # A client is often made before a test's cluster or fake, which need no token.
        if token_file or not os.environ.get(TOKEN_VARIABLE):
            self.current()

    def paths(self) -> list[str | None]:
        """The two settings, for another process with the same environment."""
        return [os.path.abspath(path) if path else None for path in (self._directory, self._token_file)]

    def current(self, *, at_once: bool = False) -> Access:
        """Raises `ValueError` as long as the files have never been usable."""
        variables = [os.environ.get(name) for name in VARIABLES]
        if (known := self._known) and known[0] == variables:
            return known[1].current(at_once=at_once)
        if not (directory := self._directory or variables[1]):
            check_unprefixed()
        files = Files(directory, self._token_file or variables[0])
        access = files.current(at_once=False)
        if access.token and (address := in_clear_text(self._replicas)):
            raise ValueError(f"replicas: {address}: a token is never sent in clear text, so leave out http://")
        self._known = variables, files
        return access


def read(what: str, file: Path, most: int = -1) -> bytes:
    try:
        with file.open("rb") as opened:
            return opened.read(most)
    except FileNotFoundError:
        raise ValueError(f"{what}: {file} does not exist") from None
    except OSError as error:
        raise ValueError(f"{what}: {file} cannot be read: {error.strerror}") from None


def check_unprefixed() -> None:
    """The application may have its own variable of this name, which may be a secret."""
    folder = os.environ.get("CREDENTIALS")
    if folder and os.path.isfile(os.path.join(folder, "ca.crt")):
        raise ValueError("the variable CREDENTIALS is not read: rename it to TRIUMVIR_CREDENTIALS")
