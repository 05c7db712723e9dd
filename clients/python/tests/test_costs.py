"""What the package sends for one commit. A change that adds a statement or a round trip fails here."""

import re
from contextlib import closing, nullcontext

import psycopg
import pymysql
import pytest
import servers
from servers import IS_MYSQL, numbers
from stacks import borrowed

from triumvir import Triumvir

FIRST_WORDS = re.compile(r"(?:^|; )((?:BEGIN NOT ATOMIC |XA )?\w+)")
COMPOUND = "BEGIN NOT ATOMIC INSERT; XA END; XA PREPARE; SET; END"
VOTE = "BEGIN NOT ATOMIC SET; INSERT; SET; XA END; XA PREPARE; SET; END"
IN_MYSQL = ["SET", "XA START", "insert", "INSERT", "SET", "XA END", "XA PREPARE"]
# By server. What a driver sends by itself, such as BEGIN, is left out.
EXPECTED = {
    "postgres": ["DECLARE; SELECT", "insert", "CLOSE; PREPARE"],
    "mysql": [*IN_MYSQL, "rollback"],
    "mariadb": ["SET", "XA START", "insert", VOTE, "BEGIN NOT ATOMIC SET; XA COMMIT; END"],
}
# On a connection of Django.
BORROWED = {
    "postgres": ["SELECT; COMMIT; DECLARE; SELECT", "insert", "CLOSE; SELECT; PREPARE"],
    "mysql": IN_MYSQL,
    "mariadb": ["SET", "XA START", "SELECT", "insert", COMPOUND],
}
# In a registered MariaDB without an offer. Each transaction has a new connection, which is checked.
NOT_CARRIED = ["connect", "SELECT", "ROLLBACK", "SET", "XA START", "insert", COMPOUND]


@pytest.mark.parametrize("is_registered", [True, False])
def test_the_round_trips_of_a_commit(offers, monkeypatch, is_registered):
    def spy(owner, method, describe):
        def noted(self, *args, **options):
            sent.append(describe(*args))
            return usual(self, *args, **options)

        usual = getattr(owner, method)
        monkeypatch.setattr(owner, method, noted)

    def lend():
        if IS_MYSQL and not connection.open:
            connection.connect()
        return nullcontext(connection)

    def work(transaction):
        if server == "mariadb" and not is_registered:
            # Django ends the session after each PREPARE.
            connection.close()
            connection.connect()
        sent.clear()
        with transaction.at("orders") if is_registered else borrowed(transaction, "orders", connection) as handle:
            handle.cursor().execute(f"insert into t values ({next(numbers)})")

    [(version,)] = servers.query("orders", "select version()")
    server = "mariadb" if "MariaDB" in version else "mysql" if IS_MYSQL else "postgres"
    lacks_offer = server == "mariadb" and is_registered and not servers.can_carry()
    expected = NOT_CARRIED if lacks_offer else (EXPECTED if is_registered else BORROWED)[server]
    sent, client = [], Triumvir(databases={"orders": lend} if is_registered else None)
    with closing(servers.connect("orders")) as connection:
        if IS_MYSQL:
            cursor = pymysql.cursors.Cursor
            for method in ("connect", "rollback", "select_db"):
                spy(pymysql.Connection, method, lambda *_, name=method: name)
        else:
            connection.autocommit = is_registered
            # A new class, because the package remembers the methods of one that it has seen.
            cursor = connection.cursor_factory = type("Cursor", (psycopg.Cursor,), {})
        spy(cursor, "execute", lambda text, *_: "; ".join(FIRST_WORDS.findall(text)))
        client.transact(work)
        # On a busy machine, the adapter may take a carried branch over.
        for _ in range(20 if is_registered and servers.can_carry() else 1):
            client.transact(work)
            if sent == expected:
                break
        assert sent == expected, str(sent)
        lend()  # PyMySQL cannot close a connection twice.
    client.close()
