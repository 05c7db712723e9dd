"""The outbox with SQLite and mocks."""

import enum
import json
import sqlite3
from contextlib import suppress
from datetime import date, datetime, timedelta, timezone

import pytest
from libraries import need

from triumvir import Outbox

MESSAGE = {"to": "orders", "data": 1}


@pytest.fixture
def lite():
    connection = sqlite3.connect(":memory:")
    connection.execute("create table triumvir_outbox (id integer primary key, at text, part text)")
    return connection


def rows(connection):
    return [
        (at, json.loads(part)) for at, part in connection.execute("select at, part from triumvir_outbox order by id")
    ]


def test_a_session_takes_its_locks_before_the_row():
    need("sqlalchemy")
    from sqlalchemy import create_engine, event
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    class Base(DeclarativeBase):
        pass

    class Item(Base):
        __tablename__ = "items"
        number: Mapped[int] = mapped_column(primary_key=True)

    engine, tables = create_engine("sqlite://"), []
    Base.metadata.create_all(engine)
    with Session(engine) as session:
        session.connection().exec_driver_sql("create table triumvir_outbox (at, part)")
        event.listen(engine, "before_cursor_execute", lambda *sent: tables.append(sent[2].split()[2]))
        session.add(Item(number=1))
        Outbox(session).publish("events", MESSAGE)
    assert tables == ["items", "triumvir_outbox"]
    with pytest.raises(TypeError, match="not a pool, an engine"):
        Outbox(engine)


def test_what_could_never_be_delivered_is_refused_at_once(lite):
    outbox, endless = Outbox(lite), []
    endless.append(endless)

    def publish(**fields):
        return lambda: outbox.publish("events", MESSAGE, {**MESSAGE, **fields})

    for text, wrong in [
        ("not the name", lambda: outbox.publish("saga.order", MESSAGE)),
        ("0 messages", lambda: outbox.publish("events")),
        ("1001 messages", lambda: outbox.publish("events", *[MESSAGE] * 1001)),
        ("argument of its own", lambda: outbox.publish("events", [MESSAGE])),
        ("has `to`", lambda: outbox.publish("events", {"data": 1})),
        ("has `to`", publish(header={})),
        ("`to` must be", publish(to="")),
        ("is None", publish(data=None)),
        ("one of", publish(tombstone=True)),
        ("text or bytes", publish(key=42)),
        ("text or bytes", publish(headers=None)),
        ("cannot hold", publish(data=float("nan"))),
        ("no JSON value", publish(data="\ud800")),
        ("no JSON value", publish(data=endless)),
        ("may have 2097152", publish(data="x" * 2**21)),
        ("kind", lambda: outbox.start("a/b", 1)),
        ("key", lambda: outbox.start("order", "..")),
        ("no JSON value", lambda: outbox.start("order", 1, object())),
        ("may have 16384", lambda: outbox.start("order", 1, "x" * 20_000)),
        ("signal's name", lambda: outbox.signal("order", 1, 'a"')),
        ("needs a time zone", lambda: outbox.publish("events", MESSAGE, not_before=datetime(2030, 1, 1))),
        ("is a datetime", lambda: outbox.start("order", 1, not_before=date(2030, 1, 1))),
    ]:
        with pytest.raises((TypeError, ValueError), match=text):
            wrong()
    outbox.publish(enum.Enum("Name", {"EVENTS": "events"}, type=str).EVENTS, MESSAGE)
    assert lite.execute("select at from triumvir_outbox").fetchall() == [("events",)]


def test_messages_carry_the_current_span(lite):
    outbox, own = Outbox(lite), {**MESSAGE, "headers": {"traceparent": "own"}}
    with need("opentelemetry.sdk.trace").TracerProvider().get_tracer("shop").start_as_current_span("request") as span:
        outbox.publish("events", MESSAGE, own)
    [(_, part)] = rows(lite)
    assert f"-{span.context.trace_id:032x}-{span.context.span_id:016x}-" in part["publish"][0]["headers"]["traceparent"]
    assert (part["publish"][1], list(MESSAGE)) == (own, ["to", "data"])


def test_rows_commit_with_their_transaction(lite):
    outbox = Outbox(lite)
    with suppress(LookupError), lite:
        outbox.start("order", 1)
        raise LookupError
    with lite:
        outbox.start("order", 2, {"item": "book"})
        outbox.signal("order", 2, "paid", 20)
        outbox.publish("events", MESSAGE)
    assert rows(lite) == [
        ("saga.order", {"start": {"key": "2", "input": {"item": "book"}}}),
        ("saga.order", {"signal": {"key": "2", "name": "paid", "value": 20}}),
        ("events", {"publish": [MESSAGE]}),
    ]


def test_a_row_has_its_time(lite):
    lite.execute("alter table triumvir_outbox add column not_before text")
    outbox, zone = Outbox(lite), timezone(timedelta(hours=-9))
    outbox.publish("later", MESSAGE, not_before=datetime(2030, 1, 1, tzinfo=zone))
    outbox.publish("past", MESSAGE, not_before=datetime.min.replace(tzinfo=zone))
    outbox.publish("now", MESSAGE)
    query = "select at from triumvir_outbox where coalesce(not_before, '') < ?"
    assert lite.execute(query, ["2030-01-01 08:59"]).fetchall() == [("past",), ("now",)]
    assert len(lite.execute(query, ["2030-01-01 09:01"]).fetchall()) == 3
