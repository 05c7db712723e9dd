"""Tables for outboxes, and clusters that relay them."""

import importlib
import uuid
from contextlib import contextmanager

import servers

from triumvir.testing import LocalCluster

TABLES = importlib.import_module("triumvir.django.outbox.migrations.0001_initial").TABLES


def create_table(database):
    servers.query(database, "drop table if exists triumvir_outbox")
    servers.query(database, TABLES["mysql" if servers.IS_MYSQL else "postgresql"])
    if servers.IS_MYSQL:
        servers.query(database, "grant delete on triumvir_outbox to shop")


@contextmanager
def relayed(destination, **participants):
    """Yields a cluster, and the name of a new database whose outbox it relays."""
    database = f"outbox{uuid.uuid4().hex}"
    servers.query("orders", f"create database {database}")
    create_table(database)
    with LocalCluster({"orders": servers.url(database), **participants}, {"orders": [destination]}) as cluster:
        yield cluster, database


def undelivered(database):
    """Waits for the relay, and returns the rows that it has left."""
    servers.until(lambda: not servers.query(database, "select 1 from triumvir_outbox where state = 'ready'"))
    return servers.query(database, "select state, error from triumvir_outbox")
