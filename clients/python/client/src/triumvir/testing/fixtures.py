"""The fixtures for pytest. It finds them as soon as this package is installed."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import pytest

from .cluster import LocalCluster
from .fake import Fake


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
    with LocalCluster(triumvir_participants) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setenv("REPLICAS", ",".join(cluster.replicas))
        patch.delenv("CREDENTIALS", raising=False)
        patch.delenv("TRIUMVIR_CREDENTIALS", raising=False)
        yield cluster


@pytest.fixture
def triumvir_fake() -> Iterator[Fake]:
    """Takes the place of the cluster in this test, without processes."""
    with Fake() as fake:
        yield fake
