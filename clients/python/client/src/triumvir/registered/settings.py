"""Finds the settings that a statement changes until the end of its transaction in PostgreSQL.

The release of a savepoint keeps them. So the package restores them when an inner transaction commits.
"""

import re
from collections.abc import Iterator
from typing import Any

from ..sql.scanner import without_quotes

SET_LOCAL = re.compile(r"(?:^|;)\s*set\s+local\s+(session\s+authorization\b|[\w.]+)")
# What follows SET LOCAL without being the name of a setting.
ALIASES = {
    "time": "timezone",
    "schema": "search_path",
    "names": "client_encoding",
    "xml": "xmloption",
    "session authorization": "session_authorization",
}
UNRESTORABLE = ("transaction", "session", "seed", "transaction_isolation", "transaction_read_only")
ARGUMENT = r"('[^']*'|%s|%\(\w+\)s|\$\d+|true)(?:\s*::\s*\w+)?"
EXPRESSION = r"(?:'[^']*'|[^()',]|\((?:'[^']*'|[^()']|\([^()]*\))*\))*"
SET_CONFIG = re.compile(rf"\bset_config\s*\(\s*{ARGUMENT}\s*,{EXPRESSION},\s*{ARGUMENT}\s*\)", re.I)
NAME = re.compile(r"[\w.]+")


def changed(text: str, values: Any) -> list[str]:
    """The names, as far as the text and the bound values tell them."""
    plain = without_quotes(text, False, lambda token: token[1:-1] if token[0] == '"' else " ")
    words = (" ".join(name.split()) for name in SET_LOCAL.findall(plain))
    names = [*(ALIASES.get(name, name) for name in words), *configured(text, values)]
    return [name for name in dict.fromkeys(names) if NAME.fullmatch(name) and name not in UNRESTORABLE]


def configured(text: str, values: Any) -> Iterator[str]:
    for call in SET_CONFIG.finditer(text):
        name, is_local = (argument(call[number], text[: call.start(number)], values) for number in (1, 2))
        if isinstance(name, str) and str(is_local).lower() in ("true", "t", "on"):
            yield name.lower()


def argument(token: str, before: str, values: Any) -> object:
    if token[0] not in "%$":
        return token.strip("'")
    place = int(token[1:]) - 1 if token[0] == "$" else token[2:-2] or before.replace("%%", "").count("%s")
    try:
        return values[place]
    except LookupError, TypeError:
        return None


def restoring(name: str, value: str | None) -> str:
    literal = "NULL" if value is None else "E'" + value.replace("\\", "\\\\").replace("'", "''") + "'"
    return f"SELECT set_config('{name}', {literal}, true)"
