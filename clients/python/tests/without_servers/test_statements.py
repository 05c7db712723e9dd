"""The scanners of SQL."""

import json
from pathlib import Path
from unittest import mock

import pytest
from libraries import need

from triumvir.registered import settings
from triumvir.sql.scanner import classify, ends_in_mariadb
from triumvir.transactions.attempts import may_pass
from triumvir.transactions.state import State

FILE = json.loads((Path(__file__).parents[3] / "statements.json").read_text(encoding="utf-8"))
SHARED = FILE["cases"]
# The kinds for which the package has another word.
KINDS = {
    "other-end": "forbidden",
    "rollback-to": "rollback to",
    "isolate": "set local",
    "set-local": "set local",
    "set-session": "set",
    "ordinary": "work",
}


@pytest.mark.parametrize("case", SHARED, ids=lambda case: case["name"])
def test_the_shared_cases(case):
    kinds = case["kinds"]
    if len(kinds) > 1:
        kind = "work" if {*kinds} <= {"ordinary", "set-session"} else "forbidden"
    else:
        # SET STATEMENT counts as the query that it contains.
        kind = "work" if case["name"] == "SET STATEMENT" else KINDS.get(kinds[0], kinds[0])
    for is_mysql in {"postgres": [False], "mariadb": [True], "both": [False, True]}[case["server"]]:
        found = classify(case["sql"], is_mysql)
        assert (found.kind, found.name) == (kind, case.get("savepoint") or case.get("isolation", ""))
        assert found.changes_session == ("set-session" in kinds)
        assert (found.has_lock, found.isolates) == ("lock" in kinds, "isolate" in kinds)


def test_what_ends_a_transaction_without_xa() -> None:
    """Proves: the package refuses the same statements as the others."""
    ends, keeps = FILE["without_xa"]["ends"], FILE["without_xa"]["keeps"]
    assert [*filter(ends_in_mariadb, ends + keeps)] == ends


def test_the_transient_errors_of_mariadb() -> None:
    """Proves: a full disk or table is retried, as in PostgreSQL, and a mistake in the data is not."""
    error, transient = need("pymysql").OperationalError, FILE["errors"]["transient"]
    state = State(mock.Mock(patience=0))
    assert [one for one in transient + FILE["errors"]["final"] if may_pass(error(one, ""), state)] == transient


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("/* done */ COMMIT ;", "commit"),
        ("-- why\nend work", "commit"),
        ("select 'a; commit'", "work"),
        ("do $x$ begin perform 1; end $x$", "work"),
        (r"select e'\'; commit'", "work"),
        ("insert into t values (1); commit", "forbidden"),
        ("commit and chain", "forbidden"),
        ("prepare transaction 'mine'", "forbidden"),
        ('ROLLBACK TO "a b"', "rollback to"),
        ("create function f() returns int begin atomic select 1; end", "work"),
    ],
)
def test_statements_are_told_apart(text, kind):
    assert classify(text, False).kind == kind


@pytest.mark.parametrize(
    ("text", "values", "names"),
    [
        ("""/* a */ SET LOCAL "app.Tenant" = 'a; set local b = 1'; set local time zone 1""", (), "app.tenant timezone"),
        ("select set_config('a.b', concat('(', 1), true), set_config('a.c', 'x', false)", None, "a.b"),
        ("select %s, set_config(%s, %s, %s)", [1, "a.b", "x", True], "a.b"),
        ("select set_config(%(a)s::VARCHAR, %(b)s, %(c)s)", {"a": "a.b", "b": "x", "c": False}, ""),
        ("select set_config($2, $1, true)", ("x", "role"), "role"),
        ("select set_config($1, 'x', true)", ("a'b",), ""),
    ],
)
def test_the_names_of_local_settings_are_found(text, values, names):
    assert settings.changed(text, values) == names.split()
