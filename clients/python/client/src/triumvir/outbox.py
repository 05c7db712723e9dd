"""Writes rows of the table `triumvir_outbox` on the application's connection, as in docs/use/outbox.md."""

import json
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from .cluster.data import ENCODER, KEEP, Key, saga_name, signal_id, word, written
from .cluster.sending import trace_context
from .errors import Malformed
from .ids import NAME
from .messages import ALLOWED, NEEDED, wrong_message
from .steps import Steps, run, run_async
from .values import encoded, write

type Message = Mapping[str, Any]

INSERT = "INSERT INTO triumvir_outbox (at, part) VALUES ({}, {})"
INSERT_LATER = "INSERT INTO triumvir_outbox (at, part, not_before) VALUES ({}, {}, %s)"
# The range of a timestamp in MariaDB and MySQL. Outside it, FROM_UNIXTIME can return NULL, which means at once.
FIRST = datetime(1970, 1, 1, 0, 0, 1, tzinfo=UTC)
LAST = datetime(2038, 1, 19, 3, 14, 7, tzinfo=UTC)
# MariaDB and MySQL convert a time to the zone of the session and back. In the hour that occurs twice, that can
# make it early. This expression then adds the difference, so that the row is late instead.
NEVER_EARLY = (
    "(SELECT FROM_UNIXTIME(GREATEST(t, 2 * t - UNIX_TIMESTAMP(FROM_UNIXTIME(t))))"
    " FROM (SELECT CAST({} AS DECIMAL(16, 6)) AS t) AS given)"
)
MESSAGES_MAX = 1000
PART_MAX = 2 << 20


class BaseOutbox:
    def __init__(self, connection: Any) -> None:
        if not (is_alchemy(connection) or hasattr(connection, "cursor")):
            raise TypeError(
                f"{type(connection).__name__} is no connection or session: pass the one that has your transaction, "
                "and not a pool, an engine or a cursor"
            )
        self._given = connection

    @property
    def _connection(self) -> Any:
        return self._given

    def _publish(self, participant: str, messages: Sequence[Message], not_before: datetime | None) -> Steps[None]:
        if not isinstance(participant, str) or not NAME.fullmatch(participant):
            raise Malformed(
                f"{participant!r:.80} is not the name of a participant, which has 1 to 40 lowercase letters, digits "
                "and hyphens"
            )
        # The value, also of a member of an enumeration.
        at = "".join(participant)
        if not 1 <= len(messages) <= MESSAGES_MAX:
            raise Malformed(f"{at}: there are {len(messages)} messages, and a row has 1 to {MESSAGES_MAX}")
        parent = trace_context().get("traceparent")
        part = '{"publish":[' + ",".join(message_text(at, one, parent) for one in messages) + "]}"
        if len(part) > PART_MAX:
            raise Malformed(f"{at}: the messages have {len(part)} bytes as JSON, and may have {PART_MAX}")
        return self._insert(at, part, checked_time(not_before))

    def _start(self, kind: str, key: Key, input: object, not_before: datetime | None) -> Steps[None]:
        return self._for_saga(kind, key, "start", f'"input":{written("the input", input)}', not_before)

    def _signal(
        self,
        kind: str,
        key: Key,
        name: str,
        value: object,
        id: Key | None,
        not_before: datetime | None,
        input: object = KEEP,
    ) -> Steps[None]:
        wait = word("a signal's name", name)
        fields = f'"name":"{wait}","value":{written("the signal", value)}'
        if id is not None:
            fields += f',"id":{json.dumps(signal_id(id))}'
        if input is not KEEP:
            fields += f',"start":{{"input":{written("the input", input)}}}'
        return self._for_saga(kind, key, "signal", fields, not_before)

    def _for_saga(self, kind: str, key: Key, verb: str, fields: str, not_before: datetime | None) -> Steps[None]:
        kind, _, text = saga_name(word("a saga's kind", kind), key).partition("/")
        part = f'{{"{verb}":{{"key":{json.dumps(text)},{fields}}}}}'
        # ASCII arrives exactly, whatever the character set of the connection.
        part = re.sub(r"[^\x00-\x7f]+", lambda found: json.dumps(found[0])[1:-1], part)
        return self._insert(f"saga.{kind}", part, checked_time(not_before))

    def _insert(self, at: str, part: str, not_before: datetime | None) -> Steps[None]:
        connection = self._connection
        if not_before is None:
            yield from execute(connection, INSERT, at, part)
            return
        vendor = vendor_of(connection)
        if vendor == "mysql" and not_before > LAST:
            raise Malformed(f"in MariaDB and MySQL, `not_before` is at most {LAST}, and not {not_before}")
        expression, value = time_in_sql(vendor, not_before)
        yield from execute(connection, INSERT_LATER % expression, at, part, value)


class Outbox(BaseOutbox):
    """The outbox in the database of a connection, or of a session of SQLAlchemy. It needs no cluster.

    Each call is one INSERT, which commits or rolls back with the connection's other statements. A row with
    `not_before` is delivered no earlier than that time, and keeps no order with others. It needs the column that
    `triumvir outbox migration` adds.
    """

    def publish(self, participant: str, *messages: Message, not_before: datetime | None = None) -> None:
        """Publishes messages such as `{"to": "orders.created", "data": 42}` through the adapter of a broker."""
        run(self._publish(participant, messages, not_before))

    def start(self, kind: str, key: Key, input: object = None, *, not_before: datetime | None = None) -> None:
        """Starts a saga of this kind."""
        run(self._start(kind, key, input, not_before))

    def signal(
        self,
        kind: str,
        key: Key,
        name: str,
        value: object = None,
        *,
        id: Key | None = None,
        not_before: datetime | None = None,
    ) -> None:
        """Signals a saga. That ignores a signal whose `id` it has had."""
        run(self._signal(kind, key, name, value, id, not_before))

    def signal_or_start(
        self,
        kind: str,
        key: Key,
        name: str,
        value: object = None,
        *,
        input: object = None,
        id: Key | None = None,
        not_before: datetime | None = None,
    ) -> None:
        """Starts a saga unless it exists, whatever its input is, and signals it."""
        run(self._signal(kind, key, name, value, id, not_before, input))


