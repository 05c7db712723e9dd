"""Does what docs/use/http.md warns of, with each Python framework, and checks what happens."""

import asyncio
import sys
import uuid
from contextlib import closing
from pathlib import Path

import asyncpg
import psycopg
import psycopg2
from django.conf import settings
from django.db import DatabaseError, connections, transaction
from sqlalchemy import create_engine, text
from sqlalchemy.orm import Session

sys.path.insert(0, str(Path(__file__).parents[1] / "others"))

from plain import post

engine = create_engine("postgresql+psycopg:///orders")
orders = {"ENGINE": "django.db.backends.postgresql", "NAME": "orders"}
settings.configure(DATABASES={"default": {}, "orders": orders})

INSERT = "insert into placed_orders values (%d, 'trap')"
observer = psycopg.connect(dbname="orders", autocommit=True)
numbers = iter(range(1000, 2000))


class Attempt:
    """An order that is not placed as it should be."""

    def __init__(self) -> None:
        self.number = next(numbers)
        self.insert = INSERT % self.number
        self.gid = f"trap/{uuid.uuid4()}"
        self.prepare = f"PREPARE TRANSACTION '{self.gid}'"

    def expect(self, *, visible: bool, prepared: bool) -> None:
        """Checks what is in the database, and removes it."""
        query = "select from placed_orders where number = %s"
        found = observer.execute(query, [self.number]).rowcount == 1
        query = "select from pg_prepared_xacts where gid = %s"
        is_prepared = observer.execute(query, [self.gid]).rowcount == 1
        assert (found, is_prepared) == (visible, prepared), (found, is_prepared)
        if is_prepared:
            observer.execute(f"ROLLBACK PREPARED '{self.gid}'")
        observer.execute("delete from placed_orders where number = %s", [self.number])


def autocommit() -> None:
    """Without a transaction, the row stays, nothing is prepared, and there is no error."""
    attempt = Attempt()
    with psycopg.connect(dbname="orders", autocommit=True) as connection:
        connection.execute(attempt.insert)
        tags = [connection.execute(attempt.prepare).statusmessage]
    attempt.expect(visible=True, prepared=False)

    attempt = Attempt()
    with closing(psycopg2.connect(dbname="orders")) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(attempt.insert)
        cursor.execute(attempt.prepare)
        tags.append(cursor.statusmessage)
    attempt.expect(visible=True, prepared=False)

    async def without_transaction(attempt: Attempt) -> str:
        connection = await asyncpg.connect(database="orders")
        await connection.execute(attempt.insert)
        tag = await connection.execute(attempt.prepare)
        await connection.close()
        return tag

    attempt = Attempt()
    tags.append(asyncio.run(without_transaction(attempt)))
    attempt.expect(visible=True, prepared=False)

    attempt = Attempt()
    autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
    with autocommit.connect() as connection:
        connection.execute(text(attempt.insert))
        connection.execute(text(attempt.prepare))
    attempt.expect(visible=True, prepared=False)

    attempt = Attempt()
    with connections["orders"].cursor() as cursor:
        cursor.execute(attempt.insert)
        cursor.execute(attempt.prepare)
        tags.append(cursor.statusmessage)
    attempt.expect(visible=True, prepared=False)

    assert tags == ["ROLLBACK"] * 4, tags


def failed_transaction() -> None:
    """If the application ignores an error, nothing is prepared, and there is no other error."""
    attempt = Attempt()
    with psycopg.connect(dbname="orders") as connection:
        connection.execute(attempt.insert)
        try:
            connection.execute("select 1 / 0")
        except psycopg.Error:
            pass
        assert connection.execute(attempt.prepare).statusmessage == "ROLLBACK"
    attempt.expect(visible=False, prepared=False)


def statement_after_prepare() -> None:
    """A statement after PREPARE TRANSACTION in the same block is committed by itself."""
    attempt, late = Attempt(), Attempt()
    with psycopg.connect(dbname="orders") as connection:
        connection.execute(attempt.insert)
        connection.execute(attempt.prepare)
        connection.execute(late.insert)
    attempt.expect(visible=False, prepared=True)
    late.expect(visible=True, prepared=False)

    attempt, late = Attempt(), Attempt()
    with Session(engine) as session, session.begin():
        session.execute(text(attempt.insert))
        session.execute(text(attempt.prepare))
        session.execute(text(late.insert))
    attempt.expect(visible=False, prepared=True)
    late.expect(visible=True, prepared=False)

    attempt, late = Attempt(), Attempt()
    with transaction.atomic(using="orders"), connections["orders"].cursor() as cursor:
        cursor.execute(attempt.insert)
        cursor.execute(attempt.prepare)
        cursor.execute(late.insert)
    attempt.expect(visible=False, prepared=True)
    late.expect(visible=True, prepared=False)


def inner_atomic_block() -> None:
    """In an inner `atomic` block of Django, the work is prepared, but the block ends with an error."""
    attempt = Attempt()
    try:
        with transaction.atomic(using="orders"):
            with transaction.atomic(using="orders"):
                with connections["orders"].cursor() as cursor:
                    cursor.execute(attempt.insert)
                    cursor.execute(attempt.prepare)
    except DatabaseError as error:
        assert "savepoint" in str(error), error
    else:
        raise AssertionError("no error")
    attempt.expect(visible=False, prepared=True)


def hooks() -> None:
    """Django's hooks run when the work is prepared, which is before the decision."""
    attempt, ran = Attempt(), []
    with transaction.atomic(using="orders"), connections["orders"].cursor() as cursor:
        transaction.on_commit(lambda: ran.append("hook"), using="orders")
        cursor.execute(attempt.insert)
        cursor.execute(attempt.prepare)
    assert ran == ["hook"]
    attempt.expect(visible=False, prepared=True)


def two_phase_commit_of_the_driver() -> None:
    """SQLAlchemy rolls the prepared work back when the connection returns to the pool. With
    psycopg, the `with` block fails."""
    attempt = Attempt()
    with engine.connect() as connection:
        with connection.begin_twophase(attempt.gid) as two_phase:
            connection.execute(text(attempt.insert))
            two_phase.prepare()
            query = "select from pg_prepared_xacts where gid = %s"
            assert observer.execute(query, [attempt.gid]).rowcount == 1
            connection.close()
    attempt.expect(visible=False, prepared=False)

    attempt = Attempt()
    try:
        with psycopg.connect(dbname="orders") as connection:
            connection.tpc_begin(attempt.gid)
            connection.execute(attempt.insert)
            connection.tpc_prepare()
    except psycopg.ProgrammingError as error:
        assert "two-phase" in str(error), error
    else:
        raise AssertionError("no error")
    attempt.expect(visible=False, prepared=True)


def missing_participant() -> None:
    """A participant that prepared nothing: the commit is refused, and says so."""
    txn = post("", {"participants": ["orders"]})[1]["id"]
    status, answer = post(f"/{txn}/commit", {"parts": [{"at": "orders", "prepared": True}]})
    assert (status, answer["retry"], answer["cause"]["word"]) == (409, "no", "not-prepared"), answer


autocommit()
failed_transaction()
statement_after_prepare()
inner_atomic_block()
hooks()
two_phase_commit_of_the_driver()
missing_participant()
