"""Commits in one phase, with PostgreSQL, MariaDB and MySQL. Each driver reaches the server through a proxy."""

import asyncio
import functools
import inspect
import os
import re
import time
import uuid
from contextlib import closing, nullcontext
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import outboxes
import psycopg
import pymysql
import pytest
import servers
import stacks
from django.db import IntegrityError, connections
from django.db import transaction as plain
from django.test import override_settings
from proxy import MARKER, Proxy
from servers import IS_MYSQL, numbers
from stacks import at_once, done

import triumvir.django
from triumvir import AlreadyDone, AsyncOutbox, NotPrepared, Outbox, Triumvir, Unavailable, Unknown, ids
from triumvir.cluster.exchange import Cluster
from triumvir.django.outbox import Outbox as DjangoOutbox
from triumvir.django.settings import Client as DjangoClient
from triumvir.one_phase import table
from triumvir.sql import inbox, standby
from triumvir.testing import TestServer

MINUTE = 60_000
PAGE = (Path(__file__).parents[3] / "docs/use/one-phase.md").read_text(encoding="utf-8")
MIGRATION = re.findall(r"CREATE TABLE triumvir_commit[^;]*", PAGE)[IS_MYSQL]
ALL = [*stacks.REGISTERED, *stacks.DJANGO]
THREADS, DJANGO = stacks.REGISTERED[:1], stacks.DJANGO
ASYNC = [stack for stack in ALL if stack.is_async]
SOME = [*THREADS, *ASYNC[1:2], *DJANGO]
only_postgres = pytest.mark.skipif(IS_MYSQL, reason="only PostgreSQL has readers, warnings and deferred constraints")


def using(chosen):
    """For a test that is a coroutine."""

    def decorate(test):
        @functools.wraps(test)
        def run(app, **others):
            app.stack.run(test(app, **others))

        return pytest.mark.parametrize("app", chosen, indirect=True, ids=lambda stack: stack.name)(run)

    return decorate


@pytest.fixture(scope="module", autouse=True)
def tables(triumvir_cluster):
    for database in servers.DATABASES:
        create_table(database)
    outboxes.create_table("orders")
    servers.query("orders", inbox.MYSQL_TABLE if IS_MYSQL else inbox.POSTGRES_TABLE)


def create_table(database):
    servers.query(database, "drop table if exists triumvir_commit")
    servers.query(database, MIGRATION)
    if IS_MYSQL:
        servers.query(database, "grant delete on triumvir_commit to shop")


def markers(database="orders"):
    """By key, whether the row is a tombstone."""
    return {str(key): bool(aborted) for key, aborted in servers.query(database, "select * from triumvir_commit")}


@pytest.fixture
def proxy(monkeypatch):
    for database in servers.DATABASES:
        servers.query(database, "delete from triumvir_commit")
    address = ("127.0.0.1", servers.MYSQL["port"]) if IS_MYSQL else (os.environ["PGHOST"], int(os.environ["PGPORT"]))
    with closing(Proxy(*address)) as proxy:
        if IS_MYSQL:
            for options in servers.MYSQL, servers.PYMYSQL:
                monkeypatch.setitem(options, "port", proxy.port)
            for database in servers.DATABASES:
                monkeypatch.setitem(connections.settings[database], "PORT", proxy.port)
        else:
            monkeypatch.setenv("PGHOST", "127.0.0.1")
            monkeypatch.setenv("PGPORT", str(proxy.port))
            monkeypatch.setenv("PGSSLMODE", "disable")
        connections.close_all()
        yield proxy


@pytest.fixture
def app(request, proxy, nobody):
    request.param.open()
    app = App(request.param, nobody)
    yield app
    for client in app.clients:
        client.close()
    request.param.close()
    assert servers.left_prepared() == []


