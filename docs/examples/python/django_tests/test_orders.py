"""Tests with pytest-django: one with the test server, and one without."""

import pytest
from django.db import IntegrityError
from shop.models import Item, Order, place_order


@pytest.mark.django_db(transaction=True, databases=["default", "stock"])
def test_an_order_is_committed_in_both_databases_or_in_none(triumvir_server):
    Item.objects.using("stock").create(name="book", in_stock=1)
    place_order(1, "book")
    with pytest.raises(IntegrityError):
        place_order(2, "book")
    assert Order.objects.get().number == 1
    assert Item.objects.using("stock").get().in_stock == 0


@pytest.mark.django_db(databases=["default", "stock"])
def test_a_sold_out_item_cannot_be_ordered():
    """Django rolls back this test, so it needs no cluster."""
    Item.objects.using("stock").create(name="book", in_stock=1)
    place_order(1, "book")
    with pytest.raises(IntegrityError):
        place_order(2, "book")
    assert Order.objects.get().number == 1
