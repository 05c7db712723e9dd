"""Tells what a statement of the application does to its transaction."""

import functools
import re
from collections.abc import Callable
from typing import Any, NamedTuple

# Quotes and comments. MariaDB and MySQL run what a comment with `!` contains.
POSTGRES_QUOTED = re.compile(
    r"""(?<!\w)[eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|(?<!\w)(\$(?:[^\W\d]\w*)?\$).*?\1|--[^\n\r]*|/\*""", re.S
)
MYSQL_QUOTED = re.compile(
    r"""'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`[^`]*`|(?:--(?=\s|$)|#)[^\n]*|/\*M?!\d*|\*/|/\*.*?\*/""", re.S
)
# The body of a routine has semicolons and an END of its own.
ROUTINE = re.compile(r"\bbegin\s+(?:not\s+atomic\b.*|atomic\b(?:.*?;)??\s*end\b)", re.S)
# In MariaDB, these settings hold only for the statement after them.
SET_STATEMENT = re.compile(r"^set\s+statement\s.*?\bfor\s+", re.S)
COMMENT_EDGE = re.compile(r"/\*|\*/")
WORK = r"(?:\s+(?:work|transaction))?"
# The first that matches counts.
PATTERNS = {
    "begin": r"(?:begin|start\s+transaction)\b.*",
    "commit": rf"(?:commit|end){WORK}",
    "rollback": rf"(?:rollback|abort){WORK}",
    "savepoint": r"savepoint\s+(\S+)",
    "release": r"release\s+(?:savepoint\s+)?(\S+)",
    "rollback to": rf"rollback{WORK}\s+to\s+(?:savepoint\s+)?(\S+)",
    "forbidden": r"(?:commit|end|rollback|abort|savepoint|release|prepare\s+transaction|xa)\b.*",
    "lock": r"lock\b.*",
    "set local": r"set\s+(?:local|transaction|constraints)\b.*",
    "set": r"(?:set|reset|use)\b.*",
}
KINDS = {kind: re.compile(pattern, re.S) for kind, pattern in PATTERNS.items()}
SET_CONFIG = re.compile(r"\bset_config\s*\((?![^()]*,\s*true\s*\))")
LEVEL = re.compile(r"isolation\s+level\s+(serializable|\w+\s+\w+)")
ISOLATING = re.compile(
    r"set\s+(?:(?:local|session)\s+)?(?:transaction\s.*isolation\s+level|(?:transaction|tx)_isolation)\b", re.S
)
WRITE = re.compile(
    r"(?:with\b.*?[()]\s*)?(?:insert|update|delete|replace|merge|truncate|call|do|load|create|alter|drop)\s"
    r"|copy\s+[^(\s].*\bfrom\b",
    re.S,
)
# These forms cannot be mistaken for a function of the same name, or for a procedure that only reads.
CERTAIN_WRITE = re.compile(
    r"(?:insert|update|delete|replace|merge|truncate|load\s+(?:data|xml))\s"
    r"|with\b.*?[()]\s*(?:insert\s+into|update|delete\s+from|merge\s+into)\s"
    r"|copy\s+[^(\s].*\bfrom\b",
    re.S,
)
CHANGING = re.compile(r"(?:insert|update|delete|merge)\s")
# In MariaDB, these end a transaction that is not an XA transaction. clients/statements.json has the cases.
ENDING = re.compile(
    r"(?:alter|backup|cache|change|check|commit|flush|grant|install|lock|optimize|rename|repair|reset|revoke|start|stop"
    r"|truncate|uninstall|begin(?:\s+work)?$|analyze\s+(?:(?:local|no_write_to_binlog)\s+)?tables?|load\s+index"
    r"|rollback(?!\s+(?:work\s+)?to\b)|set\s+password|set\s.*\bautocommit"
    r"|(?:create|drop)(?!\s+(?:or\s+replace\s+)?(?:temporary|prepare)\b))\b",
    re.S,
)
CACHED_LENGTH_MAX = 2000


class Statement(NamedTuple):
    kind: str
    """A key of `PATTERNS`, or `work`."""
    name: str = ""
    """Of the savepoint, or of the isolation level that a BEGIN asks for."""
    has_lock: bool = False
    has_nowait: bool = False
    changes_session: bool = False
    may_set_locally: bool = False
    locks_first: bool = False
    """Whether a LOCK comes before any query."""
    isolates: bool = False
    """Whether it sets the isolation level, and has no query."""
    changes_rows: bool = False
    """Whether it plainly is an INSERT, UPDATE, DELETE or MERGE."""


