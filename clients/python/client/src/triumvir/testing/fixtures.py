"""The fixtures for pytest. It finds them as soon as this package is installed."""

from collections.abc import Iterator, Mapping

import pytest

from .cluster import LocalCluster, as_default
from .fake import Fake
from .server import TestServer


@pytest.fixture(scope="session")
def triumvir_participants() -> Mapping[str, str]:
    """The participants of the cluster for the tests. Define this fixture in your conftest.py."""
    raise pytest.UsageError(
        "define a fixture triumvir_participants with scope='session' in conftest.py. It returns the participants, "
        "for example {'orders': 'postgres://localhost/orders', 'stock': 'postgres://localhost/stock'}"
    )


@pytest.fixture(scope="session")
def triumvir_cluster(triumvir_participants: Mapping[str, str]) -> Iterator[LocalCluster]:
    """A cluster on this machine for all tests. Clients without `replicas` use it."""
    with LocalCluster(triumvir_participants) as cluster, as_default(cluster.replicas):
        yield cluster


@pytest.fixture
def triumvir_server_participants() -> Mapping[str, str]:
    """The participants of the test server. Override this fixture if your tests commit in their databases."""
    return {}


@pytest.fixture
def triumvir_server(triumvir_server_participants: Mapping[str, str]) -> Iterator[TestServer]:
    """The real engine for this test alone, with a clock that the test can move. Clients without `replicas` use it."""
    with TestServer(triumvir_server_participants) as server:
        yield server


@pytest.fixture
def triumvir_fake() -> Iterator[Fake]:
    """Takes the place of the cluster in this test, without processes."""
    with Fake() as fake:
        yield fake
