"""Chooses the variables of a .env file that an environment takes."""

from __future__ import annotations

import re
from pathlib import Path

from . import database, env_file
from .questions import listed

SERVER_URL = re.compile(
    r"(?i)(postg|psql|pgsql|mysql|maria|mssql|oracle|mongo|cockroach|clickhouse|redis|valkey|amqp)[\w+]*://|.*\bdbname="
)
SERVER_HOST = re.compile(r"(\w+_)?(DB|DATABASE|POSTGRES|MYSQL|MONGO(DB)?|REDIS|RABBITMQ)_(\w+_)?(HOST|HOSTNAME|SERVER)(_\w+)?")
#: A lab uses this name in place of a real server's. It never resolves (RFC 6761).
PLACEHOLDER = "placeholder.invalid"
#: The scheme, the login, the port and the path of a URL or a host. The host may be an IPv6 address, or a list.
ADDRESS = re.compile(r"(?s)^([\w+]+://)?(.*@)?(?:\[.*?]|[^:/?]*)(:\d+(?![\w:]))?[^/?]*(/[\w/.~%-]*)?")
#: A Redis on the developer's machine or in a Compose project, which the hosts do not have.
LOCAL_REDIS = re.compile(r"redis://([^/]*@)?(localhost|127\.0\.0\.1|redis)(:6379)?(/|$)")


def names_server(name: str, value: str) -> bool:
    """Return whether a variable is part of the address or the login of a database, a cache or a broker."""
    return bool(database.role(name) or SERVER_HOST.fullmatch(name) or SERVER_URL.match(value))


def stand_in(address: str) -> str:
    """Return a URL or a host with PLACEHOLDER as its server. The scheme, the port and the path stay, but no login or query."""
    scheme, login, port, path = ADDRESS.findall(address)[0]
    # Clients such as Sentry's reject a URL without a login.
    return f"{scheme}{login and 'lab@'}{PLACEHOLDER}{port}{path}"


def is_address(name: str, value: str) -> bool:
    """Return whether a variable has the host or the URL of a database, a cache or a broker."""
    return bool(SERVER_URL.match(value) and "://" in value) or bool(SERVER_HOST.fullmatch(name) or database.role(name) == "host")


def stand_ins(variables: dict[str, str]) -> dict[str, str]:
    """Return the variables for servers without their secrets. An address keeps its form, and a database's engine its value."""
    return {
        name: stand_in(value) if is_address(name, value) else value if database.role(name) == "engine" else ""
        for name, value in variables.items()
        if not env_file.RESERVED.fullmatch(name)
    }


def read(path: Path, *, with_servers: bool) -> tuple[dict[str, str], list[str]]:
    """Return the variables to import, and remarks that name the others. Raises InspectionError."""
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
            remarks.append(remark.format(listed(dropped)))
    return taken, remarks
