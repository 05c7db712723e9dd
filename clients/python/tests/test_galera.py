"""Local steps on Galera, where a savepoint is the guard. The server of this run must be a node of it."""

import threading
from contextlib import closing, suppress
from typing import Any

import pytest
import servers
import stacks
from sagas import LONG, Flow, fail, insertion, written_locally
from test_local_steps import (  # noqa: F401
    LIBRARIES,
    THREADS,
    flow,
    markers,
    quick_stop,
    test_an_earlier_attempt_has_taken_the_last_item,
    test_the_first_statement_can_choose_the_isolation_level,
    using,
)

import triumvir.django
from triumvir import NotPrepared, Refused, Triumvir
from triumvir.testing import TestServer

# ruff: noqa: F811

pytestmark = pytest.mark.skipif(not servers.IS_MYSQL, reason="it needs Galera")
# Like a procedure, this statement hides its commit from the package.
COMMITTING = "execute immediate 'commit'"


@pytest.fixture(scope="module")
def triumvir_cluster():
    """An adapter would refuse this server."""
    assert servers.query("stock", "select @@wsrep_on") == [(1,)]
    servers.create_tables()
    with TestServer() as server:
        yield server


@using(LIBRARIES)
async def test_steps_commit_once_and_a_refusal_or_a_cancel_undoes_them(flow):
    async def first(step, stock):
        with suppress(OSError):
            async with flow.stack.inner(stock):
                await flow.stack.execute(stock, insertion(step, "inner"))
                raise OSError
        for mistake in ["commit", "rollback", "select missing"][step.failures :][:1]:
            await flow.stack.execute(stock, mistake)

    errors = {"refused": Refused("no"), "cancelled": OSError()}
    flow.local("a", first, pause=0.001)
    flow.local("b", lambda step, stock: step.saga_key in errors and fail(errors[step.saga_key]), pause=LONG)
    async with flow.working():
        sagas = [await flow.start(key) for key in ("good", *errors)]
        await flow.until(sagas[2], lambda found: found.stuck or (found.step == "b" and found.failures))
        sagas[2].cancel()
        for saga, state in zip(sagas, ("done", "undone", "undone")):
            await flow.reaches(saga, state)
    assert [*map(written_locally, sagas)] == [["a", "b"], ["a", "-a"], ["a", "-a"]]


@using([*LIBRARIES, *stacks.DJANGO])
async def test_a_function_that_commits_is_stuck_however_it_ends(flow):
    async def leak(step, stock):
        await flow.stack.execute(stock, COMMITTING)
        return ends[step.input] and fail(ends[step.input])

    ends = [None, OSError(), Refused("no")]
    if flow.stack in stacks.DJANGO:
        flow.saga = triumvir.django.client().saga(flow.kind)
    flow.local("a", leak, pause=LONG)
    async with flow.working(1):
        for number in range(len(ends)):
            found = await flow.until(saga := await flow.start(number, number), lambda found: found.error or found.cause)
            assert "may be committed outside" in (found.stuck or ""), found
            assert written_locally(saga) == ["a"]
    assert servers.query("stock", f"select id from triumvir_step where kind = '{flow.kind}'") == []


@using([*LIBRARIES, *stacks.DJANGO])
async def test_a_statement_that_would_commit_is_refused(flow: Flow) -> None:
    """Proves: as with XA, such an attempt leaves no rows, and is retried."""

    async def careless(step: Any, stock: Any) -> None:
        for mistake in ["check table t", "lock tables t write", "set autocommit = 1"][step.failures :][:1]:
            with suppress(NotPrepared):
                await flow.stack.execute(stock, mistake)

    if flow.stack in stacks.DJANGO:
        flow.saga = triumvir.django.client().saga(flow.kind)
    flow.local("a", careless, pause=0.001)
    async with flow.working(1):
        found = await flow.until(saga := await flow.start(), lambda found: found.stuck or found.state == "done")
    assert (found.state, len(found.failed), written_locally(saga)) == ("done", 3, ["a"])


@using(stacks.DJANGO)
async def test_nothing_commits_by_itself_after_a_hidden_rollback(flow: Flow) -> None:
    """Proves: the rest of the function commits nothing, although its session had autocommit."""

    async def careless(step: Any, stock: Any) -> None:
        for statement in "execute immediate 'rollback'", insertion(step, "late"):
            await flow.stack.execute(stock, statement)

    flow.saga = triumvir.django.client().saga(flow.kind)
    flow.local("a", careless, pause=LONG)
    async with flow.working(1):
        await flow.until(saga := await flow.start(), lambda found: found.stuck)
    assert written_locally(saga) == []


@pytest.mark.parametrize("is_swallowed", [False, True])
@using(LIBRARIES)
async def test_a_deadlock_is_retried(flow, is_swallowed):
    async def cross(step, stock):
        await flow.stack.execute(stock, f"select n from t where n = {rows[step.input]} for update")
        if not step.failures:
            both.wait(LONG)
        with suppress(*[Exception] * is_swallowed):
            await flow.stack.execute(stock, f"select n from t where n = {rows[1 - step.input]} for update")

    rows, both = [next(servers.numbers) for _ in range(2)], threading.Barrier(2)
    servers.query("stock", "insert into t values ({}), ({})".format(*rows))
    flow.local("a", cross)
    async with flow.working():
        sagas = [await flow.start(number, number) for number in range(2)]
        assert any([(await flow.reaches(saga, "done")).failed for saga in sagas])
    assert [*map(written_locally, sagas)] == [["a"], ["a"]]


@using(LIBRARIES)
async def test_a_step_that_galera_aborts_between_two_statements_is_retried(flow):
    """A change of the schema wins against open transactions, as a commit on another node does."""

    def lose(step, stock):
        if not step.failures:
            with closing(servers.connect("stock")) as other:
                other.cursor().execute(f"alter table steps comment '{flow.kind}'")
            return step.input and fail(OSError())

    flow.local("a", lose)
    async with flow.working(1):
        for number in range(2):
            assert (await flow.reaches(saga := await flow.start(number, number), "done")).failed
            assert written_locally(saga) == ["a"]


@using([THREADS])
async def test_the_open_transaction_of_a_connection_is_not_committed(flow):
    def connect():
        (connection := THREADS.connect("stock")).cursor().execute(f"insert into t values ({next(servers.numbers)})")
        return connection

    before = servers.rows()
    flow.saga = Triumvir(databases={"stock": connect}).saga(flow.kind)
    flow.local("a", pause=LONG)
    async with flow.working(1):
        found = await flow.until(await flow.start(), lambda found: found.error or found.state == "done")
    assert (found.state, servers.rows()) == ("running", before)
