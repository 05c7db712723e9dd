"""`atomic` over several databases of a Django project, in place of `django.db.transaction.atomic`.

    @atomic("orders", "stock")
    def place_order(number, item):
        Order.objects.create(number=number, item=item)
        Item.objects.filter(name=item).update(in_stock=F("in_stock") - 1)

The `ENGINE` of each database is `triumvir.django.backends.postgresql` or `triumvir.django.backends.mysql`.

The setting `TRIUMVIR` may have the arguments of `triumvir.Triumvir`, such as `{"replicas": ["10.0.0.1:7501"]}`. Its key
`databases` maps aliases in DATABASES to the names of participants. Without it, they have the same names. With
`"prompt": True`, the rows of a dead process are freed after two seconds also if its block would not be retried.
"""

from .atomic import atomic, current
from .checks import AtomicRequests  # noqa: F401
from .middleware import AtomicRequestsMiddleware, non_atomic_requests
from .mixin import BackendMixin
from .settings import client

__all__ = [
    "AtomicRequestsMiddleware",
    "BackendMixin",
    "atomic",
    "client",
    "current",
    "non_atomic_requests",
]
