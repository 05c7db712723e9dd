"""For tests of applications: the engine in one process, a cluster of three, and a fake for transactions.

pytest has them as fixtures: `triumvir_server`, `triumvir_cluster` and `triumvir_fake`.
"""

from .cluster import LocalCluster
from .fake import Fake
from .server import TestServer

__all__ = ["Fake", "LocalCluster", "TestServer"]
