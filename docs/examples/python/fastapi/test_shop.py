"""Tests the service with one session, with a cluster and with the fake: pytest. It replaces the shop's tables."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from fastapi.testclient import TestClient
from shop import app
from test_services import orders_and_books, sql

from triumvir import Conflict


@pytest.fixture(scope="module")
def client():
    with TestClient(app, raise_server_exceptions=False) as client:
        yield client


@pytest.fixture(autouse=True)
def tables():
    sql("orders", "drop table if exists placed_orders; create table placed_orders (number int primary key, item text)")
    sql("stock", "drop table if exists items; create table items as select 'book' as name, 2 as in_stock")


def order(client, number, item="book"):
    while (answer := client.post(f"/items/{item}/orders/{number}")).status_code == 503:
        pass
    return answer.status_code


def test_a_request_changes_both_databases_or_neither(client, triumvir_cluster):
    assert [order(client, number) for number in (1, 1, 2, 3)] == [201, 409, 201, 409]
    assert orders_and_books() == (2, 0)


def test_a_commit_that_fails_is_no_success(client, triumvir_cluster):
    sql("orders", "alter table placed_orders add unique (item) initially deferred")
    assert [order(client, number) for number in (1, 2)] == [201, 500]
    assert orders_and_books() == (1, 1)


def test_more_requests_than_threads_and_connections(client, triumvir_cluster):
    sql("stock", "insert into items select n, 1 from generate_series(1, 70) n")
    with ThreadPoolExecutor(70) as callers:
        assert {*callers.map(lambda number: order(client, number, number), range(1, 71))} == {201}
    assert (orders_and_books()[0], sql("stock", "select sum(in_stock) from items")) == (70, 2)


def test_the_caller_is_asked_to_retry_a_conflict(client, triumvir_fake):
    triumvir_fake.fail("commit", Conflict("a lock"))
    assert client.post("/items/book/orders/1").status_code == 503
    assert orders_and_books() == (0, 2)
