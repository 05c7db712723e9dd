"""Orders are in the default database, and items in the database `stock`."""

from django.db import models

from triumvir.django import atomic


class Order(models.Model):
    number = models.IntegerField(primary_key=True)


class Item(models.Model):
    name = models.TextField(primary_key=True)
    in_stock = models.PositiveIntegerField()


@atomic("default", "stock")
def place_order(number, item):
    Order.objects.create(number=number)
    Item.objects.using("stock").filter(name=item).update(in_stock=models.F("in_stock") - 1)