class App:
    """An application with one driver. Each attempt at its work has a number of its own."""

    def __init__(self, stack, nobody):
        self.stack, self.nobody, self.clients = stack, nobody, []
        self.is_django = stack in stacks.DJANGO
        self.tried, self.hooks = [], []
        self.alone, self.connected = self.client(), self.client(has_cluster=True)

    def client(self, has_cluster=False, **options):
        new = DjangoClient if self.is_django else self.stack.new_client
        self.clients.append(new(None if has_cluster else [self.nobody], **{"one_phase": True, **options}))
        return self.clients[-1]

    async def run(self, client=None, writes=("orders",), reads=(), then=lambda transaction: None):
        """Returns the transaction's id, which it reads only after the commit."""

        async def work(transaction):
            self.tried.append(next(numbers))
            self.transaction = transaction
            transaction.on_commit(functools.partial(self.hooks.append, self.tried[-1]))
            for database in reads:
                await self.execute("select count(*) from t", database)
            for database in writes:
                await self.execute(f"insert into t values ({self.tried[-1]})", database)
            await done(then(transaction))

        client = client or self.alone
        if self.is_django:
            with mock.patch.object(inspect.getmodule(triumvir.django.atomic), "client", lambda: client):
                triumvir.django.atomic(*reads, *writes)(lambda: at_once(work(triumvir.django.current())))()
        else:
            await self.stack.transact(work, client)
        return self.transaction.id

    async def execute(self, statement, database="orders"):
        async with self.stack.at(self.transaction, database) as connection:
            return await self.stack.execute(connection, statement)

    def written(self, database="orders"):
        """The places of the attempts whose rows are committed."""
        found = servers.rows(self.tried[0])[database]
        return [place for place, number in enumerate(self.tried) if number in found]

    async def check_cluster(self, txn):
        assert await done(self.connected.abort(ids.checked_id(txn))) == "committed"
        assert not any(map(markers, servers.DATABASES))


def key_of(txn, database="orders"):
    name, key = txn.split("/")
    assert (name, uuid.UUID(key).version) == (database, 8)
    return key


@using([*ALL, *stacks.POOLS])
async def test_it_commits_without_a_cluster(app):
    txn = await app.run()
    assert (app.written(), app.hooks, markers()) == ([0], app.tried, {key_of(txn): False})
    assert app.transaction.first_attempt == txn
    assert await done(app.client(one_phase=False).abort(txn)) == "committed"


@using(ALL)
async def test_a_rollback_leaves_nothing(app):
    with pytest.raises(ZeroDivisionError):
        await app.run(then=lambda _: 1 / 0)
    assert (app.written(), app.hooks, markers()) == ([], [], {})


@using(SOME)
async def test_without_the_setting_the_table_is_not_touched(app, proxy):
    await app.check_cluster(await app.run(app.client(has_cluster=True, one_phase=False)))
    assert app.written() == [0] and not any(b"triumvir_commit" in data for data in proxy.sent)


@using(ALL)
async def test_two_writers_go_through_the_cluster(app):
    await app.check_cluster(await app.run(app.connected, writes=servers.DATABASES))
    assert app.written("orders") == app.written("stock") == [0]


@pytest.mark.parametrize("reason", ["id", "first attempt", "part", "start", "signal", "another block of Django"])
@using([*THREADS, *DJANGO])
async def test_what_else_goes_through_the_cluster(app, reason):
    saga = app.connected.saga(uuid.uuid4().hex)
    saga.wait("paid")

    def outside(transaction):
        with THREADS[0].connect("stock") as connection, stacks.borrowed(transaction, "stock", connection):
            connection.cursor().execute("select 1")

    then = {
        "id": lambda transaction: transaction.id,
        "first attempt": lambda transaction: transaction.first_attempt,
        "part": lambda transaction: transaction.add("keys", operations=[{"put": {"key": "a", "value": "b"}}]),
        "start": lambda _: saga.start(2),
        "signal": lambda transaction: saga.handle(1).signal("paid", transaction=transaction),
        "another block of Django": outside,
    }[reason]
    if reason == "signal":
        saga.start(1)
    await app.check_cluster(await app.run(app.connected, then=then))
    assert app.written() == [0]


