"""Tokens and certificates that change while a client runs, with one real replica that trusts the test's issuer."""

import asyncio
import base64
import json
import logging
import os
import shutil
import ssl
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from servers import until

from triumvir import AsyncTriumvir, Error, Refused, Triumvir, Unavailable, Unknown
from triumvir.testing import LocalCluster
from triumvir.testing.cluster import WithoutToken, leased_ports, program

ISSUER = "https://issuer.test"
CONFIG = f"""
[issuer.test]
url = "{ISSUER}"
audience = "triumvir"
keys_file = "keys.json"

[[issuer.test.rule]]
claims = {{ sub = "web" }}
role = "client"
"""
LONG = 90
DENIAL = {"code": "TV0053", "applied": "not-applied", "retry": "no"}


def encoded(data):
    raw = data if isinstance(data, bytes) else json.dumps(data).encode()
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


class Replica:
    def __init__(self, directory, port):
        self.directory, self.grpc, self.replicas = directory, f"127.0.0.1:{port}", [f"127.0.0.1:{port + 100}"]
        self.run(program(), "cert", "init", "certs", "--replicas", f"1={self.grpc}", "--clients", "web")
        self.run("openssl", "genrsa", "-out", "issuer.key", "2048")
        modulus = self.run("openssl", "rsa", "-in", "issuer.key", "-noout", "-modulus").decode().partition("=")[2]
        key = {"kty": "RSA", "kid": "1", "e": "AQAB", "n": encoded(bytes.fromhex(modulus))}
        (directory / "keys.json").write_text(json.dumps({"keys": [key]}))
        (directory / "server.toml").write_text(CONFIG)

    def run(self, *command, input=b""):
        own = {"cwd": self.directory, "env": {"PATH": os.environ["PATH"]}, "stdout": subprocess.PIPE}
        return subprocess.run(command, input=input, check=True, **own).stdout

    def token(self, seconds=3600):
        claims = {"iss": ISSUER, "aud": "triumvir", "sub": "web", "exp": int(time.time()) + seconds, "jti": unique()}
        text = f"{encoded({'alg': 'RS256', 'kid': '1'})}.{encoded(claims)}"
        signature = self.run("openssl", "dgst", "-sha256", "-sign", "issuer.key", input=text.encode())
        return f"{text}.{encoded(signature)}"

    def issue(self, client, into):
        self.run(program(), "cert", "issue", "certs", "client", client, "--into", into)

    def revoke(self, certificate):
        where = ["--replicas", self.grpc, "--tls", "certs/operator-admin"]
        self.run(program(), "access", "revoke", "--certificate", certificate, "--because", "a test", *where)


@contextmanager
def running(own):
    """Begins when a client with a certificate has committed."""
    flags = ["--replica=1", f"--initial-cluster=1={own.grpc}", "--tls=certs/replica-1", "--config=server.toml"]
    with subprocess.Popen([program(), "server", *flags], cwd=own.directory, env={}) as server:
        try:
            with closing(Triumvir(own.replicas, own.directory / "certs/client-web", patience=1)) as client:
                assert until(lambda: server.poll() is not None or not failure(client)) and server.poll() is None
            yield own
        finally:
            server.kill()


@pytest.fixture(scope="module")
def replica(tmp_path_factory):
    with leased_ports() as port, running(Replica(tmp_path_factory.mktemp("replica"), port)) as own:
        yield own


@pytest.fixture
def token(replica, tmp_path):
    """A valid one, in a directory with the CA."""
    shutil.copy(replica.directory / "certs/client-web/ca.crt", tmp_path)
    (tmp_path / "token").write_text(replica.token())
    return tmp_path / "token"


def unique():
    return uuid.uuid4().hex


def commit(client):
    order = client.saga("order")
    assert client.transact(lambda _: order.start(unique())).describe().state != "starting"


def failure(client):
    try:
        commit(client)
    except Error as error:
        return error
    return None


def test_a_ca_without_a_key_usage_is_trusted_and_no_other(replica, tmp_path):
    """OpenSSL makes such a CA by default. The replicas accept it, but Python's own settings do not."""
    new = "openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    with leased_ports() as port:
        own = Replica(tmp_path, port)
        own.run(*f"{new} -subj /CN=ca -addext basicConstraints=critical,CA:TRUE -keyout ca.key -out ca.crt".split())
        for role, name in [("replica", "1"), ("client", "web")]:
            into = f"certs/{role}-{name}"
            names = f"subjectAltName=URI:spiffe://triumvir/{role}/{name},IP:127.0.0.1"
            signed = f"-CA ca.crt -CAkey ca.key -addext {names} -addext extendedKeyUsage=serverAuth,clientAuth"
            own.run(*f"{new} -subj /CN={name} {signed} -keyout {into}/tls.key -out {into}/tls.crt".split())
            shutil.copy(tmp_path / "ca.crt", tmp_path / into)
        with running(own):
            commit(Triumvir(own.replicas, tmp_path / "certs/client-web"))
            shutil.copy(replica.directory / "certs/client-web/ca.crt", tmp_path / "certs/client-web")
            stranger = Triumvir(own.replicas, tmp_path / "certs/client-web", patience=1)
            assert "CERTIFICATE_VERIFY_FAILED" in str(failure(stranger))


