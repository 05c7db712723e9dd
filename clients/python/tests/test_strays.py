"""Work that would commit in the wrong database, or outside its transaction, is refused or gets a warning."""

import asyncio
import re
import uuid
from contextlib import closing
from pathlib import Path

import pytest
import servers
from gateway import gateway, post
from sagas import LONG, create_tables, insertion, written_locally
from servers import IS_MYSQL
from stacks import needs_django

import triumvir.django
from triumvir import AsyncTriumvir, Conflict, NotPrepared, Refused, Triumvir
from triumvir.cluster.exchange import Cluster

WRITES = ["/* a comment */ {}", "with a as ({} returning 1) select from a", "select 1; {}"][: 1 if IS_MYSQL else None]


@pytest.fixture(autouse=True)
def ready(triumvir_cluster, monkeypatch):
    def has_identity(replica):
        _, answer = post(replica, "/v1/transactions", {"participants": ["stock"]})
        return "identity" in answer.get("participants", [{}])[0]

    monkeypatch.setattr("triumvir.sagas.worker.CLAIM_WAIT", 0.05)
    create_tables()
    assert servers.until(lambda: all(map(has_identity, triumvir_cluster.replicas)))


def declare(name, database, replicas=None):
    return inserting(Triumvir(replicas, databases={name: lambda: servers.connect(database)}), name)


def write(connection, statement):
    with closing(connection.cursor()) as cursor:
        cursor.execute(statement)


def first_error(order, key=1):
    """Returns `None` if the saga gets done."""
    saga = order.start(key)
    with order.working(1, lease=LONG):
        assert servers.until(lambda: (found := saga.describe()).error or found.state == "done")
    return saga.describe().error


def count(database):
    return servers.query(database, "select count(*) from steps")[0][0]


def test_a_local_step_refuses_another_database():
    before = count("orders")
    assert "leads to another database" in (first_error(declare("stock", "orders")) or "")
    assert count("orders") == before


@pytest.fixture
def narrow():
    """Connects as a user from whom the server hides the table triumvir_branch in `stock`."""
    if not IS_MYSQL:
        pytest.skip("PostgreSQL hides nothing")
    assert first_error(declare("stock", "stock")) is None
    grants = ["insert on steps", "select, insert, delete on triumvir_step"]
    for grant in grants:
        servers.query("stock", f"grant {grant} to narrow")
    yield lambda: servers.connect("stock", "narrow")
    for grant in grants:
        servers.query("stock", f"revoke {grant} from narrow")


def inserting(client, name="stock"):
    order = client.saga(uuid.uuid4().hex)
    order.local(name, name="a", timeout=LONG, pause=LONG)(lambda step, own: write(own, insertion(step, "a")))
    return order


def test_only_a_local_step_needs_no_right_on_the_table_of_branches(narrow):
    def work(transaction):
        with transaction.at("stock"):
            pytest.fail("the connection has passed")

    before, connection = count("stock"), narrow()
    # The step and the transaction get the same session.
    close, connection.close = connection.close, lambda: None
    client = Triumvir(databases={"stock": lambda: connection})
    assert first_error(inserting(client)) is None
    assert count("stock") == before + 1
    with pytest.raises(NotPrepared, match="the server hides the table"):
        client.transact(work)
    close()
    assert "another database" in (first_error(inserting(Triumvir(databases={"orders": narrow}), "orders")) or "")


@pytest.mark.parametrize("is_denied", [False, True])
def test_a_local_step_may_share_a_name_unless_the_cluster_checks(is_denied, monkeypatch):
    def unchecked(cluster, participants):
        if is_denied and participants:
            raise Refused("denied", {"code": "TV0053"})
        answer = yield from usual(cluster, participants)
        for participant in answer.get("participants", []):
            del participant["identity"]["local"]
        return answer

    usual = Cluster._begin
    monkeypatch.setattr(Cluster, "_begin", unchecked)
    assert first_error(declare("stock", "orders")) is None


@pytest.mark.parametrize("name", ["stock", "keys", "no-participant"])
def test_the_check_of_local_steps_asks_the_cluster_once(name, triumvir_cluster):
    asked = []
    with gateway(triumvir_cluster.replicas[0], instead=lambda _, body: asked.append(body)) as (address, _):
        order = declare(name, "stock", [address])
        assert [first_error(order, key) for key in range(3)] == [None] * 3
    assert asked.count({"participants": [name]}) == 1


def test_a_local_step_goes_on_while_the_adapter_is_down(triumvir_cluster):
    def down(_, body):
        return body == {"participants": ["stock"]} and (503, {"code": "TV0057", "retry": "same-request"})

    with gateway(triumvir_cluster.replicas[0], instead=down) as (address, _):
        assert first_error(declare("stock", "stock", [address])) is None


