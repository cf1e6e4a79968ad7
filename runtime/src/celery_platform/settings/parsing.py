"""Converts raw values to the types that `model.py` declares, and describes those types for error messages."""

from __future__ import annotations

import contextlib
import dataclasses
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal, NamedTuple, Union, get_args, get_origin, get_type_hints

from celery_platform.settings.values import Between, Breaker, QueueSetting, Route, SecretStr, _KeyedLimit

#: The accepted spellings of true and false. They are case-insensitive.
BOOLEANS = {"true": True, "yes": True, "on": True, "1": True, "false": False, "no": False, "off": False, "0": False}


class InvalidValue(NamedTuple):
    """An invalid value, its path (the field, then keys and indexes), and a description of the allowed values."""

    path: tuple[Any, ...]
    value: object
    allowed: str


def parse_value(kind: Any, value: object, path: tuple[Any, ...], errors: list[InvalidValue]) -> Any:
    """Convert a value to the type `kind`. Errors are appended to `errors` instead of raised, so that all can be reported together."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        before = len(errors)
        parsed = parse_value(arguments[0], value, path, errors)
        with _collecting(errors, path, value):
            for check in arguments[1:] if len(errors) == before else ():
                check(parsed)
        return parsed
    if origin in (Union, UnionType):
        chosen = _KeyedLimit if _KeyedLimit in arguments and isinstance(value, Mapping | _KeyedLimit) else arguments[0]
        return None if value is None and type(None) in arguments else parse_value(chosen, value, path, errors)
    if origin is list and isinstance(value, list | tuple):
        return [parse_value(arguments[0], item, (*path, index), errors) for index, item in enumerate(value)]
    if origin is dict and isinstance(value, Mapping):
        return {str(key): parse_value(arguments[1], item, (*path, key), errors) for key, item in value.items()}
    if kind in (QueueSetting, Route, Breaker, _KeyedLimit) and not isinstance(value, kind):
        return _parse_dataclass(kind, {"name": value} if kind is QueueSetting and isinstance(value, str) else value, path, errors)
    with _collecting(errors, path, value):
        return _parse_scalar(kind, value)


def _parse_dataclass(kind: Any, value: object, path: tuple[Any, ...], errors: list[InvalidValue]) -> Any:
    if not isinstance(value, Mapping):
        errors.append(InvalidValue(path, value, describe_type(dict)))
        return None
    hints = get_type_hints(kind, include_extras=True)
    missing = [item.name for item in dataclasses.fields(kind) if item.default is dataclasses.MISSING and item.name not in value]
    errors += [InvalidValue((*path, name), value, "a mapping that includes this required key") for name in missing]
    parsed = {name: parse_value(hint, value[name], (*path, name), errors) for name, hint in hints.items() if name in value}
    errors += [InvalidValue((*path, name), item, f"only the keys {', '.join(hints)}") for name, item in value.items() if name not in hints]
    return None if missing else kind(**parsed)


def _parse_scalar(kind: Any, value: Any) -> Any:
    if get_origin(kind) is Literal:
        # YAML parses an unquoted `on` or `off` as a boolean.
        value = {"true": "on", "false": "off"}.get(str(value).lower(), value)
        if value not in get_args(kind):
            raise ValueError(describe_type(kind))
        return value
    if kind is bool and str(value).lower() in BOOLEANS:
        return BOOLEANS[str(value).lower()]
    if kind is int and not isinstance(value, bool) and re.fullmatch(r"\s*[+-]?[0-9]{1,18}\s*", str(value)):
        return int(value)
    if kind in (Path, SecretStr) and isinstance(value, str):
        return kind(value)
    if isinstance(kind, type) and kind is not int and isinstance(value, kind):
        return value
    raise ValueError(describe_type(kind))


def describe_type(kind: Any) -> str:
    """Describe the values that a type allows, such as `1 or more seconds`, `one of text, json` or `a list`."""
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated and isinstance(arguments[1], Between):
        return str(arguments[1])
    if origin in (Annotated, Union, UnionType):
        return describe_type(arguments[0])
    if origin is Literal:
        return f"one of {', '.join(arguments)}"
    names = {bool: "true or false", int: "a whole number", list: "a list", dict: "a mapping", Path: "a path", SecretStr: "a secret"}
    return names.get(origin or kind, "text")


@contextlib.contextmanager
def _collecting(errors: list[InvalidValue], path: tuple[Any, ...], value: object) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        errors.append(InvalidValue(path, value, str(error)))
