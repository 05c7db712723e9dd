"""Reads the errors of database drivers, and of the libraries that wrap them."""

import re
import traceback
from collections.abc import Iterator

READ_ONLY = ("25006", 1290, 1792, 1836)
MYSQL_DRIVERS = ("pymysql", "MySQLdb", "asyncmy")
DRIVERS = (*MYSQL_DRIVERS, "psycopg", "asyncpg", "pg8000", "pgdb", "sqlalchemy.", "django.db.")
# Drivers report a wrong password like a lost connection. But it does not pass.
HOPELESS = re.compile(
    'password authentication failed|no password supplied|no pg_hba.conf entry|(role|database) ".*" does not exist'
)


def has_any(chain: list[BaseException], errors: list[BaseException]) -> bool:
    return not set(map(id, chain)).isdisjoint(map(id, errors))


def causes(error: BaseException | None) -> Iterator[BaseException]:
    """An error and those below it. SQLAlchemy and Django wrap the errors of drivers."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__


def sqlstate(error: BaseException) -> str | None:
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)


def mysql_number(error: BaseException) -> int | None:
    number = error.args[0] if error.args and type(error).__module__.startswith(MYSQL_DRIVERS) else None
    return number if isinstance(number, int) else None


def code_of(error: BaseException) -> str | int | None:
    """The innermost SQLSTATE, or number of MariaDB and MySQL."""
    return next(filter(None, (mysql_number(one) or sqlstate(one) for one in reversed([*causes(error)]))), None)


def has_code(error: BaseException | None, *codes: object) -> bool:
    """Whether an error, or one below it, has one of these SQLSTATEs or numbers of MariaDB and MySQL."""
    return any((mysql_number(cause) or sqlstate(cause)) in codes for cause in causes(error))


def is_read_only(error: BaseException | None) -> bool:
    """Whether it comes from a read-only server. That may be the former primary, which no new connection would reach."""
    return has_code(error, *READ_ONLY)


def is_blocked(error: BaseException) -> bool:
    """Whether it is a lock timeout, or says that the server has too many connections."""
    return has_code(error, "55P03", "53300", 1205, 1040)


def is_lost_connection(error: BaseException) -> bool:
    # PEP 249 gives this class the same name in every driver.
    names = {base.__name__ for base in type(error).__mro__}
    return ("OperationalError" in names or isinstance(error, ConnectionError)) and not HOPELESS.search(str(error))


def is_from_driver(error: BaseException) -> bool:
    """Not from another socket of the application. asyncpg lets the errors of its socket pass as they are."""
    if isinstance(error, ConnectionError):
        modules = [frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_tb(error.__traceback__)]
        return any(module.startswith(("asyncpg", "pg8000")) for module in modules)
    return any(base.__module__.startswith(DRIVERS) for base in type(error).__mro__)


def is_unique_violation(error: BaseException) -> bool:
    return sqlstate(error) == "23505" or mysql_number(error) in (1062, 1586)
