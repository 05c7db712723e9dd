"""SQLAlchemy's `after_commit` comes when others can see the rows, as a cache needs it."""

import asyncio
from contextlib import contextmanager, nullcontext, suppress

import pytest
from sqlalchemy import event
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker
from sqlalchemy.util import await_only
from test_sqlalchemy import Order, engines  # noqa: F401

from triumvir import AsyncTriumvir, Triumvir
from triumvir.testing import Fake

pytestmark = pytest.mark.usefixtures("triumvir_cluster")


def collecting(maker, tell):
    event.listen(maker, "after_flush", lambda session, _: session.info.setdefault("new", []).extend(session.new))
    event.listen(maker, "after_commit", lambda session: [*map(tell, session.info.pop("new", []))])
    event.listen(maker, "after_rollback", lambda session: session.info.get("new", []).clear())
    event.listen(maker, "after_transaction_end", lambda session, ended: ended.parent or session.info.clear())


def replacing(maker, tell):
    event.listen(maker, "before_commit", lambda session: setattr(session, "changes", [*session.new]))
    event.listen(maker, "after_commit", lambda session: [*map(tell, vars(session).pop("changes"))])


@pytest.mark.parametrize("listen", [collecting, replacing])
@pytest.mark.parametrize(("is_bound", "world"), [(False, nullcontext), (True, nullcontext), (False, Fake)])
def test_after_commit_follows_the_decision(shop, engines, listen, is_bound, world):  # noqa: F811
    @contextmanager
    def opened():
        with client.begin() as transaction, transaction.at("orders") as handle:
            transaction.on_commit(lambda: seen.append("hook"))
            with maker(binds={Order: handle}) if is_bound else nullcontext(handle) as session:
                yield session

    seen, maker = [], sessionmaker(engines["orders"])
    listen(maker, lambda order: seen.append((order.number, shop.orders())))
    client = Triumvir(databases={"orders": engines["orders"] if is_bound else maker})
    with world():
        with suppress(LookupError), opened() as session:
            session.add(Order(number=3, item="book"))
            session.commit()
            raise LookupError
        with opened() as session:
            for number in 1, 2:
                session.add(Order(number=number, item="book"))
                session.commit()
            session.rollback()
    assert seen == [(1, [1, 2]), (2, [1, 2]), "hook"]


def test_after_commit_can_await(shop):
    async def tell(order):
        await asyncio.sleep(0)
        seen.append((order.number, shop.orders()))

    async def main():
        engine = create_async_engine("postgresql+asyncpg:///orders")
        client = AsyncTriumvir(databases={"orders": async_sessionmaker(engine, sync_session_class=maker)})
        async with client.begin() as transaction, transaction.at("orders") as session:
            session.add(Order(number=1, item="book"))
        await engine.dispose()

    seen, maker = [], sessionmaker()
    collecting(maker, lambda order: await_only(tell(order)))
    asyncio.run(main())
    assert seen == [(1, [1])]
