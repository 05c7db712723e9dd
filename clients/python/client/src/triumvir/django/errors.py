"""The errors at the end of Django's own block. Libraries that wrap it clean up only after a `DatabaseError`."""

# mypy: allow-subclassing-any

from django.db import DatabaseError

from .. import errors


class Conflict(errors.Conflict, DatabaseError):
    pass


class NotPrepared(errors.NotPrepared, DatabaseError):
    pass


class Refused(errors.Refused, DatabaseError):
    pass


class Unavailable(errors.Unavailable, DatabaseError):
    pass


class Unknown(errors.Unknown, DatabaseError):
    pass


def make_database_error(error: BaseException) -> None:
    for kind in Conflict, NotPrepared, Refused, Unavailable, Unknown:
        if type(error) is kind.__bases__[0]:
            error.__class__ = kind