class AsyncOutbox(BaseOutbox):
    """`Outbox` for asyncio."""

    async def publish(self, participant: str, *messages: Message, not_before: datetime | None = None) -> None:
        """Publishes messages such as `{"to": "orders.created", "data": 42}` through the adapter of a broker."""
        await run_async(self._publish(participant, messages, not_before))

    async def start(self, kind: str, key: Key, input: object = None, *, not_before: datetime | None = None) -> None:
        """Starts a saga of this kind."""
        await run_async(self._start(kind, key, input, not_before))

    async def signal(
        self,
        kind: str,
        key: Key,
        name: str,
        value: object = None,
        *,
        id: Key | None = None,
        not_before: datetime | None = None,
    ) -> None:
        """Signals a saga. That ignores a signal whose `id` it has had."""
        await run_async(self._signal(kind, key, name, value, id, not_before))

    async def signal_or_start(
        self,
        kind: str,
        key: Key,
        name: str,
        value: object = None,
        *,
        input: object = None,
        id: Key | None = None,
        not_before: datetime | None = None,
    ) -> None:
        """Starts a saga unless it exists, whatever its input is, and signals it."""
        await run_async(self._signal(kind, key, name, value, id, not_before, input))


def message_text(at: str, message: Message, traceparent: str | None) -> str:
    if not isinstance(message, Mapping):
        raise TypeError(f"{at}: a message is a dictionary, and each is an argument of its own: {message!r:.80}")
    if message.get("data", 0) is None:
        raise TypeError(f'{at}: `data` is None. Write `b"null"` for JSON, `b""` for no content, or `tombstone`')
    fields = encoded(message)
    if traceparent and isinstance(headers := fields.get("headers", {}), Mapping):
        fields["headers"] = {"traceparent": traceparent, **headers}
    try:
        text = write(fields, "publish", at)
        fields = json.loads(text)
        # Half of a surrogate pair has no UTF-8.
        ENCODER.encode(fields).encode()
    except (UnicodeError, RecursionError) as error:
        raise TypeError(f"{at}: a message is no JSON value: {error}") from None
    if not NEEDED <= fields.keys() <= NEEDED | ALLOWED:
        raise Malformed(f"{at}: a message has `to`, and perhaps {sorted(ALLOWED)}, but this one has {list(fields)}")
    if wrong := wrong_message(fields) if isinstance(fields["to"], str) and fields["to"] else "`to` must be text":
        raise Malformed(f"{at}: {wrong}")
    return text


def checked_time(time: datetime | None) -> datetime | None:
    """The same instant in UTC."""
    if time is None:
        return None
    if not isinstance(time, datetime):
        raise TypeError(f"`not_before` is a datetime, and not {time!r:.80}")
    if time.utcoffset() is None:
        raise Malformed("`not_before` needs a time zone, as in `datetime.now(timezone.utc)`")
    return max(time, FIRST).astimezone(UTC)


def time_in_sql(vendor: str, time: datetime) -> tuple[str, object]:
    """An expression and its value for a time in UTC. They are not early in any time zone of the session."""
    if vendor == "mysql":
        return NEVER_EARLY, f"{time.timestamp():.6f}"
    return "{}", time.strftime("%Y-%m-%d %H:%M:%S.%f") if vendor == "sqlite" else time


def vendor_of(connection: Any) -> str:
    """The kind of database, by Django's name for it."""
    if is_alchemy(connection):
        name: str = (connection.get_bind() if hasattr(connection, "get_bind") else connection).dialect.name
        return "mysql" if name == "mariadb" else name
    if hasattr(connection, "get_server_info") or hasattr(connection, "thread_id"):
        return "mysql"
    return "sqlite" if hasattr(connection, "set_authorizer") else getattr(connection, "vendor", "postgresql")


def is_alchemy(connection: Any) -> bool:
    return hasattr(connection, "get_bind") or hasattr(connection, "exec_driver_sql")


def execute(connection: Any, statement: str, *values: object) -> Steps[list[Any]]:
    """Runs a statement that has `{}` for each value, and returns its rows."""
    places = range(1, len(values) + 1)
    if is_alchemy(connection):
        from sqlalchemy import text

        # The order of messages depends on the locks that the transaction has taken before.
        if getattr(connection, "autoflush", False):
            yield connection.flush()
        named = {f"p{place}": value for place, value in zip(places, values)}
        result = yield connection.execute(text(statement.format(*(f":{name}" for name in named))), named)
        return list(result) if result.returns_rows else []
    if hasattr(connection, "fetchval"):
        return list((yield connection.fetch(statement.format(*(f"${place}" for place in places)), *values)))
    mark = "?" if hasattr(connection, "set_authorizer") else "%s"
    cursor = yield connection.cursor()
    try:
        yield cursor.execute(statement.format(*(mark for _ in places)), values)
        return list((yield cursor.fetchall())) if cursor.description else []
    finally:
        yield cursor.close()
