"""Writes the part of a participant as JSON. A value arrives exactly, or is refused."""

import base64
import datetime
import json
import re
import uuid
from collections.abc import Mapping
from decimal import Decimal
from typing import Any

BYTES = (bytes, bytearray, memoryview)
# A placeholder of MySQL, and the quotes and comments in which a question mark is none.
TOKEN = re.compile(r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`[^`]*`|(?:--(?=\s)|#)[^\n]*|/\*.*?\*/|\?""", re.DOTALL)


def document(participant: str, part: Mapping[str, Any]) -> str:
    """Raises `TypeError` for a value that has no exact form."""
    fields = {"at": participant, **part}
    try:
        return json.dumps(fields, allow_nan=False)
    except TypeError, ValueError:
        pass
    if isinstance(fields.get("sql"), (list, tuple)):
        fields["sql"] = [with_bytes(statement) for statement in fields["sql"]]
    if isinstance(fields.get("publish"), (list, tuple)):
        fields["publish"] = [encoded(message) for message in fields["publish"]]
    return "{" + ",".join(f"{json.dumps(key)}:{write(value, key, participant)}" for key, value in fields.items()) + "}"


def write(value: Any, field: str, participant: str) -> str:
    if isinstance(value, Mapping):
        pairs = (f"{key_of(key)}:{write(item, field, participant)}" for key, item in value.items())
        return "{" + ",".join(pairs) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(write(item, field, participant) for item in value) + "]"
    if isinstance(value, Decimal) and value.is_finite():
        return format(value, "f")
    if isinstance(value, BYTES) and field == "operations":
        return json.dumps({"hex": value.hex()})
    if isinstance(value, uuid.UUID):
        value = str(value)
    elif isinstance(value, (datetime.date, datetime.time)):
        value = value.isoformat()
    try:
        return json.dumps(value, allow_nan=False)
    except TypeError, ValueError:
        advice = "decode it, or encode it as text" if isinstance(value, BYTES) else "convert it to text or a number"
        raise TypeError(f"{participant}: `{field}` cannot hold {value!r:.60} exactly: {advice}") from None


def key_of(key: Any) -> str:
    """A key, as `json` writes it."""
    return json.dumps({str(key) if isinstance(key, uuid.UUID) else key: 0})[1 : -len(": 0}")]


def encoded(message: Any) -> Any:
    """Writes the content, the key and the headers of a message that are bytes."""
    if not isinstance(message, Mapping):
        return message
    fields = dict(message)
    if isinstance(fields.get("data"), BYTES) and "base64" not in fields:
        fields["base64"] = base64.b64encode(bytes(fields.pop("data"))).decode()
    if "key" in fields:
        fields["key"] = text_or_hex(fields["key"])
    if isinstance(fields.get("headers"), Mapping):
        fields["headers"] = {name: text_or_hex(value) for name, value in fields["headers"].items()}
    return fields


def text_or_hex(value: Any) -> Any:
    """Text has the same bytes, and more brokers carry it."""
    if not isinstance(value, BYTES):
        return value
    text = bytes(value).decode(errors="surrogateescape")
    return text if text.isprintable() else {"hex": value.hex()}


def with_bytes(statement: Any) -> Any:
    """Writes the parameters that are bytes as text, which the database turns into the same bytes."""
    if not isinstance(statement, Mapping) or not any(isinstance(one, BYTES) for one in statement.get("params", ())):
        return statement
    text, params = statement.get("text", ""), list(statement["params"])
    is_postgres = bool(re.search(r"\$\d", TOKEN.sub(lambda token: token[0] if token[0][0] == "#" else "", text)))
    if not is_postgres:
        left = iter(params)
        text = TOKEN.sub(
            lambda token: "unhex(?)" if token[0] == "?" and isinstance(next(left, None), BYTES) else token[0], text
        )
    prefix = "\\x" if is_postgres else ""
    return {**statement, "text": text, "params": [prefix + p.hex() if isinstance(p, BYTES) else p for p in params]}
