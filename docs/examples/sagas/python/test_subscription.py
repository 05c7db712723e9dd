"""Tests the subscription with the fake, in which a year takes less than a second: pytest"""

from datetime import timedelta

import pytest
from subscription import subscription

from triumvir.testing import Fake

TERMS = {"trial_days": 14, "period_days": 30}


def test_a_year_has_twelve_charges(triumvir_fake: Fake, capsys: pytest.CaptureFixture[str]) -> None:
    saga = subscription.start("ann", TERMS)
    triumvir_fake.advance(timedelta(days=365), subscription)
    saga.signal("cancel")
    triumvir_fake.work(subscription)
    charges = [f"charging month {month}" for month in range(1, 13)]
    assert capsys.readouterr().out.splitlines() == ["welcome, ann", *charges, "goodbye, ann"]
    assert saga.wait(0) == "done"


def test_a_cancel_during_the_trial_costs_nothing(triumvir_fake: Fake, capsys: pytest.CaptureFixture[str]) -> None:
    saga = subscription.start("bob", TERMS)
    triumvir_fake.advance(timedelta(days=13), subscription)
    saga.signal("cancel")
    triumvir_fake.advance(timedelta(days=365), subscription)
    assert capsys.readouterr().out.splitlines() == ["welcome, bob", "goodbye, bob"]
