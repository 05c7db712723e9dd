"""Tells the fixture `triumvir_server` about Django's test databases."""

import pytest
from django.conf import settings
from django.db import connections


@pytest.fixture(scope="session")
def triumvir_server_participants(django_db_setup):
    """With `django_db_setup`, the server runs only while the test databases exist."""
    databases = {name: connections[alias].settings_dict for alias, name in settings.TRIUMVIR["databases"].items()}
    return {
        name: "postgres://{USER}@{HOST}:{PORT}/{NAME}".format_map(database)
        for name, database in databases.items()
        # An alias that no selected test names gets no test database. It still points to the real one.
        if database["NAME"].startswith("test_")
    }
