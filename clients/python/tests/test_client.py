"""`Triumvir` with psycopg, real databases and a real cluster."""

import importlib.util
import inspect
import json
import logging
import os
import random
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext, suppress
from functools import partial
from pathlib import Path

import psycopg
import psycopg2
import pytest
import servers
from conftest import kill_leader, leader, run
from gateway import gateway, post
from stacks import borrowed

from triumvir import Conflict, NotPrepared, Refused, Triumvir, Unavailable, Unknown
from triumvir.cluster import sending
from triumvir.testing import LocalCluster

pytestmark = pytest.mark.usefixtures("triumvir_cluster")
DATABASES = {name: partial(psycopg.connect, dbname=name) for name in servers.DATABASES}
triumvir = Triumvir(databases=DATABASES)


class OutOfStock(Exception):
    pass


@triumvir.transaction
def place_order(transaction, number, item="book"):
    with transaction.at("orders") as orders:
        orders.execute("insert into placed_orders values (%s, %s)", [number, item])
    with transaction.at("stock") as stock:
        taken = stock.execute("update items set in_stock = in_stock - 1 where name = %s and in_stock > 0", [item])
        if taken.rowcount == 0:
            raise OutOfStock(item)
    return transaction.id


def test_an_order_is_in_both_databases(shop):
    place_order(1)
    assert (shop.orders(), shop.books()) == ([1], 9)


def test_what_one_database_refuses_is_in_none(shop):
    with pytest.raises(OutOfStock):
        place_order(1, "gold")
    # `shop` checks that nothing stays prepared.
    assert (shop.orders(), shop.books()) == ([], 10)


def test_psycopg2_and_connections_with_autocommit(shop):
    orders, stock = partial(psycopg2.connect, dbname="orders"), partial(DATABASES["stock"], autocommit=True)
    triumvir = Triumvir(databases={"orders": orders, "stock": stock})
    with triumvir.begin() as transaction:
        with transaction.at("orders") as connection:
            connection.cursor().execute("insert into placed_orders values (1, 'book')")
        with transaction.at("stock") as connection:
            connection.execute("update items set in_stock = 5")
        assert (shop.orders(), shop.books()) == ([], 10)
    assert (shop.orders(), shop.books()) == ([1], 5)

    with pytest.raises(OutOfStock), triumvir.begin() as transaction:
        with transaction.at("stock") as connection:
            connection.execute("update items set in_stock = 4")
            raise OutOfStock
    assert shop.books() == 5


def test_an_aborted_transaction_is_done_again(shop, triumvir_cluster, caplog):
    ids = []

    def work(transaction):
        with transaction.at("orders") as orders:
            orders.execute("insert into placed_orders values (1, 'book')")
        ids.append(transaction.id)
        if len(ids) == 1:
            # The database asks what became of the transaction, as it does after a crash.
            assert "aborted" in run(triumvir_cluster, "outcome", transaction.id, "--decide")
        return "placed"

    assert triumvir.transact(work) == "placed"
    assert (len(ids), shop.orders()) == (2, [1])
    assert triumvir.abort(ids[1]) == "committed"
    assert "doing the work again" in caplog.text


def test_an_expired_transaction_may_be_committed():
    with pytest.raises(Unknown, match="TV0004") as raised, triumvir.begin() as transaction:
        transaction.id = "016f5e66-e800-7000-8000-000000000000"  # Drawn in 2020.
        transaction.add("keys", operations=[{"put": {"key": "1", "value": "book"}}])
    assert triumvir.abort(raised.value.id) == "expired"


