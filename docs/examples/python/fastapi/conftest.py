"""The participants of the cluster that the tests start."""

import os

import pytest


@pytest.fixture(scope="session")
def triumvir_participants():
    server = f"{os.environ.get('PGHOST', 'localhost')}:{os.environ.get('PGPORT', '5432')}"
    return {name: f"postgres://{server}/{name}" for name in ("orders", "stock")}
