"""The database server of this run: MariaDB or MySQL if MYSQL_TCP_PORT is set, else the PostgreSQL in PGHOST."""

import functools
import itertools
import os
import re
import time

IS_MYSQL = "MYSQL_TCP_PORT" in os.environ
DATABASES = ("orders", "stock")
# The application's user is not the adapter's, which can neither see nor end its connections.
MYSQL = {"host": "127.0.0.1", "port": int(os.environ.get("MYSQL_TCP_PORT", "0")), "user": "shop"}
# Otherwise PyMySQL loads the certificates of the machine for each connection.
PYMYSQL = {**MYSQL, "ssl_disabled": True}

numbers = itertools.count(1)
"""Each test writes its own rows into the table `t`."""


def url(database):
    if IS_MYSQL:
        return f"mysql://app@127.0.0.1:{MYSQL['port']}/{database}"
    return "postgres://{PGUSER}@{PGHOST}:{PGPORT}/".format_map(os.environ) + database


def connect(database, mysql_user="app"):
    # conftest.py imports this module also where no driver is installed.
    import psycopg
    import pymysql

    if IS_MYSQL:
        return pymysql.connect(**{**PYMYSQL, "user": mysql_user}, database=database, autocommit=True)
    return psycopg.connect(dbname=database, autocommit=True)


@functools.cache
def auditor(database):
    return connect(database)


def query(database, statement):
    with auditor(database).cursor() as cursor:
        cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []


@functools.cache
def can_carry():
    """Whether this kind of server has carried votes, and the cluster makes offers."""
    if os.environ.get("WITHHOLD_OFFERS"):
        return False
    return is_mariadb()


def is_mariadb():
    return IS_MYSQL and "MariaDB" in query("orders", "select version()")[0][0]


def version():
    """The first two numbers of the server's version."""
    [(text,)] = query("orders", "select version()")
    return tuple(map(int, re.search(r"(\d+)\.(\d+)", text).groups()))


def create_tables():
    for database in DATABASES:
        query(database, "drop table if exists t, late")
        query(database, "create table t (n int primary key)")
        if not IS_MYSQL:
            query(database, "create table late (n int unique deferrable initially deferred)")


def rows(first=0, last=2**31 - 1):
    """By database, the rows with these numbers."""
    statement = f"select n from t where n between {first} and {last}"
    return {database: {n for (n,) in query(database, statement)} for database in DATABASES}


def prepared():
    found = query("orders", "xa recover" if IS_MYSQL else "select gid from pg_prepared_xacts")
    return [str(row[-1]) for row in found]


def until(probe):
    """Waits for an event. After ten minutes, the adapters would roll back also without an abort."""
    end = time.monotonic() + 90
    while not (found := probe()) and time.monotonic() < end:
        time.sleep(0.01)
    return found


def left_prepared():
    """What stays prepared. The cluster answers an abort before the databases have rolled back."""
    return [] if until(lambda: not prepared()) else prepared()
