"""Places an order in two databases with Django: python with_django.py NUMBER ITEM"""

import sys

import django
from django.conf import settings
from django.db import models
from django.db.models import F

from triumvir.django import atomic

# In your project, this is in settings.py, and the models are in models.py.
POSTGRES = "triumvir.django.backends.postgresql"
settings.configure(
    DATABASES={
        "default": {"ENGINE": "triumvir.django.backends.dummy"},
        "orders": {"ENGINE": POSTGRES, "NAME": "orders"},
        "stock": {"ENGINE": POSTGRES, "NAME": "stock"},
    }
)
django.setup()


class Order(models.Model):
    number = models.IntegerField(primary_key=True)
    item = models.TextField()

    class Meta:
        app_label = "shop"
        db_table = "placed_orders"


class Item(models.Model):
    name = models.TextField(primary_key=True)
    in_stock = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "items"


@atomic("orders", "stock")
def place_order(number: int, item: str) -> None:
    Order.objects.using("orders").create(number=number, item=item)
    in_stock = Item.objects.using("stock").filter(name=item, in_stock__gt=0)
    if in_stock.update(in_stock=F("in_stock") - 1) == 0:
        raise LookupError(f"{item} is out of stock")


if __name__ == "__main__":
    place_order(int(sys.argv[1]), sys.argv[2])
