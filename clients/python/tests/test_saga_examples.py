"""Runs the programs in docs/examples/sagas/python with a cluster."""

import re
import subprocess
import sys
import uuid
from pathlib import Path

import pytest
import servers
from sagas import LONG

EXAMPLES = Path(__file__).parents[3] / "docs/examples/sagas/python"


@pytest.fixture
def key(triumvir_cluster):
    return uuid.uuid4().hex


def printed(example, *arguments):
    """A call may be made twice, so the lines that repeat are left out."""
    output = subprocess.check_output([sys.executable, EXAMPLES / example, *arguments], text=True, timeout=LONG)
    return list(dict.fromkeys(line.strip() for line in output.splitlines()))


def test_a_subscription_is_charged_until_it_is_cancelled(key):
    first, *charges, last, end = printed("subscription.py", key)
    assert (first, last, end) == (f"welcome, {key}", f"goodbye, {key}", "done")
    assert len(charges) >= 2 and charges == [f"charging month {month + 1}" for month in range(len(charges))]


def test_an_approval_comes_after_a_reminder_or_never(key):
    lines = printed("approval.py", key, "yes")
    assert (lines[1], lines[-2:]) == (f"reminder: expense {key} still waits", ["paying 120, approved by ann", "done"])
    ending = [f"reminder: expense {key}-2 still waits", f"expense {key}-2 is not paid", "undone nobody has answered"]
    assert printed("approval.py", f"{key}-2")[1:] == ending


def test_a_cart_answers_each_change(key):
    answers = ["book 2 accepted", "pen 1 accepted", "pen -5 rejected", "book -1 accepted"]
    assert printed("cart.py", key) == [*answers, "done"]
    lines = servers.query("orders", f"select item, count from cart_lines where cart = '{key}' order by item")
    assert lines == [("book", 1), ("pen", 1)]


def test_an_export_shows_its_progress_and_is_archived(key):
    *running, end = printed("progress.py", key)
    assert running and all(re.fullmatch(r"running( at write: page \d+ of 15)?|done", one) for one in running), running
    assert end == f"done: export-{key}.csv"
