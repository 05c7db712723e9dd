"""The distribution `triumvir-client` has no program."""

import pytest

from triumvir.testing import LocalCluster


def test_a_local_cluster_says_how_to_get_the_program(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr("sysconfig.get_path", lambda _: str(tmp_path))
    with pytest.raises(FileNotFoundError, match="cargo build"), LocalCluster({"keys": "kv"}):
        pass
