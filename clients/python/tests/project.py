"""A Django project with the shop's databases."""

import django
import servers
from django.conf import settings
from django.db import models

BACKENDS = "triumvir.django.backends"


class Router:
    """Finds the database of each model."""

    def db_for_read(self, model, **hints):
        return {"Order": "orders", "Item": "stock"}[model.__name__]

    db_for_write = db_for_read


def database(name):
    if servers.IS_MYSQL:
        server = {key.upper(): value for key, value in servers.MYSQL.items()}
        return {"ENGINE": f"{BACKENDS}.mysql", "NAME": name, **server}
    return {"ENGINE": f"{BACKENDS}.postgresql", "NAME": name}


settings.configure(
    DATABASES={"default": {"ENGINE": f"{BACKENDS}.dummy"}, "orders": database("orders"), "stock": database("stock")},
    DATABASE_ROUTERS=[Router()],
    MIDDLEWARE=["triumvir.django.AtomicRequestsMiddleware"],
    ALLOWED_HOSTS=["testserver"],
    SECRET_KEY="for tests",
    ROOT_URLCONF="test_django",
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
