"""Tests both services together, with a cluster and with the fake: pytest. It replaces the shop's tables."""

import httpx
import orders_service
import psycopg
import pytest
import stock_service
from fastapi.testclient import TestClient

from triumvir import Conflict


def sql(database, statement):
    with psycopg.connect(dbname=database) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


def orders_and_books():
    return sql("orders", "select count(*) from placed_orders"), sql("stock", "select in_stock from items")


@pytest.fixture
def shop():
    sql("orders", "drop table if exists placed_orders; create table placed_orders (number int primary key, item text)")
    sql("stock", "drop table if exists items; create table items as select 'book' as name, 1 as in_stock")
    stock = httpx.AsyncClient(transport=httpx.ASGITransport(stock_service.app), base_url="http://stock")
    orders_service.app.dependency_overrides[orders_service.stock_client] = lambda: stock
    with TestClient(orders_service.app) as client:
        yield client


def test_the_last_book_is_sold_once(shop, triumvir_cluster):
    assert shop.post("/orders", json={"number": 1, "item": "book"}).status_code == 201
    assert shop.post("/orders", json={"number": 2, "item": "book"}).json() == {"detail": "book is out of stock"}
    assert orders_and_books() == (1, 0)


def test_an_order_survives_a_conflict(shop, triumvir_fake):
    triumvir_fake.fail("commit", Conflict("a lock"))
    assert shop.post("/orders", json={"number": 1, "item": "book"}).status_code == 201
    assert orders_and_books() == (1, 0)
