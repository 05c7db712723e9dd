"""Converts the values of sagas to the types that JSON has, and back."""

import dataclasses
import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import date, time
from decimal import Decimal
from enum import Enum
from inspect import signature
from typing import Any, Literal, TypeAliasType, Union, get_args, get_origin, get_type_hints, overload
from uuid import UUID

DEPTH_MAX = 32
SCALARS = (str, int, float, bool, type(None))

encoders: dict[type, Callable[[Any], object]] = {}
decoders: dict[type, Callable[[Any], object]] = {}


def register_json[T](kind: type[T], encode: Callable[[T], object], decode: Callable[[Any], T] | None = None) -> None:
    """Lets all sagas of this process take values of this class and its subclasses.

    `encode` returns any value that a saga takes. `from_json` calls `decode` when it is asked for this class.
    """
    if not isinstance(kind, type) or kind in (*SCALARS, list, dict, object):
        raise TypeError(f"`register_json` takes a class that JSON does not have: {kind!r:.80}")
    encoders[kind] = encode
    if decode:
        decoders[kind] = decode


def plain(value: Any, depth: int = 0) -> object:
    """Returns the value with only the types of JSON."""
    if depth > DEPTH_MAX:
        raise ValueError(f"it is nested more than {DEPTH_MAX} levels deep")
    if type(value) in SCALARS:
        return value
    for kind in type(value).__mro__:
        if kind in encoders:
            return plain(encoders[kind](value), depth)
    if isinstance(value, dict):
        fields = {plain_key(key): plain(item, depth + 1) for key, item in value.items()}
        if len(fields) < len(value):
            raise ValueError("two keys of a dictionary become the same key in JSON")
        return fields
    if isinstance(value, (list, tuple)):
        return [plain(item, depth + 1) for item in value]
    return value if isinstance(value, SCALARS) else plain(simpler(value), depth)


def plain_key(key: object) -> str:
    if not isinstance(value := plain(key), SCALARS):
        raise TypeError(f"a {type(key).__name__} cannot be the key of a dictionary")
    return value if isinstance(value, str) else json.dumps(value, allow_nan=False)


def simpler(value: Any) -> object:
    if isinstance(value, Enum):
        return value.value
    # As a number, a Decimal would come back as a float.
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    if isinstance(value, (date, time)):
        return value.isoformat()
    if hasattr(type(value), "model_dump"):
        return fields_of(value)
    if dataclasses.is_dataclass(type(value)):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    raise TypeError(
        f"convert the {type(value).__name__} to text, a number, a list or a dictionary, or use `register_json`"
    )


def fields_of(model: Any) -> object:
    """A model of pydantic gets its aliases, unless it would not find its fields under them again."""
    named, aliased = (model.model_dump(mode="json", by_alias=one, round_trip=True) for one in (False, True))
    if aliased != named:
        with suppress(ValueError):
            if model_of(type(model), aliased).model_dump(mode="json", by_alias=False, round_trip=True) == named:
                return aliased
    return named


def model_of(kind: Any, value: object) -> Any:
    # Before 2.11, pydantic reads a field with an alias only under that.
    options = {"by_name": True} if "by_name" in signature(kind.model_validate_json).parameters else {}
    # A strict model accepts a date as text only from JSON.
    return kind.model_validate_json(json.dumps(value), **options)


@overload
def from_json[T](kind: type[T], value: object) -> T: ...


@overload
def from_json(kind: object, value: object) -> Any: ...


def from_json(kind: Any, value: Any) -> Any:
    """Gives an input, a result, a signal or a progress its type back, as in `from_json(Order, step.input)`."""
    origin, arguments = get_origin(kind) or kind, get_args(kind)
    if origin in decoders:
        return decoders[origin](value)
    if isinstance(kind, TypeAliasType):
        return from_json(kind.__value__, value)
    if hasattr(kind, "__supertype__"):
        return from_json(kind.__supertype__, value)
    if origin in (Any, object, Literal, *SCALARS):
        return value
    if origin is Union:
        if (value is None and type(None) in arguments) or all(one in SCALARS for one in arguments):
            return value
        if len(others := [one for one in arguments if one is not type(None)]) == 1:
            return from_json(others[0], value)
    elif origin in (list, tuple, Sequence) and isinstance(value, list):
        is_fixed = origin is tuple and arguments and ... not in arguments
        kinds = arguments if is_fixed else (arguments[:1] or (Any,)) * len(value)
        if len(kinds) == len(value):
            return (tuple if origin is tuple else list)(map(from_json, kinds, value))
    elif origin in (dict, Mapping) and isinstance(value, dict):
        keys, items = arguments or (Any, Any)
        return {key_of(keys, key): from_json(items, item) for key, item in value.items()}
    elif isinstance(origin, type):
        return instance_of(origin, value)
    raise unreadable(kind, value)


def key_of(kind: Any, key: str) -> object:
    if isinstance(kind, type(Enum)):
        return {plain_key(member): member for member in dict[str, Enum](kind.__members__).values()}[key]
    return json.loads(key) if kind in (int, float, bool) else from_json(kind, key)


def instance_of(kind: Any, value: Any) -> object:
    if hasattr(kind, "model_validate_json"):
        return model_of(kind, value)
    if issubclass(kind, Enum):
        return kind(next((member for member in kind if plain(member) == value), value))
    if issubclass(kind, (Decimal, UUID)):
        return kind(str(value))
    if issubclass(kind, (date, time)):
        return kind.fromisoformat(value)
    if not (hasattr(kind, "__dataclass_fields__") and isinstance(value, dict)):
        raise unreadable(kind, value)
    hints, fields = get_type_hints(kind), [one for one in dataclasses.fields(kind) if one.name in value]
    values = {one.name: from_json(hints[one.name], value[one.name]) for one in fields}
    instance = kind(**{one.name: values.pop(one.name) for one in fields if one.init})
    for name, item in values.items():
        object.__setattr__(instance, name, item)
    return instance


def unreadable(kind: object, value: object) -> TypeError:
    return TypeError(f"cannot make {kind} from a {type(value).__name__}: use `register_json` or a model of pydantic")
