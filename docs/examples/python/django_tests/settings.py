"""A project with two databases. PGHOST, PGPORT and PGUSER name the server. The user needs CREATEDB for the tests."""

import os

SERVER = {
    "ENGINE": "triumvir.django.backends.postgresql",
    "HOST": os.environ.get("PGHOST", "localhost"),
    "PORT": os.environ.get("PGPORT", "5432"),
    "USER": os.environ.get("PGUSER", "app"),
}
DATABASES = {"default": {**SERVER, "NAME": "orders"}, "stock": {**SERVER, "NAME": "stock"}}
# The participant of each alias.
TRIUMVIR = {"databases": {"default": "orders", "stock": "stock"}}
INSTALLED_APPS = ["shop"]
