"""For tests of applications: a cluster on this machine, and a fake one without processes.

pytest has both as fixtures: `triumvir_cluster` and `triumvir_fake`.
"""

from .cluster import LocalCluster
from .fake import Fake

__all__ = ["Fake", "LocalCluster"]