@using(THREADS)
async def test_a_step_and_a_joined_transaction_go_through_the_cluster(app, monkeypatch):
    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.05)
    saga, app.tried = app.connected.saga(uuid.uuid4().hex), [next(numbers), next(numbers)]

    def write(transaction, number):
        with transaction.at("orders") as orders:
            orders.cursor().execute(f"insert into t values ({number})")

    @saga.step
    def first(step):
        write(step, app.tried[0])

    with saga.working(1):
        handle = saga.start(1)
        assert servers.until(lambda: handle.describe().state == "done")
    with app.connected.begin() as transaction:
        write(app.client(has_cluster=True).join(transaction.id), app.tried[1])
        transaction.add("orders", prepared=True)
    await app.check_cluster(transaction.id)
    assert servers.until(lambda: app.written() == [0, 1])


@pytest.mark.parametrize("reads_id", [True, False])
@using(THREADS)
async def test_a_retry_goes_through_the_cluster_if_the_id_of_the_first_attempt_was_read(app, reads_id):
    def then(transaction):
        if len(app.tried) == 1:
            raise OSError(transaction.id if reads_id else repr(transaction))

    txn = await app.run(app.client(has_cluster=True, retry_on=[OSError]), then=then)
    assert (app.written(), "/" in txn, len(markers())) == ([1], not reads_id, not reads_id)


@using(SOME)
async def test_a_second_database_drops_out_only_in_postgres(app):
    txn = await app.run(app.connected, reads=["stock"])
    assert app.written() == [0]
    if IS_MYSQL:
        await app.check_cluster(txn)
    else:
        assert (markers(), markers("stock")) == ({key_of(txn): False}, {})


@only_postgres
@pytest.mark.parametrize("how", ["lock", "hidden write", "serializable", "sequence"])
@using([*THREADS, *DJANGO])
async def test_a_reader_that_does_more_is_a_writer(app, how):
    number = next(numbers)
    servers.query("stock", f"insert into t values ({number})")
    # Only the first of 32 calls of nextval gets a transaction id.
    servers.query("stock", f"create sequence s{number}; grant all on s{number} to public; select nextval('s{number}')")
    if how == "serializable":
        options = mock.patch.dict(os.environ, PGOPTIONS="-c default_transaction_isolation=serializable")
    else:
        options = nullcontext()
    statement = {
        "lock": f"select n from t where n = {number} for share",
        "hidden write": f"with gone as (delete from t where n = {number}) select 1",
        "serializable": "select 1",
        "sequence": f"select nextval('s{number}')",
    }[how]
    with options:
        txn = await app.run(app.connected, reads=["stock"], then=lambda _: app.execute(statement, "stock"))
    await app.check_cluster(txn)


@only_postgres
@using(ALL)
async def test_a_reader_keeps_its_locks_until_the_outcome_is_known(app, proxy):
    def look():
        seen.append(servers.query("stock", "select count(*) from pg_locks where relation = 't'::regclass")[0][0] > 0)

    def then(_):
        proxy.before_marker = proxy.before_tombstone = look

    seen, proxy.fault = [], "answer"
    await app.run(reads=["stock"], then=then)
    look()
    assert (app.written(), seen[-1], len(seen) > 2 and all(seen[:-1])) == ([0], False, True)


@only_postgres
@using(SOME)
async def test_the_error_of_a_reader_after_the_commit_changes_nothing(app, proxy):
    async def then(_):
        session = await app.execute("select pg_backend_pid()", "stock")
        proxy.before_marker = lambda: servers.query("stock", f"select pg_terminate_backend({session})")

    await app.run(reads=["stock"], then=then)
    assert (app.written(), app.hooks) == ([0], app.tried)
    await app.run(writes=["stock"], then=lambda _: setattr(proxy, "before_marker", lambda: None))
    assert app.written("stock") == [1]


