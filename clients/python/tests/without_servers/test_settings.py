"""Wrong settings, and addresses at which nobody answers."""

import pytest

from triumvir import Triumvir, Unavailable


def test_without_a_cluster_the_error_names_the_addresses(nobody):
    with pytest.raises(Unavailable, match=f"{nobody}.*refused"):
        Triumvir([nobody], patience=0.1).transact(lambda transaction: None)


def test_settings_are_checked(tmp_path):
    for wrong in (["localhost"], [], ["https://a:1"], "a:1,b"):
        with pytest.raises(ValueError, match="HOST:PORT"):
            Triumvir(wrong)
    assert Triumvir(["http://localhost:7501/", "[::1]:7502"])
    with pytest.raises(ValueError, match=r"ca\.crt does not exist"):
        Triumvir(credentials=tmp_path)


def test_the_error_says_that_a_proxy_is_not_used(monkeypatch, nobody):
    monkeypatch.setenv("http_proxy", f"http://{nobody}")
    with pytest.raises(Unavailable, match=r"(?i)_proxy is not used"):
        Triumvir([nobody], patience=0).transact(lambda transaction: None)


def test_a_token_in_place_of_its_path_is_not_shown():
    with pytest.raises(ValueError, match="the token itself") as raised:
        Triumvir(token_file="eyJ" + "secret" * 100)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("content", [None, " \n", "secret\nx: y", "secret\u00e9", "secret" * 20_000], ids=range(5))
def test_an_unusable_file_is_named(content, tmp_path, monkeypatch):
    file = tmp_path / "own"
    if content is not None:
        file.write_bytes(content.encode())
    with pytest.raises(ValueError, match=f"token file: {file} ") as raised:
        Triumvir(token_file=file)
    assert "secret" not in str(raised.value)
    monkeypatch.setenv("TRIUMVIR_TOKEN_FILE", str(file))
    client = Triumvir()
    with pytest.raises(ValueError, match=f"token file: {file} "):
        client.transact(lambda _: client.saga("order").start(1))


def test_variables_without_the_prefix_name_their_successors(tmp_path, monkeypatch):
    monkeypatch.delenv("TRIUMVIR_REPLICAS", raising=False)
    monkeypatch.setenv("REPLICAS", "127.0.0.1:1,127.0.0.1:2")
    with pytest.raises(ValueError, match="rename it to TRIUMVIR_REPLICAS"):
        Triumvir().transact(lambda transaction: None)
    (tmp_path / "ca.crt").touch()
    monkeypatch.setenv("CREDENTIALS", str(tmp_path))
    with pytest.raises(ValueError, match="rename it to TRIUMVIR_CREDENTIALS"):
        Triumvir()


@pytest.mark.parametrize("own", ["3", "web:two"])
def test_variables_of_the_application_are_not_taken(own, monkeypatch):
    monkeypatch.delenv("TRIUMVIR_REPLICAS", raising=False)
    monkeypatch.setenv("CREDENTIALS", '{"key": "made-up-secret"}')
    monkeypatch.setenv("REPLICAS", own)
    assert Triumvir()._cluster.replicas.current() == "127.0.0.1:7501"