def test_a_lock_is_waited_for_and_the_work_done_again(shop):
    """Two orders lock the same two rows in opposite order. No database sees this deadlock."""
    both_have_one = threading.Barrier(2, timeout=120)

    def work(transaction, first, second, waits):
        with transaction.at(first) as connection:
            connection.execute("lock table " + {"orders": "placed_orders", "stock": "items"}[first])
        if waits:
            waits.pop()
            both_have_one.wait()
        with transaction.at(second) as connection:
            connection.execute("set local lock_timeout = '200ms'")
            connection.execute("lock table " + {"orders": "placed_orders", "stock": "items"}[second])

    names = ["orders", "stock"]
    threads = [
        threading.Thread(target=triumvir.transact, args=[work, *order, [True]]) for order in (names, names[::-1])
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(120)
    assert not any(thread.is_alive() for thread in threads)


def test_orders_survive_the_death_of_the_leader(shop, triumvir_cluster):
    def are_all_back():
        with suppress(OSError):
            return all(
                post(one, "/v1/transactions", {"participants": []})[0] == 200 for one in triumvir_cluster.replicas
            )

    for number in range(1, 11):
        if number == 5:
            kill_leader(triumvir_cluster)
        place_order(number)
    assert (shop.orders(), shop.books()) == (list(range(1, 11)), 0)
    # Later tests talk to single replicas.
    assert servers.until(are_all_back)


def test_other_participants_do_their_part(shop):
    with triumvir.begin() as transaction:
        transaction.add("keys", operations=[{"put": {"key": "1", "value": "book"}}])
        with transaction.at("orders") as orders:
            orders.execute("insert into placed_orders values (1, 'book')")
    with triumvir.begin() as transaction:
        transaction.add("keys", operations=[{"get": {"key": "1"}}])
    assert "book" in json.dumps(transaction.results["keys"])
    with triumvir.begin():
        pass  # Nothing to commit.


def test_another_service_can_do_a_part(shop):
    def take(txn):
        with triumvir.join(txn).at("stock") as stock:
            stock.execute("update items set in_stock = 5")

    with pytest.raises(OutOfStock), triumvir.begin() as transaction:
        transaction.add("stock", prepared=True)
        take(transaction.id)
        raise OutOfStock
    assert (shop.prepared(), shop.books()) == ([], 10)
    with triumvir.begin() as transaction:
        transaction.add("stock", prepared=True)
        take(transaction.id)
    assert shop.books() == 5


def test_mistakes_are_refused_before_anything_is_locked(shop):
    def order(*participants):
        with Triumvir(databases=dict.fromkeys(participants, DATABASES["orders"])).begin() as transaction:
            for name in participants:
                with transaction.at(name) as orders:
                    orders.execute("insert into placed_orders values (1, 'book')")

    with pytest.raises(Refused, match="ordrs"):
        order("ordrs")
    with pytest.raises(Refused, match=r"keys \(kv\)"):
        order("keys")
    with pytest.raises(TypeError, match=r"takes no connection.*databases="), triumvir.begin() as transaction:
        transaction.at("orders", nullcontext())
    assert shop.orders() == []


def test_a_statement_that_failed_is_not_forgotten(shop):
    with pytest.raises(NotPrepared), triumvir.begin() as transaction:
        with transaction.at("orders") as orders:
            orders.execute("insert into placed_orders values (1, 'book')")
            with pytest.raises(psycopg.Error):
                orders.execute("select 1 / 0")


def test_a_process_that_forks_gets_its_own_connections(shop):
    place_order(1)
    child = os.fork()
    if child == 0:
        try:
            place_order(2)
        finally:
            os._exit(0)
    place_order(3)
    os.waitpid(child, 0)
    assert shop.orders() == [1, 2, 3]


def test_another_spelling_of_the_addresses_joins_and_another_cluster_does_not(shop, triumvir_cluster):
    spelt = Triumvir([one.replace("127.0.0.1", "localhost") for one in triumvir_cluster.replicas])
    with LocalCluster({"keys": "kv"}) as other, triumvir.begin() as transaction:
        # A new cluster gets its id after a moment.
        for replica in (*triumvir_cluster.replicas, *other.replicas):
            assert servers.until(
                lambda one=replica: "cluster" in post(one, "/v1/transactions", {"participants": []})[1]
            )
        assert spelt.transact(lambda inner: inner.id) == transaction.id
        assert Triumvir(other.replicas).transact(lambda inner: inner.id) != transaction.id


def test_clusters_without_ids_are_told_apart_by_their_resolved_addresses(triumvir_cluster, caplog):
    def without_id(path, answer):
        return answer[0], {key: value for key, value in answer[1].items() if key != "cluster"}

    replica = triumvir_cluster.replicas[0]
    with gateway(replica, without_id) as (one, _), gateway(replica, without_id) as (other, _):
        with Triumvir([one]).begin() as transaction:
            spelt = Triumvir([one.replace("127.0.0.1", "localhost")])
            assert spelt.transact(lambda inner: inner.id) == transaction.id
            assert "commits by itself" not in caplog.text
            assert Triumvir([other]).transact(lambda inner: inner.id) != transaction.id
            assert "commits by itself" in caplog.text


def test_a_second_copy_of_the_package_does_not_commit_alone():
    path = Path(inspect.getfile(Triumvir)).with_name("__init__.py")
    spec = importlib.util.spec_from_file_location("second_copy", path)
    sys.modules["second_copy"] = second = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(second)
    with pytest.raises(second.NotPrepared, match="second copy"), triumvir.begin():
        second.Triumvir().transact(lambda transaction: None)


def test_a_stopped_replica_is_overtaken(shop, triumvir_cluster, monkeypatch):
    """Without the second request, the client would wait for the first one for ever."""
    monkeypatch.setattr(sending, "ANSWER_TIMEOUT", 3600)
    for number in (1, 2, 3):
        place_order(number)
    stopped = leader(triumvir_cluster)
    os.kill(stopped, signal.SIGSTOP)
    try:
        with triumvir.begin() as transaction:
            transaction.add("keys", operations=[{"put": {"key": "overtaken", "value": 1}}])
    except Conflict:
        # The cluster has answered.
        pass
    finally:
        os.kill(stopped, signal.SIGCONT)
    place_order(4)
    assert shop.orders() == [1, 2, 3, 4]


def test_the_log_says_what_is_repeated(shop, triumvir_cluster, caplog, nobody):
    caplog.set_level(logging.INFO)
    Triumvir([nobody, *triumvir_cluster.replicas]).transact(lambda transaction: None)
    assert f"asking another replica: {nobody} has not answered" in caplog.text


def test_the_variable_of_the_command_line_works_with_both_kinds_of_ports(triumvir_cluster, monkeypatch, caplog):
    for below in (0, 100):
        ports = (int(replica.rpartition(":")[2]) - below for replica in triumvir_cluster.replicas)
        monkeypatch.setenv("TRIUMVIR_REPLICAS", ",".join(f"127.0.0.1:{port}" for port in ports))
        Triumvir().transact(lambda transaction: transaction.add("keys", operations=[{"get": {"key": "1"}}]))
    assert not [one for one in caplog.records if one.levelname == "WARNING" and "has not answered" in one.getMessage()]
    with pytest.raises(Unavailable, match="must be the HTTP ports"):
        Triumvir(os.environ["TRIUMVIR_REPLICAS"], patience=0.1).transact(lambda transaction: None)


def test_hooks_run_once_after_the_commit(shop, nobody):
    sent, calls = [], []

    def work(transaction):
        calls.append(place_order(1))
        transaction.on_commit(lambda: sent.append(shop.orders()))
        transaction.on_commit(lambda: Triumvir([nobody], patience=0).transact(print))
        transaction.on_commit(lambda: sent.append("later"))
        if len(calls) == 1:
            raise OutOfStock

    with pytest.raises(Unavailable) as raised:
        Triumvir(databases=DATABASES, retry_on=[Exception]).transact(work)
    assert (len(calls), sent, raised.value.triumvir_outcome) == (2, [[1], "later"], "committed")


def test_the_level_of_a_connection_with_autocommit_counts(shop):
    connection = psycopg.connect(dbname="orders", autocommit=True)
    connection.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
    with Triumvir(databases={"orders": lambda: connection}).begin() as transaction, transaction.at("orders") as orders:
        assert orders.execute("show transaction_isolation").fetchone() == ("serializable",)


def test_a_connection_that_is_read_only_keeps_its_own_error(shop):
    connection = psycopg.connect(dbname="orders")
    connection.read_only = True
    with pytest.raises(psycopg.errors.ReadOnlySqlTransaction), triumvir.begin() as transaction:
        with closing(connection), borrowed(transaction, "orders", connection):
            connection.execute("insert into placed_orders values (1, 'book')")


def test_the_block_around_a_read_only_one_is_not_blamed(shop):
    with psycopg.connect(dbname="stock") as stock, psycopg.connect(dbname="orders") as orders:
        orders.read_only = True
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction), triumvir.begin() as transaction:
            with borrowed(transaction, "stock", stock), borrowed(transaction, "orders", orders):
                orders.execute("insert into placed_orders values (1, 'book')")