@only_postgres
@using([*THREADS, *DJANGO])
async def test_a_branch_that_has_lost_its_work_is_no_reader(app):
    async def then(transaction):
        async with app.stack.at(transaction, "stock") as stock:
            await app.stack.execute(stock, f"with one as (insert into t values ({app.tried[0]})) select 1")
        # Past all checks of the package.
        raw = stock.connection if app.is_django else transaction._state.databases.held["stock"].driver.connection
        raw.pgconn.exec_(b"rollback and chain")

    with pytest.raises(NotPrepared):
        await app.run(reads=["stock"], then=then)
    assert app.written("orders") == app.written("stock") == []


@only_postgres
@using(ALL)
async def test_a_transaction_without_a_writer_needs_no_marker(app):
    txn = await app.run(writes=[], reads=servers.DATABASES)
    assert (uuid.UUID(txn).version, app.hooks, markers(), markers("stock")) == (8, app.tried, {}, {})


@only_postgres
@pytest.mark.parametrize("level", ["read committed", "serializable"])
def test_a_read_only_transaction_works(proxy, level):
    with closing(Triumvir(databases={"orders": lambda: psycopg.connect(dbname="orders")}, one_phase=True)) as client:
        with client.begin() as transaction, transaction.at("orders", isolation=level) as orders:
            orders.execute("set transaction read only")
            orders.execute("select count(*) from t")
    assert (uuid.UUID(transaction.id).version, markers()) == (7 if level == "serializable" else 8, {})


@only_postgres
@pytest.mark.parametrize(
    "change", ["set local role narrow", "select set_config('role', 'narrow', true)", "set transaction read only"]
)
@using(SOME)
async def test_a_writer_that_may_not_insert_its_marker_goes_through_the_cluster(app, change):
    await app.check_cluster(await app.run(app.connected, then=lambda _: app.execute(change)))
    assert app.written() == [0]


@only_postgres
@using(SOME)
async def test_a_harmless_setting_needs_no_cluster(app):
    txn = await app.run(then=lambda _: app.execute("set local work_mem = '8MB'"))
    assert markers() == {key_of(txn): False}


@pytest.mark.parametrize("writes", [["orders"], servers.DATABASES], ids=len)
@using([*THREADS, *DJANGO])
async def test_a_retry_takes_a_turn_only_after_several_databases(app, writes):
    async def then(_):
        if len(app.tried) == 2:
            timeout = "signal sqlstate 'HY000' set mysql_errno = 1205"
            await app.execute(timeout if IS_MYSQL else "do $$ begin raise lock_not_available; end $$")

    # A client that knows only one database never takes a turn.
    await app.run(app.connected, writes=servers.DATABASES)
    with mock.patch.object(Cluster, "turn", autospec=True, side_effect=Cluster.turn) as turn:
        await app.run(app.connected, writes=writes, then=then)
    assert (app.written(), turn.called) == ([0, 2], len(writes) > 1)


@pytest.mark.skipif(not IS_MYSQL, reason="PostgreSQL has no table triumvir_branch")
def test_a_duplicate_waits_in_a_database_that_no_adapter_has_visited(proxy, nobody, monkeypatch):
    def without_table(cursor, statement, *arguments):
        if "FROM triumvir_branch" in statement:
            holder.commit()
        return execute(cursor, statement.replace("triumvir_branch", "triumvir_absent"), *arguments)

    name, execute = uuid.uuid4().hex, pymysql.cursors.Cursor.execute
    client = Triumvir([nobody], databases={"orders": lambda: servers.connect("orders")}, one_phase=True)
    with closing(client), closing(servers.connect("orders")) as holder:
        holder.begin()
        txn = ids.new_id(ids.now_millis())
        holder.cursor().execute(f"insert into triumvir_received values ('shop', '{name}', '{txn}', now())")
        monkeypatch.setattr(pymysql.cursors.Cursor, "execute", without_table)
        with pytest.raises(AlreadyDone), client.begin() as transaction, transaction.at("orders", once=("shop", name)):
            pass


def narrow():
    """A user who may neither create the table nor use all of it."""
    if IS_MYSQL:
        return stacks.REGISTERED[0].connect("orders")
    return psycopg.connect(dbname="orders", user="narrow")