@needs_django
def test_an_alias_is_checked_against_its_participant():
    from django.test import override_settings

    order = triumvir.django.client().saga(uuid.uuid4().hex)
    order.local("orders", name="a", timeout=LONG, pause=LONG)(lambda step, orders: None)
    with override_settings(TRIUMVIR={"databases": {"orders": "stock"}}):
        assert "leads to another database" in (first_error(order) or "")


@needs_django
def test_the_check_leaves_no_snapshot_in_django():
    order = triumvir.django.client().saga(uuid.uuid4().hex)
    level = "set transaction isolation level serializable"
    order.local("stock", name="a", timeout=LONG, pause=LONG)(lambda step, stock: write(stock, level))
    assert first_error(order) is None


@needs_django
@pytest.mark.parametrize("text", WRITES)
@pytest.mark.parametrize("is_local", [False, True])
def test_a_step_warns_once_of_raw_writes_of_django(text, is_local, caplog):
    from django.db import connections

    order, before = triumvir.django.client().saga(uuid.uuid4().hex), count("orders")
    decorate = order.local("stock", name="a", pause=LONG) if is_local else order.step(name="a", pause=LONG)
    decorate(lambda step, *_: write(connections["orders"], text.format(insertion(step, "a"))))
    assert [first_error(order, key) for key in range(2)] == [None] * 2
    assert caplog.text.count("Django would commit this write") == 1
    assert count("orders") == before + 2


@needs_django
@pytest.mark.parametrize("text", WRITES)
def test_the_retry_after_a_raw_write_elsewhere_gets_a_warning(text, caplog):
    from django.db import connections

    before = count("orders")

    @triumvir.django.atomic("stock")
    def work():
        write(connections["orders"], text.format("insert into steps (saga, step) values ('', '')"))
        if count("orders") == before + 1:
            raise Conflict("a lock")

    work()
    assert count("orders") == before + 2
    assert caplog.text.count("repeats its raw write at orders") == 1


@needs_django
def test_an_async_step_warns_once_of_writes_outside_atomic(caplog):
    from asgiref.sync import sync_to_async
    from django.db import connections

    order = AsyncTriumvir().saga(uuid.uuid4().hex)

    def insert(step):
        write(connections["stock"], insertion(step, "a"))

    @order.step(timeout=LONG, pause=0.001)
    async def a(step):
        await sync_to_async(triumvir.django.atomic(using="stock")(insert))(step)
        assert "Django would commit" not in caplog.text

    @order.step(timeout=LONG, pause=0.001)
    async def b(step):
        for _ in range(2):
            await sync_to_async(lambda: write(connections["orders"], "update steps set step = '' where false"))()

    async def main():
        async with order.working(1, lease=LONG):
            saga = await order.start(1)
            assert await saga.wait(LONG) == "done"
        await sync_to_async(connections.close_all)()
        return await saga.describe()

    found = asyncio.run(main())
    assert not found.failed
    assert caplog.text.count("Django would commit this write") == 1
    assert servers.until(lambda: written_locally(found)) == ["a"]


@needs_django
def test_atomic_requests_without_the_middleware_get_a_warning(monkeypatch):
    from django.core.checks import run_checks
    from django.db import connections
    from django.test import override_settings

    for alias in servers.DATABASES:
        monkeypatch.setitem(connections.settings[alias], "ATOMIC_REQUESTS", True)
    assert "triumvir.W001" not in [one.id for one in run_checks()]
    with override_settings(MIDDLEWARE=[]):
        assert "triumvir.W001" in [one.id for one in run_checks()]


@pytest.mark.skipif(IS_MYSQL, reason="the manual has the URLs of PostgreSQL")
def test_a_route_of_the_manual_cannot_commit_past_its_session():
    from fastapi import FastAPI
    from fastapi.testclient import TestClient
    from sqlalchemy import Column, Integer, MetaData, Table

    Order, Item = (Table("t", MetaData(), Column("n", Integer)) for _ in range(2))
    names = {"Order": Order, "Item": Item}
    page = (Path(__file__).parents[3] / "docs/use/fastapi.md").read_text(encoding="utf-8")
    exec(re.findall(r"```python\n(.*?)```", page, re.S)[0], names)
    app, number, SessionDep = FastAPI(), next(servers.numbers), names["SessionDep"]

    @app.post("/{how}")
    def route(how: str, session: SessionDep):
        session.execute(Order.insert().values(n=number))
        if how == "engine":
            with names["engines"]["stock"].begin() as stock:
                stock.execute(Item.insert().values(n=number))
        elif how == "nested":
            names["triumvir"].transact(lambda transaction: None)

    with TestClient(app, raise_server_exceptions=False) as client:
        assert [client.post(f"/{how}").status_code for how in ("engine", "nested", "session")] == [500, 500, 200]
    assert servers.rows(number, number) == {"orders": {number}, "stock": set()}
