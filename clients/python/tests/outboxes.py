"""Tables for outboxes, and clusters that relay them."""

import importlib

import servers

TABLES = importlib.import_module("triumvir.django.outbox.migrations.0001_initial").TABLES


def create_table(database):
    servers.query(database, "drop table if exists triumvir_outbox")
    servers.query(database, TABLES["mysql" if servers.IS_MYSQL else "postgresql"])
    if servers.IS_MYSQL:
        servers.query(database, "grant delete on triumvir_outbox to shop")
