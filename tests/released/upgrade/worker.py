"""A worker for the packages of ebf3a2f2 and of today. Its argument is its name."""

import logging
import sys

import psycopg
from triumvir import Triumvir

# The failures below are meant.
logging.getLogger("triumvir").addFilter(lambda line: not line.exc_info or line.exc_info[0] is not ConnectionError)

name = sys.argv[1]
order = Triumvir(databases={"orders": lambda: psycopg.connect(dbname="postgres")}).saga("order")


@order.local("orders")
def reserve(step, orders):
    orders.execute("insert into effects values (%s, %s)", [step.input, name])


@order.call
def encode(call):
    """Its first attempt fails, so that the second one shows the progress."""
    if call.progress is None:
        call.heartbeat(call.input)
        raise ConnectionError
    return call.progress


order.work(worker=name)
