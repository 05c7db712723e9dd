"""The ids of received messages, and their spelling in the table `triumvir_received`."""

import hashlib
import re
import uuid
from typing import Any, NamedTuple

type Once = tuple[str, str | bytes | int | uuid.UUID]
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


def message_id(message: Any, *, header: str | None = None) -> str:
    """The id of a received message, for `once`. It is the same in each delivery.

    Pass a message of confluent-kafka, kafka-python, aiokafka, nats-py, aio-pika or Qpid Proton, or the properties of
    one of pika. With `header`, the id is that header. Raises `ValueError` if the message has no id.
    """
    if not any(hasattr(message, sign) for sign in ("offset", "reply", "message_id", "group_id")):
        raise TypeError(f"{type(message).__name__} is no message of a known client. With pika, pass the properties")
    if header is not None:
        if (found := headers(message).get(header)) in (None, "", b""):
            raise ValueError(f"the message has no header {header!r}")
    elif hasattr(message, "offset"):
        found = of_kafka(message)
    elif hasattr(message, "reply"):
        found = of_nats(message)
    else:
        found = message.message_id if hasattr(message, "message_id") else message.id
    if found in (None, "", b""):
        raise ValueError("the message has no id: let its publisher set one, or take one from its content")
    if isinstance(found, (bytes, memoryview)):
        return bytes(found).decode(errors="surrogateescape")
    # Proton has its own class of integers.
    return str(int(found) if isinstance(found, int) else found)


def field(message: Any, name: str) -> Any:
    # confluent-kafka has methods.
    value = getattr(message, name)
    return value() if callable(value) else value


def headers(message: Any) -> dict[str, Any]:
    return dict(field(message, "properties" if hasattr(message, "group_id") else "headers") or ())


def of_kafka(message: Any) -> object:
    found = headers(message)
    topic, partition, offset, time = (field(message, name) for name in ("topic", "partition", "offset", "timestamp"))
    # A stream processor copies the headers to each record that it makes of one.
    if found.get("triumvir_id") and found.get("triumvir_topic", topic) in (topic, topic.encode()):
        return found["triumvir_id"]
    # With the time, because the offsets begin again if a topic is created again.
    return f"{topic}/{partition}/{offset}/{time[1] if isinstance(time, tuple) else time}"


def of_nats(message: Any) -> object:
    if ours := (message.headers or {}).get("Nats-Msg-Id"):
        return ours
    if not message.reply.startswith("$JS.ACK."):
        return None
    known = message.metadata
    return f"{known.stream}/{known.sequence.stream}/{round(known.timestamp.timestamp() * 1e6)}"
