"""A Django project with a query cache, which changes Django for good. `test_django_caches.py` runs it."""

import os
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from unittest import mock

import django
import servers
from django.conf import settings
from django.db import connections, models
from django.db import transaction as plain
from gateway import gateway

from triumvir import NotPrepared, Refused, Triumvir, Unknown
from triumvir.django import atomic, client, current
from triumvir.one_phase.table import CommitTable, statements
from triumvir.sql.standby import Standby

APP, REDIS, REPLICA = sys.argv[1:]
SERVER = {key.upper(): value for key, value in servers.MYSQL.items() if servers.IS_MYSQL}
ENGINE = f"triumvir.django.backends.{'mysql' if servers.IS_MYSQL else 'postgresql'}"
LONG = 90

settings.configure(
    INSTALLED_APPS=[APP, "servers"],
    CACHEOPS_REDIS=REDIS,
    CACHEOPS={"servers.*": {"ops": "all", "timeout": 900}},
    CACHALOT_DATABASES=["default", "orders"],
    DATABASES={
        "orders": {"ENGINE": ENGINE, "NAME": "orders", **SERVER},
        "default": {"ENGINE": ENGINE, "NAME": "stock", **SERVER},
    },
    TRIUMVIR={"databases": {"orders": "orders", "default": "stock"}},
)
django.setup()
other_request, lost_answers = ThreadPoolExecutor(1), []


class Counter(models.Model):
    id = models.IntegerField(primary_key=True)
    n = models.IntegerField()

    class Meta:
        app_label, db_table = "servers", "counters"


def read():
    return Counter.objects.get(id=1).n


def increment(*_):
    counter = Counter.objects.get(id=1)
    counter.n += 1
    counter.save()
    return read()


def refuse():
    current().add("keys", operations=[{"expect": {"key": "absent", "value": 1}}])


@contextmanager
def adding(number):
    """Afterwards, the database and the caches of both threads must have added that much."""
    expected = other_request.submit(read).result() + number
    yield expected
    found = servers.query("stock", "select n from counters")[0][0], read(), other_request.submit(read).result()
    assert found == (expected,) * 3, (found, expected)


def blocks():
    with adding(1), plain.atomic(), plain.atomic():
        increment()
    seen = []
    with adding(1) as expected, atomic():
        increment()
        plain.on_commit(lambda: seen.append(other_request.submit(read).result()))
    assert seen == [expected]
    with adding(0), suppress(Refused), atomic():
        increment()
        refuse()
    with adding(1), suppress(Unknown), atomic():
        increment()
        lost_answers.append((500, {"applied": "unknown", "retry": "no"}))
    with adding(2), atomic():
        with suppress(OSError), atomic():
            increment()
            raise OSError
        with plain.atomic("orders"):
            increment()
        plain.savepoint("orders")
        increment()
    with adding(1), client().begin():
        atomic(increment)()
        read()
    with adding(1), suppress(OSError), client().begin():
        atomic(read)()
        with client().independent():
            increment()
        raise OSError


def steps():
    saga = client().saga(kind := uuid.uuid4().hex)
    saga.step(name="a", timeout=LONG)(atomic(increment))
    if not servers.IS_MYSQL:
        # In MariaDB and MySQL, this user may not create the table of markers.
        saga.local("default", name="b", timeout=LONG)(increment)
    with adding(2 - servers.IS_MYSQL), saga.working(1, lease=LONG):
        Triumvir([REPLICA]).saga(kind).start(1).wait(LONG)


def adopted():
    for host in connections:
        with adding(0), suppress(Refused), plain.atomic(host), atomic():
            increment()
            refuse()
        with adding(0), suppress(NotPrepared), plain.atomic(host):
            atomic(increment)()
            with suppress(OSError), plain.atomic(host, savepoint=False):
                raise OSError
        with adding(1), plain.atomic(host), atomic():
            increment()


def one_phase():
    def without_answer(self, session, steps):
        yield from steps
        raise ConnectionResetError

    def commit():
        with atomic("default") as transaction:
            increment()
        assert transaction.id.startswith("stock/")

    servers.query("stock", "drop table if exists triumvir_commit")
    servers.query("stock", *statements()["mariadb" if servers.IS_MYSQL else "postgres"]["create"])
    if servers.IS_MYSQL:
        servers.query("stock", "grant delete on triumvir_commit to shop")
    settings.TRIUMVIR["one_phase"] = True
    client.cache_clear()
    with adding(1):
        commit()
    with mock.patch.object(Standby, "commit", without_answer):
        with adding(1):
            commit()
        with mock.patch.object(CommitTable, "settle", side_effect=Unknown), adding(1), suppress(Unknown):
            commit()


def before(path, _):
    """Another request reads the row between the PREPARE and the decision."""
    if path.endswith("/commit"):
        other_request.submit(read).result()


def after(path, answer):
    return lost_answers.pop() if lost_answers and path.endswith("/commit") and answer[0] == 200 else answer


with gateway(REPLICA, after, before) as (os.environ["TRIUMVIR_REPLICAS"], _):
    blocks()
    steps()
    if not servers.IS_MYSQL:
        adopted()
    one_phase()
