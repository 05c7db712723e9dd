"""`cargo xtask release` and tests/clients/plain.rs run this in a new environment with only the package and pytest."""

import pytest

from triumvir import Triumvir
from triumvir.one_phase import table


@pytest.fixture(scope="session")
def triumvir_participants():
    return {"orders": "kv", "stock": "kv"}


def test_the_package_has_the_program_the_client_and_the_fixture(triumvir_cluster):
    triumvir = Triumvir()
    with triumvir.begin() as transaction:
        transaction.add("orders", operations=[{"put": {"key": "42", "value": "book"}}])
        transaction.add("stock", operations=[{"add": {"key": "book", "delta": -1}}])
    assert triumvir.abort(transaction.id) == "committed"


def test_the_package_has_its_data():
    assert table.statements().keys() == {"postgres", "mariadb"}