@pytest.mark.parametrize("has_own", [False, True])
def test_a_session_keeps_the_source_of_its_read_only_setting(shop, has_own):
    name = "default_transaction_read_only"
    with psycopg.connect(dbname="orders", autocommit=True, options=f"-c {name}=on" * has_own) as connection:
        if has_own:
            connection.execute(f"set {name} = off")
        connection.autocommit = False
        with triumvir.begin() as transaction, borrowed(transaction, "orders", connection):
            connection.execute("insert into placed_orders values (1, 'book')")
        found = connection.execute("select setting, source from pg_settings where name = %s", [name]).fetchone()
    assert found == ("off", "session" if has_own else "default")


def test_a_local_cluster_leaves_nothing_prepared():
    with LocalCluster({"left": servers.url("postgres")}) as cluster:
        client = Triumvir(cluster.replicas, databases={"left": partial(psycopg.connect, dbname="postgres")})
        # After this, the adapter has checked the database.
        client.transact(lambda transaction: transaction.add("left", sql=[{"text": "select 1"}]))
        txn = client.transact(lambda transaction: transaction.id)
        with client.join(txn).at("left"):
            pass
        assert servers.prepared() == [f"triumvir/left/{txn}"]
    assert servers.prepared() == []


def test_local_clusters_that_start_together_get_ports_of_their_own(monkeypatch):
    # As in the workers of pytest-xdist under pytest-randomly, which have the same seed.
    order = random.sample(range(21000, 21900), 100)
    monkeypatch.setattr(random, "sample", lambda *_: order)
    both_run = threading.Barrier(2, timeout=90)

    def replicas(_):
        with LocalCluster({"stock": "kv"}) as cluster:
            both_run.wait()
            return set(cluster.replicas)

    with ThreadPoolExecutor() as pool:
        one, other = pool.map(replicas, range(2))
    assert one.isdisjoint(other)