def insert(client):
    with client.begin() as transaction, transaction.at("orders") as orders:
        orders.cursor().execute(f"insert into t values ({(number := next(numbers))})")
    assert servers.until(lambda: servers.rows(number, number)["orders"])
    return transaction.id


@only_postgres
def test_a_role_that_may_only_read_needs_no_cluster(proxy, nobody, caplog):
    client = Triumvir([nobody], databases={"orders": narrow}, one_phase=True)
    with client.begin() as transaction, transaction.at("orders") as orders:
        assert orders.execute("select current_user").fetchone() == ("narrow",)
    assert (uuid.UUID(transaction.id).version, caplog.messages) == (8, [])


@pytest.mark.parametrize("lacks", ["table", "right"])
def test_a_role_without_the_table_falls_back_and_warns(proxy, caplog, monkeypatch, request, lacks):
    user = "shop" if IS_MYSQL else "narrow"
    request.addfinalizer(lambda: create_table("orders"))
    if IS_MYSQL:
        servers.query("orders", "revoke delete on triumvir_commit from shop")
    else:
        servers.query("orders", "grant insert on t to narrow; grant select, insert on triumvir_commit to narrow")
        request.addfinalizer(lambda: servers.query("orders", "revoke insert on t from narrow"))
    if lacks == "table":
        servers.query("orders", "drop table triumvir_commit")
    with closing(Triumvir(databases={"orders": narrow}, one_phase=True)) as client:
        assert [client.abort(ids.checked_id(insert(client))) for _ in range(2)] == ["committed"] * 2
        [warning] = [one for one in caplog.messages if "triumvir_commit" in one]
        assert "CREATE TABLE" in warning
        create_table("orders")
        servers.query("orders", f"grant select, insert, delete on triumvir_commit to {user}")
        later = time.monotonic() + table.LACKING_SECONDS
        monkeypatch.setattr(table, "time", SimpleNamespace(monotonic=lambda: later))
        assert {key_of(insert(client)): False} == markers()


def test_the_table_is_created_but_never_to_settle(proxy, nobody):
    servers.query("orders", "drop table triumvir_commit")
    options = {"databases": {"orders": lambda: servers.connect("orders")}, "one_phase": True, "patience": 0}
    with pytest.raises(Unknown, match="is missing") as caught:
        Triumvir([nobody], **options).abort(txn := f"orders/{ids.new_key()}")
    assert caught.value.id == txn
    client = Triumvir([nobody], **{**options, "patience": 60})
    assert {key_of(insert(client)): False} == markers()
    servers.query("orders", "drop table triumvir_commit")
    with pytest.raises(Exception, match="triumvir_commit"):
        insert(client)
    assert {key_of(insert(client)): False} == markers()


@only_postgres
@pytest.mark.parametrize("has_standby", [True, False])
def test_a_driver_that_hides_warnings_needs_the_cluster_if_there_is_a_standby(proxy, monkeypatch, has_standby):
    def connect():
        real = psycopg.connect(dbname="orders")
        return SimpleNamespace(cursor=real.cursor, commit=real.commit, rollback=real.rollback, close=real.close)

    if has_standby:
        # The real setting is for the whole server.
        statements = table.statements()["postgres"]
        monkeypatch.setitem(statements, "has_standby", statements["has_standby"].replace("<>", "="))
    with closing(Triumvir(databases={"orders": connect}, one_phase=True)) as client:
        txn = insert(client)
        assert (client.abort(txn), "/" in txn, len(markers())) == ("committed", not has_standby, not has_standby)


@using([*THREADS, *DJANGO])
async def test_a_wrong_database_is_refused_before_anything_is_prepared(app, proxy, monkeypatch):
    if app.is_django:
        monkeypatch.setitem(connections.settings["orders"], "NAME", "stock")
        client = app.connected
    else:
        client = app.client(has_cluster=True, databases={"orders": app.stack.pools["stock"]})
    with pytest.raises(NotPrepared, match="another database"):
        await app.run(client, then=lambda transaction: transaction.id)
    assert app.written("stock") == [] and not any(b"PREPARE" in data for data in proxy.sent)


