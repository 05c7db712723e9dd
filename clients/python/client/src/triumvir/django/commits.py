"""Reaches the table of one-phase commits through an alias."""

from django.db import connections

from ..base import Client
from ..one_phase.table import CommitTable
from ..registered.bare import Bare, driver_for
from ..registered.driver import Driver
from ..registered.held import Held
from ..steps import Steps


def table_of(client: Client, name: str, alias: str) -> CommitTable:
    """Two aliases of one participant may have different rights."""
    key = f"{name}/{alias}"
    return client._tables.get(key) or client._tables.setdefault(key, CommitTable(name, alias, connect, is_async=False))


def connect(held: Held) -> Steps[Driver]:
    """Takes this thread's connection if that is free, because a pool may have no second one."""
    yield from ()
    own = connections[held.source]
    wrapper = own if not own.in_atomic_block and own.get_autocommit() else connections.create_connection(own.alias)

    def give_back() -> None:
        if wrapper is not own or held.is_spent:
            wrapper.close()

    # This connects, and runs Django's health check.
    wrapper.cursor().close()
    return (driver_for(wrapper.connection) or Bare)(wrapper.connection, give_back)
