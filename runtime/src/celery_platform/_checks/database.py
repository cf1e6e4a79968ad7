"""Connects to the application's own database, for `celery-platform check --database`."""

from __future__ import annotations

import asyncio
import gc
import os
import re
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from urllib.parse import urlsplit

#: Seconds. Drivers wait for minutes if a firewall drops their packets.
TIMEOUT = 20
HOST_VARIABLE = re.compile(r"(?P<prefix>(\w+_)?(DB|DATABASE|POSTGRES|MYSQL|SQL)_|PG)(HOST|SERVER)")


def _connect_engine(engine: Any) -> None:
    def connect() -> None:
        engine.connect().close()
        engine.dispose()

    if getattr(engine.dialect, "is_async", False):
        asyncio.run(sys.modules["sqlalchemy.util"].greenlet_spawn(connect))
    else:
        connect()


def _logins() -> Iterator[tuple[str, Callable[[], object]]]:
    """Yield the connections that the loaded application has configured."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings and settings.configured and "django.db" in sys.modules:
        yield "Django's default database", lambda: sys.modules["django.db"].connections["default"].ensure_connection()
    elif sqlalchemy := sys.modules.get("sqlalchemy.engine"):
        # SQLAlchemy has no registry of its engines.
        for engine in (one for one in gc.get_objects() if issubclass(type(one), sqlalchemy.Engine) and one.name != "sqlite"):
            yield f"the database {engine.url.database} at {engine.url.host}", partial(_connect_engine, engine)


def _reach(url: str) -> None:
    parts = urlsplit(url)
    socket.create_connection((parts.hostname, parts.port or (5432 if url.startswith("postg") else 3306)), TIMEOUT).close()


def _addresses() -> Iterator[tuple[str, Callable[[], object]]]:
    """Yield the database servers that environment variables name."""
    for name, value in os.environ.items():
        if re.match(r"(postg|mysql|mariadb)[\w+]*://([^/]*@)?[^/@,]+(/|$)", value):
            yield f"the server in {name}", partial(_reach, value)
        elif (found := HOST_VARIABLE.fullmatch(name)) and value[:1].isalnum() and (port := os.environ.get(f"{found['prefix']}PORT")):
            yield f"the server in {name}", partial(_reach, f"//{value}:{port}")


def _failure(connect: Callable[[], object]) -> str:
    outcome = [f"no answer within {TIMEOUT} seconds"]

    def attempt() -> None:
        try:
            connect()
            outcome.append("")
        except Exception as error:
            outcome.append(f"{type(error).__name__}: {error}")

    thread = threading.Thread(target=attempt, daemon=True)
    thread.start()
    thread.join(TIMEOUT)
    return outcome[-1]


def check() -> tuple[list[str], str]:
    """Return the failures to connect, and a warning if the check is incomplete. The failures may contain secrets."""
    targets, warning = list(_logins()), ""
    if not targets:
        targets = list(_addresses())
        warning = f"the database{' login' if targets else ''} was not checked, because the application sets up no connection as it loads"
    return [f"Cannot connect to {subject}: {failure}" for subject, connect in targets if (failure := _failure(connect))], warning
