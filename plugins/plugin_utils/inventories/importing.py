"""Chooses the variables of a .env file that an environment takes."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlsplit

from ...module_utils.host.text import escaped_list
from . import env_file
from .database_variables import database_role

SERVER_URL = re.compile(
    r"(?i)(postg|psql|pgsql|mysql|maria|mssql|oracle|mongo|cockroach|clickhouse|redis|valkey|amqp)[\w+]*://|.*\bdbname="
)
SERVER_HOST = re.compile(r"(\w+_)?(DB|DATABASE|POSTGRES|MYSQL|MONGO(DB)?|REDIS|RABBITMQ)_(\w+_)?(HOST|HOSTNAME|SERVER)(_\w+)?")
#: The most names in a remark.
LISTED = 16
#: A lab uses this name in place of a real server's. It never resolves (RFC 6761).
PLACEHOLDER = "placeholder.invalid"
ENGINE = re.compile(r"[a-z_][a-z0-9_]*([.+][a-z0-9_]+)*")
#: A Redis on the developer's machine or in a Compose project, which the hosts do not have.
LOCAL_REDIS = re.compile(r"redis://([^/]*@)?(localhost|127\.0\.0\.1|redis)(:6379)?(/|$)")


def names_server(name: str, value: str) -> bool:
    """Return whether a variable is part of the address or the login of a database, a cache or a broker."""
    return bool(database_role(name) or SERVER_HOST.fullmatch(name) or SERVER_URL.match(value))


def stand_in(address: str) -> str:
    """Return a URL or a host for PLACEHOLDER. It takes only the scheme and the port from the address."""
    found = re.match(r"[\w+]+://", address)
    scheme = found[0] if found else ""
    rest = address.removeprefix(scheme)
    port = None
    with suppress(ValueError):
        parts = urlsplit(f"//{rest}")
        # In a password with a slash, the digits before it would look like a port.
        if rest.count("@") == parts.netloc.count("@"):
            port = parts.port
    # Clients such as Sentry's reject a URL without a login.
    login = "lab@" if "@" in rest else ""
    server = f"{PLACEHOLDER}:{port}" if port else PLACEHOLDER
    # This path is valid as the name of a database, and as the number of a database or a project.
    path = "/0" if scheme and "/" in rest else ""
    return f"{scheme}{login}{server}{path}"


def is_address(name: str, value: str) -> bool:
    """Return whether a variable has the host or the URL of a database, a cache or a broker."""
    return bool(SERVER_URL.match(value) and "://" in value) or bool(SERVER_HOST.fullmatch(name) or database_role(name) == "host")


def stand_ins(variables: dict[str, str]) -> dict[str, str]:
    """Return the variables for servers without their secrets. An address keeps its form, and a database's engine its name."""
    found = {}
    for name, value in variables.items():
        if env_file.RESERVED.fullmatch(name):
            continue
        if is_address(name, value):
            found[name] = stand_in(value)
        elif database_role(name) == "engine" and ENGINE.fullmatch(value):
            found[name] = value
        else:
            found[name] = ""
    return found


def read(path: Path, *, with_servers: bool) -> tuple[dict[str, str], list[str]]:
    """Return the variables to import, and remarks that name the others. Raises EditError."""
    remarks: list[str] = []
    variables = env_file.read(path, warn=remarks.append)
    skipped = {
        "Not imported, because the deployment sets them: {}.": filter(env_file.RESERVED.fullmatch, variables),
        "Not imported, because they name a Redis for development: {}. See celery_app_cache_url_variables.": (
            name for name, value in variables.items() if LOCAL_REDIS.match(value)
        ),
        "Not imported, because a lab would migrate and change the data on these servers: {}. "
        "To confirm that, run `celery-stack variables import --with-servers FILE`.": (
            name for name, value in variables.items() if not with_servers and names_server(name, value)
        ),
    }
    taken = dict(variables)
    for remark, names in skipped.items():
        if dropped := [name for name in names if taken.pop(name, None) is not None]:
            remarks.append(remark.format(escaped_list(sorted(dropped), LISTED)))
    return taken, remarks
