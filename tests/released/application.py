"""The application of outboxes.rs, markers.rs and commits.rs. It does the same in PostgreSQL and in MariaDB.

A release's package runs it to write the recorded tables, and today's package to go on with them. Its arguments are the
replicas, the URLs of both databases, the name of a command, and the arguments of that.
"""

import sys
import threading
import uuid
from contextlib import ExitStack, suppress
from urllib.parse import urlsplit

import psycopg
import pymysql

from triumvir import AlreadyDone, Outbox, Refused, Triumvir

REPLICAS, POSTGRES, MARIADB, COMMAND, *ARGUMENTS = sys.argv[1:]
PATIENCE = 90
# The table of `once` escapes the first id, and cuts the second.
IDS = {"escaped": "Order 1 é~", "long": "x" * 300, "new": "order-2"}
# By the key of each saga: the function that has a marker of which the cluster knows nothing, and how the saga ends.
MARKED = {"result": "charge", "choice": "charge", "refusal": "charge", "compensation": "release"}
ENDS = {"result": "done", "choice": "done", "refusal": "undone", "compensation": "undone"}
RECEIPT = {"receipt": "'é😀\\"}


def connect_mariadb():
    url = urlsplit(MARIADB)
    return pymysql.connect(host=url.hostname, port=url.port, user=url.username, database=url.path[1:])


DATABASES = {"postgres": lambda: psycopg.connect(POSTGRES), "mariadb": connect_mariadb}
client = Triumvir(REPLICAS.split(","), databases=DATABASES, patience=PATIENCE)


def send(*rows):
    """Writes these rows of the outbox in one transaction. A message is given as `SUBJECT/KEY/TEXT`."""
    for name, connect in DATABASES.items():
        with connect() as connection:
            outbox = Outbox(connection)
            for row in rows:
                if row == "start":
                    outbox.start("order", name, name)
                elif row == "signal":
                    outbox.signal("order", name, "paid", 7, id="payment")
                else:
                    to, key, text = row.split("/")
                    outbox.publish("events", {"to": to, "key": key, "data": f"{name}:{text}"})
            connection.commit()


def take_effect(connection, what):
    connection.cursor().execute("insert into effects values (%s)", [what])


def receive(*messages):
    """Handles each of these messages, unless that was done before."""

    @client.transaction
    def handle(transaction, name, message):
        with transaction.at(name, once=("packer", IDS[message])) as connection:
            take_effect(connection, f"message {message}")

    for name in DATABASES:
        for message in messages:
            with suppress(AlreadyDone):
                handle(name, message)


def declare(name, when_marked):
    """Declares the sagas of one database. The functions in `MARKED` call `when_marked` before they commit."""
    kind = client.saga(name)

    def work(step, connection, function):
        take_effect(connection, f"{step.saga_key} {function}")
        if MARKED[step.saga_key] == function:
            when_marked(f"{name}/{step.saga_key}")

    @kind.local(name, timeout=PATIENCE)
    def reserve(step, connection):
        work(step, connection, "reserve")

    @reserve.undo
    def release(step, connection):
        work(step, connection, "release")

    @kind.local(name, timeout=PATIENCE)
    def charge(step, connection):
        work(step, connection, "charge")
        if ENDS[step.saga_key] == "undone":
            raise Refused("no money")
        if step.saga_key == "choice":
            step.go_to("ship")
        return RECEIPT

    @kind.local(name, timeout=PATIENCE)
    def wrap(step, connection):
        work(step, connection, "wrap")

    @kind.local(name, timeout=PATIENCE)
    def ship(step, connection):
        work(step, connection, "ship")

    return kind


def leave():
    """Prints a line when all functions in `MARKED` run, and lets them commit when the input is closed. Never ends."""

    def wait_for_test():
        print("running", flush=True)
        sys.stdin.read()

    barrier = threading.Barrier(len(DATABASES) * len(MARKED), wait_for_test)
    with ExitStack() as workers:
        for name in DATABASES:
            kind = declare(name, lambda _: barrier.wait())
            workers.enter_context(kind.working(len(MARKED), worker="shop", lease=PATIENCE))
            for key in MARKED:
                kind.start(key)
        threading.Event().wait()


def finish():
    """Runs the sagas to their ends."""
    repeated = []
    kinds = [declare(name, repeated.append) for name in DATABASES]
    with kinds[0].working(1, lease=PATIENCE), kinds[1].working(1, lease=PATIENCE):
        for kind in kinds:
            for key, end in ENDS.items():
                saga = kind.handle(key)
                assert saga.wait(PATIENCE) == end, saga.describe()
                found = saga.describe()
                assert found.results["charge"] == RECEIPT if end == "done" else found.cause == "no money", found
    assert not repeated, f"marked steps have run again: {repeated}"


def commit_alone():
    """Commits in one phase, and settles a key that nobody has used. The table `outcomes` gets both ids."""
    alone = Triumvir(REPLICAS.split(","), databases=DATABASES, patience=PATIENCE, one_phase=True)
    for name, connect in DATABASES.items():
        with alone.begin() as transaction, transaction.at(name) as connection:
            connection.cursor().execute("insert into sold values (%s)", [str(uuid.uuid7())])
        unused = transaction.id[:-12] + "0" * 12
        with connect() as connection:
            rows = [(transaction.id, "committed"), (unused, alone.abort(unused))]
            connection.cursor().executemany("insert into outcomes values (%s, %s)", rows)
            connection.commit()


def settle():
    """Compares the outcome of each id in the table `outcomes` with the package's answer."""
    for connect in DATABASES.values():
        with connect() as connection:
            cursor = connection.cursor()
            cursor.execute("select id from outcomes order by outcome")
            assert [client.abort(txn) for (txn,) in cursor.fetchall()] == ["aborted", "committed"]


COMMANDS = {function.__name__: function for function in (send, receive, leave, finish, commit_alone, settle)}
COMMANDS[COMMAND](*ARGUMENTS)