def test_a_token_rotates_and_an_expired_one_is_refused(replica, token, caplog):
    caplog.set_level(logging.DEBUG, "triumvir")
    client, expired = Triumvir(replica.replicas, token.parent), replica.token(-3600)
    commit(client)
    token.write_text(expired)
    error = until(lambda: failure(client))
    assert type(error) is Refused and error.code == "TV0053" and "expired" in str(error)
    assert expired not in f"{error!r} {vars(error)} {caplog.text}"
    # The refusal makes it read the file at once.
    token.write_bytes(f"\ufeff {replica.token()}\r\n".encode())
    commit(client)


def test_asyncio_takes_the_variable_in_place_of_a_certificate(replica, token, monkeypatch):
    monkeypatch.setenv("TRIUMVIR_TOKEN_FILE", str(token))
    token.write_text(replica.token(-3600))

    async def main():
        client = AsyncTriumvir(replica.replicas, replica.directory / "certs/client-web")

        async def start(_):
            await client.saga("order").start(unique())

        with pytest.raises(Refused, match="expired"):
            await client.transact(start)
        token.write_text(replica.token())
        await client.transact(start)

    asyncio.run(main())


def test_without_a_directory_the_cas_of_the_machine_count(replica, token, monkeypatch):
    with pytest.raises(Unavailable, match=r"CERTIFICATE_VERIFY_FAILED|timed out"):
        commit(Triumvir(replica.replicas, token_file=token, patience=0))
    monkeypatch.setenv("SSL_CERT_FILE", str(token.parent / "ca.crt"))
    commit(Triumvir(replica.replicas, token_file=token))


def test_the_last_good_token_outlasts_a_rewrite(replica, token, caplog):
    client = Triumvir(replica.replicas, token.parent)
    token.write_text("")
    assert until(lambda: commit(client) or f"{token} is empty" in caplog.text)
    commit(client)


def test_a_token_is_not_sent_in_clear_text(token):
    with pytest.raises(ValueError, match="http://b:2: a token is never sent in clear text"):
        Triumvir(["a:1", "http://b:2"], token.parent)


def test_a_local_cluster_needs_no_token(monkeypatch):
    # The cluster that the other tests share may still run, and would keep the variable unset.
    monkeypatch.setattr("triumvir.testing.cluster.without_token", WithoutToken())
    monkeypatch.setenv("TRIUMVIR_TOKEN_FILE", "missing")
    with LocalCluster({"keys": "kv"}) as cluster:
        commit(Triumvir(cluster.replicas))
    assert os.environ["TRIUMVIR_TOKEN_FILE"] == "missing"


def test_a_worker_and_a_wait_go_on_after_a_new_token(replica, token, caplog, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.base.END_WAIT", 0.1)
    video, calls, may_end = Triumvir(replica.replicas, token.parent).saga(unique()), [], threading.Event()

    @video.call(timeout=LONG)
    def encode(call):
        calls.append(call)
        while not may_end.wait(0.01):
            call.heartbeat()

    reasons = ("retries its claim", "refuses its heartbeats", "the wait for")
    saga = video.start(1)
    with ThreadPoolExecutor() as pool, video.working(2, lease=LONG):
        try:
            end = pool.submit(saga.wait, LONG)
            assert until(lambda: calls)
            token.write_text(replica.token(-3600))
            assert until(lambda: all(reason in caplog.text for reason in reasons))
        finally:
            token.write_text(replica.token())
            may_end.set()
        assert (end.result(), len(calls)) == ("done", 1)
        assert video.start(2).wait(LONG) == "done"
    assert len([one for one in caplog.messages if "expired" in one]) == len(reasons)


def test_open_connections_do_not_keep_a_replaced_or_revoked_certificate(replica, tmp_path):
    replica.issue("renewed", tmp_path)
    (tmp_path / "token").write_text("beside a certificate, it is ignored")
    client = Triumvir(replica.replicas, tmp_path)
    commit(client)
    replica.revoke(tmp_path)
    assert until(lambda: failure(client)).code == "TV0053"
    replica.issue("renewed", tmp_path)
    commit(client)
    replica.issue("renewed=saga.other", tmp_path)
    assert until(lambda: failure(client)).code == "TV0053"


@contextmanager
def gateway(replica, answer):
    """A server with the replica's certificate. `answer` gets the header with the token."""

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            status, document = answer(self.headers["Authorization"])
            self.send_response_only(status)
            self.send_header("Content-Length", str(len(body := json.dumps(document).encode())))
            self.end_headers()
            with suppress(OSError):
                self.wfile.write(body)

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(*(replica.directory / "certs/replica-1" / name for name in ("tls.crt", "tls.key")))
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield [f"127.0.0.1:{server.server_port}"]
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    ("first", "error", "requests"), [((401, DENIAL), Refused, 2), ((401, {}), Unknown, 1), ((502, {}), Unknown, 3)]
)
def test_a_new_token_gets_one_more_try_and_ends_no_doubt(replica, token, first, error, requests):
    seen = []

    def answer(header):
        seen.append(header)
        token.write_text(str(len(seen)))
        return first if len(seen) == 1 else (401, DENIAL)

    with gateway(replica, answer) as address, pytest.raises(error):
        Triumvir(address, token.parent).saga("order").start(1)
    assert len(seen) == requests and (requests == 1 or seen[-1] == f"Bearer {requests - 1}")
