"""Sets a context variable for the duration of a block."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TypeVar

T = TypeVar("T")


@contextmanager
def assigned(variable: ContextVar[T], value: T) -> Iterator[None]:
    """Give a variable a value, and restore its previous value when the block ends."""
    token = variable.set(value)
    try:
        yield
    finally:
        variable.reset(token)
