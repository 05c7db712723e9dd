"""Pins the sentences of released replicas, and the fields that they stand for."""

import pytest

from triumvir import Refused
from triumvir.cluster import released


@pytest.mark.parametrize(
    ("detail", "reason", "field"),
    [
        ("unknown field `worker`, expected `steps` or `within_millis`", "unknown-field", "worker"),
        ("unknown variant `local`, expected one of `step`, `call`, `wait`", "unknown-variant", "local"),
        ("/v1/schedules/report does not exist", "unknown-path", None),
        ("schedules need feature level 9: all replicas must be upgraded, and answer once", "feature-level", None),
        ("period: `otherwise` needs `within`", "feature-level", None),
        ("cart/1: its queue is full: it holds 256 signals with 64 KiB at most", "queue-full", None),
        ("cart/1: it is about to end, and the signal can only then start a new one", "saga-ending", None),
        ("`result` has a duplicate key", "bad-result", None),
        ("anything else", None, None),
    ],
)
def test_a_sentence_stands_only_for_a_missing_reason(detail, reason, field):
    error = Refused("", released.problem({"detail": detail}))
    assert (error.reason_code, error.answer.get("field")) == (reason, field)
    for answer in {"detail": detail, "reason": "newer"}, {"detail": detail, "cause": {"participant": "stock"}}:
        assert released.problem(answer) == answer


def test_the_level_follows_from_the_fields_of_an_attempt():
    attempts = [{}, {"lease_millis": 1}, {"lease_millis": 1, "visit": 1}, {"visit": 1, "feature_level": 12}]
    assert [released.feature_level(one) for one in attempts] == [7, 8, 9, 12]


def test_an_effect_is_a_sentence_below_level_11():
    sentence = "why. The step itself has taken effect"
    assert [released.took_effect(level, "why") for level in (10, 11)] == [{"fatal": sentence}, {"took_effect": "why"}]
    sagas = [{"stuck": sentence}, {"stuck": "why"}, {"stuck": None}, {"stuck": sentence, "took_effect": False}]
    assert [released.description(one)["took_effect"] for one in sagas] == [True, False, False, False]
