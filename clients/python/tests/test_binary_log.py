"""MariaDB with a binary log, whose crash would take back `XA COMMIT … ONE PHASE`. This run needs such a server."""

from collections.abc import Iterator

import pytest
import servers
from test_galera import (  # noqa: F401
    test_a_deadlock_is_retried,
    test_a_function_that_commits_is_stuck_however_it_ends,
    test_a_statement_that_would_commit_is_refused,
    test_nothing_commits_by_itself_after_a_hidden_rollback,
    test_steps_commit_once_and_a_refusal_or_a_cancel_undoes_them,
)
from test_local_steps import (  # noqa: F401
    flow,
    markers,
    quick_stop,
    test_the_first_statement_can_choose_the_isolation_level,
)
from test_one_phase import ALL, SOME, App, app, proxy, tables, using  # noqa: F401

from triumvir import AlreadyDone, Transaction
from triumvir.sql import standby

# ruff: noqa: F811

pytestmark = pytest.mark.skipif(not servers.IS_MYSQL, reason="it needs MariaDB")


@pytest.fixture(autouse=True)
def no_one_phase() -> Iterator[None]:
    """Fails a test in which the server has had an XA COMMIT without an XA PREPARE."""

    def surplus() -> int:
        counts = dict(servers.query("stock", "show global status like 'Com_xa%'"))
        return int(counts["Com_xa_commit"]) - int(counts["Com_xa_prepare"])

    before = surplus()
    yield
    assert surplus() <= before


@using(ALL)
async def test_a_single_writer_goes_through_the_cluster(app: App, caplog: pytest.LogCaptureFixture) -> None:
    """Proves: `one_phase` prepares the work there, and says so once."""
    for _ in range(2):
        await app.check_cluster(await app.run(app.connected))
    assert servers.until(lambda: app.written() == [0, 1]) and caplog.text.count("has a binary log") == 1


@using(SOME[:1])
async def test_a_duplicate_is_confirmed_by_an_ordinary_commit(app: App, monkeypatch: pytest.MonkeyPatch) -> None:
    """Proves: the write that `once` sends to a standby server needs no XA."""

    def receive(transaction: Transaction) -> None:
        with transaction.at("orders", once=("binary-log", key)):
            pass

    key = next(servers.numbers)
    monkeypatch.setitem(standby.EXISTS, "mariadb", "SELECT 1")
    app.connected.transact(receive)
    with pytest.raises(AlreadyDone):
        app.connected.transact(receive)
    assert servers.query("orders", "select 1 from triumvir_received where consumer = ''")
