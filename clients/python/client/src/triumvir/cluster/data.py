"""The names, times and values of sagas. What the cluster would refuse is refused here, where the mistake is made."""

import datetime
import json
import math
import re
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from ..errors import Malformed
from .conversions import plain

type Document = dict[str, Any]
type Key = str | int | uuid.UUID
type Duration = datetime.timedelta | float
"""A number is seconds."""

WORD = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,63}")
CONTROL = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
KEY_MAX = 200
DATA_MAX = 16 * 1024
TIME_MAX = datetime.timedelta(days=36500)
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
MILLISECOND = datetime.timedelta(milliseconds=1)
# The default of a value that need not be given, because `None` is a value.
KEEP = sentinel("KEEP")


class Signal(NamedTuple):
    saga: str
    name: str
    value: str
    """As JSON."""
    id: str
    start: str | None = None
    """If it starts the saga unless that exists: the input as JSON."""


def word(what: str, text: object) -> str:
    if not isinstance(text, str) or not WORD.fullmatch(text):
        raise Malformed(f"{what} has 1 to 64 of A-Z a-z 0-9 _ . -, and does not begin with . or -: {text!r:.80}")
    # The value, also of a member of an enumeration.
    return "".join(text)


def saga_name(kind: str, key: Key) -> str:
    if isinstance(key, bool) or not isinstance(key, (str, int, uuid.UUID)):
        raise TypeError(f"a saga's key is text, an integer or a UUID: {key!r:.80}")
    text = "".join(key) if isinstance(key, str) else str(key)
    if text in ("", ".", "..") or CONTROL.search(text) or len(text.encode()) > KEY_MAX:
        raise Malformed(
            f"a saga's key has 1 to {KEY_MAX} bytes without control characters, and is not . or ..: {text!r:.80}"
        )
    return f"{kind}/{text}"


def signal_id(given: Key | None) -> str:
    """A random one, unless the application has its own."""
    if given is None:
        return uuid.uuid4().hex
    if isinstance(given, bool) or not isinstance(given, (str, int, uuid.UUID)):
        raise TypeError(f"a signal's id is text, an integer or a UUID: {given!r:.80}")
    text = "".join(given) if isinstance(given, str) else str(given)
    if CONTROL.search(text) or not 1 <= len(text.encode()) <= KEY_MAX:
        raise Malformed(f"a signal's id has 1 to {KEY_MAX} bytes without control characters: {text!r:.80}")
    return text


def seconds(time: Duration) -> float:
    if isinstance(time, datetime.timedelta):
        return time.total_seconds()
    if isinstance(time, bool) or not isinstance(time, (int, float)) or math.isnan(time):
        raise TypeError(f"a time is a timedelta or a number of seconds: {time!r:.80}")
    return time


def millis(what: str, time: Duration | None, most: datetime.timedelta) -> int | None:
    if time is None:
        return None
    if not 0 < seconds(time) <= most.total_seconds():
        raise Malformed(f"{what} must be above 0, and at most {most}: {time}")
    return max(1, round(seconds(time) * 1000))


def delay(what: str, time: Duration) -> int:
    """In milliseconds. A time that has passed is due at once."""
    if not seconds(time) <= TIME_MAX.total_seconds():
        raise Malformed(f"{what} must be up to 100 years: {time}")
    return round(max(0, seconds(time)) * 1000)


def millis_of(time: datetime.datetime) -> int:
    """Since the Unix epoch. It is rounded up, so that no timer fires early."""
    return -((EPOCH - time) // MILLISECOND)


def count(what: str, number: int | None, most: int) -> int | None:
    if number is not None and (isinstance(number, bool) or not isinstance(number, int) or not 1 <= number <= most):
        raise Malformed(f"{what} is a whole number from 1 to {most}: {number!r:.80}")
    return number


ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def written(what: str, value: object, most: int = DATA_MAX) -> str:
    """The JSON of an input, a result or a signal."""
    try:
        text = ENCODER.encode(plain(value))
        size = len(text.encode())
    except Exception as error:
        # A conversion of the application may raise anything.
        raise TypeError(f"{what} is no JSON value: {error}") from error
    if size > most:
        raise Malformed(f"{what} has {size} bytes, and may have {most}: store it elsewhere, and pass its id")
    return text


@contextmanager
def incurable() -> Iterator[None]:
    """Marks a mistake that is fatal if it ends an attempt."""
    try:
        yield
    except (TypeError, Malformed) as error:
        vars(error)["_is_incurable"] = True
        raise