@using([*THREADS, *DJANGO])
async def test_work_that_needs_the_cluster_is_rolled_back_while_that_is_down(app, proxy):
    with pytest.raises(Unavailable):
        await app.run(app.client(patience=0), writes=servers.DATABASES)
    assert app.written() == [] and not any(b"PREPARE" in data for data in proxy.sent)


@using([*THREADS, *DJANGO])
async def test_an_id_from_a_wrong_clock_is_replaced(app, monkeypatch):
    monkeypatch.setattr("triumvir.cluster.exchange.now_millis", lambda: ids.now_millis() + 30 * MINUTE)
    await app.check_cluster(txn := await app.run(app.connected, writes=servers.DATABASES))
    assert (app.written(), app.transaction.first_attempt) == ([1], txn)


@using(ALL)
async def test_a_stray_commit_is_refused(app):
    with pytest.raises(NotPrepared):
        await app.run(then=lambda _: app.execute("commit"))
    assert (app.written(), markers()) == ([], {})


@only_postgres
@using(ALL)
async def test_a_deferred_constraint_gives_the_usual_error(app):
    errors = []
    for client in app.alone, app.client(has_cluster=True, one_phase=False):
        with pytest.raises(Exception, match="late_n_key") as caught:
            await app.run(client, then=lambda _: app.execute("insert into late values (1), (1)"))
        errors.append(caught.type)
    assert errors[0] is errors[1] is (IntegrityError if app.is_django else errors[1])
    assert (len(app.tried), app.written(), app.hooks, markers()) == (2, [], [], {})


@pytest.mark.parametrize("fault", ["answer", "waiting"])
@using([*ALL, *stacks.POOLS])
async def test_a_commit_without_an_answer_returns_normally(app, proxy, fault):
    proxy.fault = fault
    txn = await app.run()
    assert proxy.has_struck.is_set()
    assert (len(app.tried), app.written(), app.hooks, markers()) == (1, [0], app.tried, {key_of(txn): False})
    await app.run()
    assert app.written() == [0, 1]


@pytest.mark.parametrize("fault", ["request", "late"])
@using(ALL)
async def test_a_commit_that_is_lost_or_late_is_retried(app, proxy, fault):
    proxy.fault = fault
    txn = await app.run()
    if fault == "late":
        proxy.deliver()
    # MySQL gets the COMMIT only after it has answered the marker. A COMMIT that was never sent needs no tombstone.
    is_sent = fault == "request" or not IS_MYSQL or servers.is_mariadb()
    found = markers()
    assert (app.written(), app.hooks, found.pop(key_of(txn))) == ([1], app.tried[1:], False)
    assert [*found.values()] == [True] * is_sent


@pytest.mark.parametrize(("fault", "outcome"), [("answer", "committed"), ("request", "aborted")])
@using(ALL)
async def test_a_second_client_settles_an_unknown_outcome(app, proxy, fault, outcome):
    proxy.fault, proxy.stays_away = fault, True
    with pytest.raises(Unknown) as caught:
        await app.run(app.client(patience=0.1, retry_on=[Exception]))
    assert (caught.value.id, len(app.tried), app.hooks) == (app.transaction.id, 1, [])
    proxy.is_away = False
    second = app.client(one_phase=False)
    assert [await done(second.abort(caught.value.id)) for _ in range(2)] == [outcome] * 2
    assert markers() == {key_of(caught.value.id): outcome == "aborted"}
    assert app.written() == [0] * (outcome == "committed")


@using(SOME)
async def test_a_commit_that_is_not_clean_is_confirmed(app, proxy, monkeypatch):
    def commit(self, session, steps):
        yield from steps
        proxy.sent.clear()
        return False

    monkeypatch.setattr(standby.Standby, "commit", commit)
    txn = await app.run()
    assert (app.written(), app.hooks, markers()) == ([0], app.tried, {key_of(txn): False})
    assert any(b"DELETE FROM" in data for data in proxy.sent)


