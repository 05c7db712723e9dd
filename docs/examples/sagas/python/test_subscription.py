"""Tests the subscription with the test server, whose clock skips a year: pytest"""

from datetime import timedelta

import pytest
from subscription import subscription

from triumvir.testing import TestServer

TERMS = {"trial_days": 14, "period_days": 30}


def test_a_year_has_twelve_charges(triumvir_server: TestServer, capsys: pytest.CaptureFixture[str]) -> None:
    triumvir_server.work(subscription)
    saga = subscription.start("ann", TERMS)
    triumvir_server.advance(timedelta(days=365))
    saga.signal("cancel")
    triumvir_server.advance()
    charges = [f"charging month {month}" for month in range(1, 13)]
    assert capsys.readouterr().out.splitlines() == ["welcome, ann", *charges, "goodbye, ann"]
    assert saga.wait(0) == "done"


def test_a_cancel_during_the_trial_costs_nothing(
    triumvir_server: TestServer, capsys: pytest.CaptureFixture[str]
) -> None:
    triumvir_server.work(subscription)
    saga = subscription.start("bob", TERMS)
    triumvir_server.advance(timedelta(days=13))
    saga.signal("cancel")
    triumvir_server.advance(timedelta(days=365))
    assert capsys.readouterr().out.splitlines() == ["welcome, bob", "goodbye, bob"]
