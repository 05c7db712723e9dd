"""The objects of SQLAlchemy's ORM. A session never learns that its prepared work was rolled back.

So an object believes that it is stored. A retry would skip its INSERT, or change its value a second time.
"""

from typing import Any
from weakref import WeakKeyDictionary

from sqlalchemy import inspect
from sqlalchemy.orm.attributes import set_committed_value

from .state import Fate

STALE = (
    "an object was written by an attempt that was rolled back, so it no longer matches the database. Create or load "
    "it inside the transaction"
)

# By the state of an object: the block that has written it last, and whether that has inserted it.
written: WeakKeyDictionary[Any, tuple[Fate, bool]] = WeakKeyDictionary()


def note_flush(session: Any, fate: Fate) -> None:
    for instance in (*session.dirty, *session.deleted):
        state = inspect(instance)
        written[state] = (fate, written.get(state) == (fate, True))
    for instance in session.new:
        written[inspect(instance)] = (fate, True)


def is_stale(instance: Any) -> bool:
    """Without a key, SQLAlchemy has rolled it back itself."""
    state = inspect(instance)
    return state.key is not None and state in written and written[state][0].is_rolled_back


def values_of(instance: Any) -> dict[str, Any]:
    """Those of the columns and relationships that are loaded."""
    state = inspect(instance, raiseerr=False)
    return {key: copied(state.dict[key]) for key in keys_of(state) if key in state.dict}


def reload(instance: Any, values: dict[str, Any]) -> None:
    """Gives the attributes that have expired their values from `values_of`, without a query."""
    state = inspect(instance)
    for key in values.keys() - state.dict.keys():
        is_keyed = isinstance(values[key], dict) and key in state.mapper.relationships
        set_committed_value(instance, key, [*values[key].values()] if is_keyed else values[key])


def restore(instance: Any, values: dict[str, Any]) -> bool:
    """Takes back what an attempt has changed in an object from outside. No rollback does that after `merge`."""
    state = inspect(instance, raiseerr=False)
    # The next block refuses or expires a stale object.
    if not state or is_stale(instance):
        return True
    for key in filter(state.dict.__contains__, keys_of(state)):
        now, history = state.dict[key], state.attrs[key].history
        is_document = isinstance(now, (dict, list)) and key not in state.mapper.relationships
        may_be_changed = history.has_changes() or is_document
        if key in values:
            if now is values[key] or (now == values[key]) is True:
                continue
            if state.has_identity and not may_be_changed:
                # Its own session has flushed or refreshed it.
                return False
            setattr(instance, key, copied(values[key]))
        elif may_be_changed and state.persistent:
            state.session.expire(instance, [key])
        elif history.deleted and state.has_identity:
            return False
        elif history.added and isinstance(now, (dict, list, set)) and not is_document:
            if state.has_identity:
                return False
            now.clear()
    return True


def keys_of(state: Any) -> list[str]:
    return [*state.mapper.column_attrs.keys(), *state.mapper.relationships.keys()] if state else []


def copied(value: Any) -> Any:
    """A collection can be changed in place."""
    if isinstance(value, dict):
        return {key: copied(one) for key, one in value.items()}
    if isinstance(value, list):
        return [copied(one) for one in value]
    return {*value} if isinstance(value, set) else value
