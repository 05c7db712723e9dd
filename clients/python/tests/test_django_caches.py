"""django-cachalot and django-cacheops keep no row that a transaction has replaced or rolled back."""

import subprocess
import sys
from pathlib import Path

import pytest
import servers
from stacks import needs_django
from test_celery_worker import url  # noqa: F401


@needs_django
@pytest.mark.parametrize("app", ["cachalot", "cacheops"])
def test_a_query_cache_follows_the_decision(app, url, triumvir_cluster):  # noqa: F811
    servers.query("stock", "drop table if exists counters")
    servers.query("stock", "create table counters as select 1 as id, 0 as n")
    program = Path(__file__).with_name("cached_project.py")
    subprocess.run([sys.executable, program, app, url, triumvir_cluster.replicas[0]], check=True)
