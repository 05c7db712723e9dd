"""A session whose write was refused as read-only is not used again. The server is shared, so only one is demoted."""

from contextlib import nullcontext, suppress

import psycopg
import psycopg2
import psycopg_pool
import pytest
import servers
import stacks
from django.db import DatabaseError
from django.db import transaction as plain
from servers import IS_MYSQL, numbers
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from test_contract import SESSIONS, Order, having

from triumvir import Triumvir
from triumvir.django import atomic

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
postgres = pytest.mark.skipif(IS_MYSQL, reason="only PostgreSQL has this")
DEMOTE = f"set session {'' if IS_MYSQL else 'characteristics as'} transaction read only"


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = "t"
    n: Mapped[int] = mapped_column(primary_key=True)


def execute(stack, database, *statements):
    async def send():
        async with stack.alone(database) as connection:
            for statement in statements:
                await stack.execute(connection, statement)
            if statements[-1] == "commit":
                await stack.call(connection, "commit")

    stack.run(send())


def recovers(stack):
    (order := Order(stack)).place()
    return order.is_placed()


# The pool of asyncpg would reset the setting.
@having([stack for stack in stacks.DRIVERS if not isinstance(stack, stacks.AsyncpgPool)])
def test_a_connection_that_is_lent_again(stack):
    execute(stack, "orders", DEMOTE, "commit")
    with pytest.raises(Exception, match=r"(?i)read.only"):
        Order(stack).place()
    assert recovers(stack)


@having(SESSIONS)
def test_a_session_whose_flush_gives_the_connection_back(stack):
    async def work(transaction):
        async with stack.at(transaction, "orders") as session:
            session.add(Row(n=next(numbers)))

    execute(stack, "orders", DEMOTE, "commit")
    with pytest.raises(Exception, match=r"(?i)read.only"):
        Order(stack).place(work)
    assert recovers(stack)


@postgres
def test_a_pool_that_takes_closed_connections_back():
    with psycopg_pool.ConnectionPool("dbname=orders", min_size=1, close_returns=True) as pool:
        with pool.connection() as orders:
            orders.execute(DEMOTE)
        with psycopg.connect(dbname="stock") as stock:
            client = Triumvir(databases={"orders": pool, "stock": lambda: nullcontext(stock)})
            with pytest.raises(psycopg.errors.ReadOnlySqlTransaction), client.begin() as transaction:
                with transaction.at("stock"), transaction.at("orders") as handle:
                    handle.execute("insert into t values (0)")
            assert orders.closed
            with pool.connection() as orders:
                assert orders.execute("show transaction_read_only").fetchone() == ("off",)


@postgres
def test_the_rollback_of_a_closed_connection_does_not_hide_the_refusal():
    with psycopg2.connect(dbname="orders") as orders:
        orders.cursor().execute(DEMOTE)
    client = Triumvir(databases={"orders": lambda: orders})
    with pytest.raises(psycopg2.errors.ReadOnlySqlTransaction), client.begin() as transaction:
        with transaction.at("orders") as handle:
            handle.cursor().execute("insert into t values (0)")
    assert orders.closed


@postgres
@having(stacks.DJANGO)
@pytest.mark.parametrize("database", servers.DATABASES)
@pytest.mark.parametrize("between", [nullcontext, plain.atomic])
def test_a_transaction_that_django_has_begun(stack, database, between):
    execute(stack, database, DEMOTE)
    with pytest.raises(DatabaseError, match="read-only"), plain.atomic("orders"), between("orders"), atomic():
        execute(stack, database, "insert into t values (0)")
    assert recovers(stack)


@having(stacks.DJANGO)
def test_a_refusal_that_is_caught_in_a_block_of_django(stack):
    execute(stack, "orders", DEMOTE)
    with pytest.raises(LookupError), atomic():
        with suppress(DatabaseError), atomic():
            execute(stack, "orders", "insert into t values (0)")
        raise LookupError
    assert recovers(stack)