@only_postgres
@using(ALL)
async def test_a_marker_is_not_believed_while_commits_warn(app):
    """A cancelled wait for the standby server ends with the same SQLSTATE."""
    servers.query(
        "orders",
        "create function warned() returns trigger language plpgsql as $$ begin raise warning 'cancelled'; "
        "return null; end $$; create constraint trigger warned after insert on triumvir_commit initially deferred "
        "for each row execute function warned()",
    )
    try:
        with pytest.raises(Unknown, match="the standby server may lack") as caught:
            await app.run(app.client(patience=0))
    finally:
        servers.query("orders", "drop function warned cascade")
    assert (app.hooks, await done(app.alone.abort(caught.value.id))) == ([], "committed")


@pytest.fixture
def patient_recovery(monkeypatch):
    monkeypatch.setattr("triumvir.steps.SHIELD_SECONDS", 600)
    monkeypatch.setattr("triumvir.one_phase.commit.ABORT_PATIENCE", 600)


@pytest.mark.skipif(IS_MYSQL, reason="the package has no driver of asyncio for MariaDB and MySQL")
@using([stack for stack in ASYNC if "asyncpg" in stack.name])
async def test_a_cancelled_commit_tells_its_outcome(app, proxy, patient_recovery):
    async def run():
        try:
            await app.run()
        except asyncio.CancelledError as error:
            return error

    proxy.fault = "silence"
    task = asyncio.ensure_future(run())
    await asyncio.to_thread(proxy.has_struck.wait)
    task.cancel()
    # SQLAlchemy would wait for the answer for some seconds.
    await asyncio.sleep(0)
    proxy.cut_silent()
    error = await task
    assert (error.triumvir_outcome, markers()) == ("committed", {key_of(error.triumvir_id): False})
    assert (app.written(), app.hooks) == ([0], app.tried)


@pytest.mark.parametrize("outcome", ["committed", "aborted"])
@using([*THREADS, *DJANGO])
async def test_an_interrupted_commit_tells_its_outcome(app, monkeypatch, caplog, patient_recovery, outcome):
    def commit(self, session, steps):
        if outcome == "committed":
            yield from steps
        raise KeyboardInterrupt

    monkeypatch.setattr(standby.Standby, "commit", commit)
    with pytest.raises(KeyboardInterrupt) as caught:
        await app.run()
    assert (caught.value.triumvir_outcome, key_of(caught.value.triumvir_id) in caplog.text) == (outcome, True)
    assert (app.written(), app.hooks) == (([0], app.tried) if outcome == "committed" else ([], []))


def old_key(minutes):
    return ids.new_id(ids.now_millis() - minutes * MINUTE, version=8)


def add_markers(*keys):
    servers.query("orders", "insert into triumvir_commit values " + ", ".join(f"('{key}', false)" for key in keys))


@using(SOME)
async def test_an_expired_key_is_never_called_aborted(app):
    kept, young = old_key(70), old_key(50)
    add_markers(kept)
    outcomes = [await done(app.alone.abort(f"orders/{key}")) for key in (kept, old_key(70), young)]
    assert (outcomes, markers()) == (["committed", "expired", "aborted"], {kept: False, young: True})


@using(SOME)
async def test_old_rows_are_deleted_and_young_ones_are_not(app, monkeypatch):
    monkeypatch.setattr(table, "SWEEP_EVERY", 2)
    add_markers(young := old_key(80), old_key(100))
    first = key_of(await app.run())
    assert markers().keys() == {young, first}
    add_markers(old := old_key(100))
    second = key_of(await app.run())
    assert old in markers()
    third = key_of(await app.run())
    assert markers().keys() == {young, first, second, third}


