"""MariaDB or MySQL waits for a semi-synchronous replica that never answers. The server needs a binary log."""

import asyncio
from contextlib import contextmanager

import pymysql
import pytest
import servers
from sqlalchemy import NullPool, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

from triumvir import AsyncTriumvir, Conflict

pytestmark = [
    pytest.mark.skipif(not servers.IS_MYSQL, reason="PostgreSQL ends a wait that is cancelled"),
    pytest.mark.usefixtures("triumvir_cluster"),
]
WAITING = "select id from information_schema.processlist where user = 'shop' and info like 'XA PREPARE%'"


@contextmanager
def dead_replica():
    """Gives a function that counts the application's sessions that wait for it."""
    with pymysql.connect(**{**servers.PYMYSQL, "user": "root"}, autocommit=True) as root, root.cursor() as cursor:
        prefix = "rpl_semi_sync_master" if "MariaDB" in root.get_server_info() else "rpl_semi_sync_source"
        if not cursor.execute(f"show variables like '{prefix}_enabled'"):
            cursor.execute(f"install plugin {prefix} soname 'semisync_source.so'")
        cursor.execute(f"set global {prefix}_timeout = 600000, global {prefix}_wait_point = after_sync")
        cursor.execute(f"set global {prefix}_enabled = 1")
        try:
            yield lambda: cursor.execute(WAITING)
        finally:
            cursor.execute(f"set global {prefix}_enabled = 0")
            assert servers.until(lambda: not cursor.execute(WAITING))


@pytest.mark.parametrize(
    ("driver", "form"), [("asyncmy", "session"), ("aiomysql", "connection"), ("asyncmy", "connection")]
)
def test_no_work_begins_while_16_sessions_are_left_waiting(driver, form):
    async def write():
        async with client.begin() as transaction, transaction.at("orders") as orders:
            await orders.execute(text(f"insert into t values ({next(servers.numbers)})"))

    async def give_up(count, waiting):
        wanted, tasks = waiting() + count, [asyncio.ensure_future(write()) for _ in range(count)]
        while waiting() < wanted and not any(task.done() for task in tasks):
            await asyncio.sleep(0.01)
        for task in tasks:
            task.cancel()
        return tasks

    async def main():
        await write()
        with dead_replica() as waiting:
            tasks = [task for count in (8, 8, 1) for task in await give_up(count, waiting)]
            left = waiting()
        # Their aborts wait for the replica, too.
        *_, last = await asyncio.gather(*tasks, return_exceptions=True)
        assert left == 16
        assert isinstance(last, Conflict) and "semi-synchronous" in str(last)
        await write()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        await engine.dispose()

    # A pool with a limit keeps the connections that wait, and so bounds them by itself.
    engine = create_async_engine(f"mysql+{driver}://shop@127.0.0.1:{servers.MYSQL['port']}/orders", poolclass=NullPool)
    client = AsyncTriumvir(databases={"orders": async_sessionmaker(engine) if form == "session" else engine})
    asyncio.run(main())
    assert servers.left_prepared() == []


@pytest.mark.parametrize("driver", ["asyncmy", "aiomysql"])
def test_a_bare_connection_for_asyncio_is_told_to_use_sqlalchemy(driver):
    async def main():
        client = AsyncTriumvir(databases={"orders": lambda: __import__(driver).connect(**servers.MYSQL, db="orders")})
        async with client.begin() as transaction:
            async with transaction.at("orders"):
                pass

    with pytest.raises(TypeError, match="only below SQLAlchemy"):
        asyncio.run(main())
