"""What no broker takes. Neither the outbox nor the fake knows which broker a participant has."""

import base64
import re
from typing import Any

# The fields that a message needs, and those that it may have.
NEEDED, ALLOWED = {"to"}, {"data", "base64", "tombstone", "key", "partition", "headers"}


def wrong_message(message: dict[str, Any]) -> str | None:
    key, partition, headers = message.get("key"), message.get("partition"), message.get("headers", {})
    is_tombstone = message.get("tombstone", False)
    if ["data" in message, message.get("base64") is not None, is_tombstone is not False].count(True) != 1:
        return "a message has one of `data`, `base64` and `tombstone`"
    if is_tombstone is not False and (is_tombstone is not True or key is None):
        return "a tombstone is `True`, and needs a `key`"
    if partition is not None and not (type(partition) is int and 0 <= partition < 2**32):
        return "`partition` is a number, 0 or more"
    if not (isinstance(headers, dict) and all(map(is_text_or_hex, ["" if key is None else key, *headers.values()]))):
        return "`key` and the values in `headers` are text or bytes"
    try:
        base64.b64decode(message.get("base64") or "", validate=True)
    except TypeError, ValueError:
        return "`base64` is not valid"
    return None


def is_text_or_hex(value: Any) -> bool:
    digits = value["hex"] if isinstance(value, dict) and value.keys() == {"hex"} else None
    return isinstance(value, str) or (isinstance(digits, str) and bool(re.fullmatch("([0-9a-fA-F]{2})*", digits)))