@using([*ALL, *stacks.POOLS])
async def test_the_connection_returns_as_it_came(app, proxy):
    if IS_MYSQL:
        session = "select concat(connection_id(), '/', @@innodb_lock_wait_timeout, '/', @@autocommit)"
    else:
        names = ("lock_timeout", "client_min_messages", "default_transaction_read_only")
        session = "select concat(" + ", ".join(f"current_setting('{name}')" for name in names) + ")"

    async def look():
        async with app.stack.alone("orders") as connection:
            found = await app.stack.execute(connection, session)
            if not app.stack.autocommit:
                await app.stack.call(connection, "rollback")
            return found

    before = await look()
    await app.run()
    proxy.sent.clear()
    await app.run()
    assert not any(b"triumvir_commit" in data and not MARKER.search(data) for data in proxy.sent)
    if not IS_MYSQL:
        busy = "select count(*) from pg_stat_activity where datname = 'orders' and state like 'idle in%'"
        assert servers.query("orders", busy) == [(0,)]
    assert (await look(), app.written()) == (before, [0, 1])


@using([*THREADS, *ASYNC[1:2]])
async def test_once_and_the_outbox_are_ordinary_writes(app):
    name = uuid.uuid4().hex

    async def work(transaction):
        async with app.stack.at(transaction, "orders", once=("shop", name)) as orders:
            await done((AsyncOutbox if app.stack.is_async else Outbox)(orders).publish(name, {"to": "a", "data": 1}))

    await app.stack.transact(work, app.alone)
    with pytest.raises(AlreadyDone):
        await app.stack.transact(work, app.alone)
    assert (servers.query("orders", f"select 1 from triumvir_outbox where at = '{name}'"), len(markers())) == (
        [(1,)],
        1,
    )


@pytest.fixture
def project_with(proxy):
    """Sets `TRIUMVIR`."""

    def configure(**options):
        triumvir.django.client.cache_clear()
        return override_settings(TRIUMVIR={"one_phase": True, **options})

    yield configure
    triumvir.django.client.cache_clear()
    connections.close_all()


@using(DJANGO)
async def test_the_setting_of_a_django_project(app, project_with, proxy, nobody):
    name, proxy.fault = uuid.uuid4().hex, "answer"

    def receive():
        with triumvir.django.atomic("orders", once=("shop", name)) as transaction:
            DjangoOutbox(using="orders").publish(name, {"to": "a", "data": 1})
            plain.on_commit(lambda: app.hooks.append(len(markers())), using="orders")
        return transaction.id

    with project_with(replicas=[nobody], databases={"orders": "sales"}):
        txn = receive()
        with pytest.raises(AlreadyDone):
            receive()
        assert triumvir.django.client().abort(txn) == "committed"
    assert (markers(), app.hooks) == ({key_of(txn, "sales"): False}, [1])
    assert servers.query("orders", f"select 1 from triumvir_outbox where at = '{name}'") == [(1,)]


@pytest.mark.parametrize("around", ["transaction", *["Django's block"] * (not IS_MYSQL)])
@using(DJANGO)
async def test_a_block_of_django_inside_another_goes_through_the_cluster(app, project_with, around):
    app.tried.append(next(numbers))
    with project_with():
        with triumvir.django.client().begin() if around == "transaction" else plain.atomic("orders"):
            with triumvir.django.atomic("orders") as transaction:
                connections["orders"].cursor().execute(f"insert into t values ({app.tried[0]})")
    await app.check_cluster(transaction.id)
    assert app.written() == [0]


def test_the_outer_transaction_of_a_test_ignores_the_setting(proxy):
    with closing(narrow() if IS_MYSQL else psycopg.connect(dbname="orders")) as connection, TestServer() as server:
        connection.cursor().execute("select count(*) from t")
        server.use_transaction("orders", connection)
        with closing(Triumvir(databases={"orders": narrow}, one_phase=True)) as client:
            with client.begin() as transaction, transaction.at("orders") as orders:
                orders.cursor().execute(f"insert into t values ({(number := next(numbers))})")
        connection.rollback()
    assert (uuid.UUID(transaction.id).version, servers.rows(number)["orders"], markers()) == (7, set(), {})