def text_of(statement: Any, cursor: object) -> str:
    if hasattr(statement, "as_string"):
        statement = statement.as_string(cursor)
    if isinstance(statement, (bytes, bytearray)):
        return statement.decode(errors="replace")
    # A template has the parts of its text in `strings`.
    return statement if isinstance(statement, str) else " ? ".join(getattr(statement, "strings", ()))


def may_write(text: str, is_mysql: bool) -> bool:
    """It cannot tell what a function does."""
    return any(map(WRITE.match, split(without_quotes(text, is_mysql, unquoted), is_mysql)))


def must_write(text: str, is_mysql: bool) -> bool:
    """Also finds a write after a comment, after another statement, or in a WITH."""
    return any(map(CERTAIN_WRITE.match, split(without_quotes(text, is_mysql, unquoted), is_mysql)))


def ends_in_mariadb(text: str) -> bool:
    """It cannot tell what a procedure or a prepared statement does."""
    return any(map(ENDING.match, split(without_quotes(text, True, unquoted), True)))


def classify(text: str, is_mysql: bool) -> Statement:
    return (cached if len(text) <= CACHED_LENGTH_MAX else read)(text, is_mysql)


def read(text: str, is_mysql: bool) -> Statement:
    plain = ROUTINE.sub("?", without_quotes(text, is_mysql, unquoted))
    parts = split(plain, is_mysql)
    found = [one_of(part) for part in parts]
    kinds = [kind for kind, _ in found]
    if len(found) == 1:
        kind, name = found[0]
    elif {"lock", "set local", "set", "work"}.issuperset(kinds):
        kind, name = "work" if "work" in kinds else "lock" if "lock" in kinds else "set local", ""
    else:
        # After a failure, nobody could tell which of them have run.
        kind, name = "forbidden", ""
    changes_session = "set" in kinds or bool(SET_CONFIG.search(plain))
    has_nowait, may_set_locally = bool(re.search(r"\bnowait\b", plain)), "set local" in kinds or "set_config" in plain
    locks_first = kind != "forbidden" and next((one for one in kinds if one in ("lock", "work")), None) == "lock"
    isolates = kind in ("set", "set local", "lock") and any(map(ISOLATING.match, parts))
    has_lock, changes_rows = "lock" in kinds, any(map(CHANGING.match, parts))
    return Statement(
        kind, name, has_lock, has_nowait, changes_session, may_set_locally, locks_first, isolates, changes_rows
    )


cached = functools.lru_cache(maxsize=1024)(read)


def without_quotes(text: str, is_mysql: bool, replace: Callable[[str], str]) -> str:
    """Returns the text in lowercase, with each quote and comment replaced."""
    pieces, end = [], 0
    while found := (MYSQL_QUOTED if is_mysql else POSTGRES_QUOTED).search(text, end):
        pieces += [text[end : found.start()], replace(found[0])]
        # The comments of PostgreSQL nest, so its pattern matches only their beginning.
        end, depth = found.end(), int(found[0] == "/*")
        while depth and (edge := COMMENT_EDGE.search(text, end)):
            end, depth = edge.end(), depth + (1 if edge[0] == "/*" else -1)
    return "".join([*pieces, text[end:]]).lower()


def split(plain: str, is_mysql: bool) -> list[str]:
    parts = [part.strip() for part in plain.split(";") if part.strip()]
    if is_mysql:
        # There, LOCAL is another word for SESSION.
        return [re.sub(r"^set\s+local\b", "set session", SET_STATEMENT.sub("", part)) for part in parts]
    return parts


def unquoted(token: str) -> str:
    """A quoted name stays as one word, which is no keyword unless it is plain."""
    if token[0] in '"`':
        return " " + re.sub(r"\W", "_", token[1:-1]) + " "
    return " " if token[0] in "-/#*" else " ? "


def one_of(statement: str) -> tuple[str, str]:
    for kind, pattern in KINDS.items():
        if match := pattern.fullmatch(statement):
            named = LEVEL.search(statement) if kind == "begin" else match
            return kind, " ".join(named[1].split()) if named and named.groups() else ""
    return "work", ""
