"""The ids of received messages, and their spelling in the table `triumvir_received`."""

from __future__ import annotations

import hashlib
import re
import uuid
from typing import Any, NamedTuple, Union

Once = tuple[str, Union[str, bytes, int, uuid.UUID]]
"""The name of a consumer, and the id of a message."""

# Other bytes are stored as `~` and two digits. So no encoding, collation or quoting rule can make two ids equal.
UNUSUAL = re.compile(rb"[^A-Za-z0-9_/:.,@+=-]")
# A longer text is stored as its beginning and a hash.
LENGTH_MAX = 255


class Key(NamedTuple):
    """The primary key of a row. Both texts are safe between quotes in SQL."""

    consumer: str
    id: str


def checked_key(once: object) -> Key:
    if not isinstance(once, (tuple, list)) or len(once) != 2:
        raise TypeError(f"`once` is a pair of the consumer's name and the message's id: {once!r:.80}")
    return Key(*map(stored, once))


def stored(value: object) -> str:
    if isinstance(value, (int, uuid.UUID)) and not isinstance(value, bool):
        value = str(value)
    if isinstance(value, str):
        value = value.encode(errors="surrogatepass")
    if not isinstance(value, bytes) or not value:
        raise TypeError(f"`once` needs text, bytes, an integer or a UUID, and nothing empty: {value!r:.80}")
    text = UNUSUAL.sub(lambda byte: b"~%02x" % ord(byte[0]), value).decode()
    if len(text) <= LENGTH_MAX:
        return text
    end = "~~" + hashlib.sha256(value).hexdigest()
    return text[: LENGTH_MAX - len(end)] + end


def message_id(message: Any) -> str:
    """The id of a received message, for `once`. It is the same in each delivery.

    Pass a message of confluent-kafka, kafka-python, aiokafka, nats-py, aio-pika or Qpid Proton, or the properties of
    one of pika. Raises `ValueError` if it has no id.
    """
    if hasattr(message, "offset"):
        found = of_kafka(message)
    elif hasattr(message, "reply"):
        found = of_nats(message)
    elif hasattr(message, "message_id"):
        found = message.message_id
    elif hasattr(message, "group_id"):
        found = message.id
    else:
        raise TypeError(f"{type(message).__name__} is no message of a known client. With pika, pass the properties")
    if found in (None, "", b""):
        raise ValueError("the message has no id: let its publisher set one, or take one from its content")
    if isinstance(found, (bytes, memoryview)):
        return bytes(found).decode(errors="surrogateescape")
    # Proton has its own class of integers.
    return str(int(found) if isinstance(found, int) else found)


def of_kafka(message: Any) -> object:
    def field(name: str) -> Any:
        # confluent-kafka has methods.
        value = getattr(message, name)
        return value() if callable(value) else value

    if ours := dict(field("headers") or ()).get("triumvir_id"):
        return ours
    # With the time, because the offsets begin again if a topic is created again.
    time = field("timestamp")
    return f"{field('topic')}/{field('partition')}/{field('offset')}/{time[1] if isinstance(time, tuple) else time}"


def of_nats(message: Any) -> object:
    if ours := (message.headers or {}).get("Nats-Msg-Id"):
        return ours
    if not message.reply.startswith("$JS.ACK."):
        return None
    known = message.metadata
    return f"{known.stream}/{known.sequence.stream}/{round(known.timestamp.timestamp() * 1e6)}"
