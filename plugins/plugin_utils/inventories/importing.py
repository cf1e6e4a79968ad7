"""Chooses the variables of a .env file that an environment takes."""

from __future__ import annotations

import ipaddress
import json
import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path

from ...module_utils.host.text import escaped_list
from . import env_file
from .addresses import IP_PLACEHOLDER, PLACEHOLDER, SERVER_HOST, SERVER_URL, has_real_address, names_host, stand_in
from .database_variables import LAB_ACCOUNT, LAB_HOST, LAB_PORT, database_role

WITHHELD = (
    "Not imported, because a lab could change the data on the servers that they may name: {}. "
    "Set one with `celery-stack variables set NAME`, or all with `celery-stack variables import --with-servers FILE`."
)
ENGINE = re.compile(r"[a-z_][a-z0-9_]*([.+][a-z0-9_]+)*")
#: A Redis on the developer's machine or in a Compose project, which the hosts do not have.
LOCAL_REDIS = re.compile(r"redis://([^/]*@)?(localhost|127\.0\.0\.1|redis)(:6379)?(/|$)")


def names_data_server(name: str, value: str) -> bool:
    """Return whether a variable is part of the address or the login of a well-known database, cache or broker, even a local one."""
    return bool(database_role(name) or SERVER_HOST.fullmatch(name) or SERVER_URL.match(value))


def names_server(name: str, value: str) -> bool:
    """Return whether a variable belongs to one environment's servers, so that a lab must not take it."""
    return names_data_server(name, value) or has_real_address(name, value)


def lab_database_variables(variables: Mapping[str, object], password: object) -> list[str]:
    """Return the variables that point to a lab's PostgreSQL. The values and `lab_postgresql_password` are as in the inventory's files."""
    if not password or not isinstance(password, str):
        return []
    parts = (LAB_HOST, LAB_PORT, f"{LAB_HOST}:{LAB_PORT}", LAB_ACCOUNT)
    texts = {name: str(value) for name, value in variables.items() if isinstance(value, str | int)}
    return [name for name, text in texts.items() if text in parts or password in text or "lab_postgresql_password" in text]


def is_address(name: str, value: str) -> bool:
    """Return whether a variable has the host or the URL of a server."""
    is_url = SERVER_URL.match(value) and "://" in value
    return bool(is_url or SERVER_HOST.fullmatch(name) or database_role(name) == "host" or has_real_address(name, value))


def placeholder(name: str, value: str) -> str:
    """Return the `stand_in` for an address. A JSON list or object stays one, because the application parses it."""
    with suppress(ValueError):
        parsed = json.loads(value)
        if isinstance(parsed, list):
            return json.dumps([placeholder(name, str(item)) for item in parsed[:1]])
        if isinstance(parsed, dict):
            return "{}"
    # Keep the port only if the value is known to be an address. Otherwise `shop:4711` may be a login, whose digits are a password.
    if "://" in value or names_host(name):
        return stand_in(value)
    with suppress(ValueError):
        ipaddress.ip_interface(re.split(r"[,;\s]", value)[0])
        return IP_PLACEHOLDER
    return PLACEHOLDER


def stand_ins(variables: dict[str, str]) -> dict[str, str]:
    """Return the variables for servers without their secrets. An address keeps its form, and a database's engine its name."""
    found = {}
    for name, value in variables.items():
        if env_file.RESERVED.fullmatch(name):
            continue
        if is_address(name, value):
            found[name] = placeholder(name, value)
        elif database_role(name) == "engine" and ENGINE.fullmatch(value):
            found[name] = value
        else:
            found[name] = ""
    return found


def _is_service_url(name: str, value: str) -> bool:
    """Return whether a variable is the URL of a real server other than a proxy, or a well-known database, cache or broker."""
    if env_file.RESERVED.fullmatch(name) or name.upper().endswith("_PROXY") or not re.fullmatch(r"[\w+]+://\S+", value):
        return False
    return has_real_address(name, value) and not names_data_server(name, value)


def read(
    path: Path, *, with_servers: bool, supplied: Collection[str] = (), existing: Collection[str] | None = None
) -> tuple[dict[str, str], list[str]]:
    """Return the variables to import, and remarks that name the others. Raises EditError.

    Without `with_servers`, the addresses of servers are skipped, and so are the `supplied` variables of a lab's own database. Given
    the `existing` variables, a skipped URL of a service that is not among them gets a placeholder.
    """
    remarks: list[str] = []
    variables = env_file.read(path, warn=remarks.append)
    skipped = {
        "Not imported, because the deployment sets them: {}.": filter(env_file.RESERVED.fullmatch, variables),
        "Not imported, because they name a Redis for development: {}. See celery_app_cache_url_variables.": (
            name for name, value in variables.items() if LOCAL_REDIS.match(value)
        ),
        WITHHELD: (name for name, value in variables.items() if not with_servers and (name in supplied or names_server(name, value))),
    }
    taken = dict(variables)
    for remark, names in skipped.items():
        if dropped := [name for name in names if taken.pop(name, None) is not None]:
            remarks.append(remark.format(escaped_list(sorted(dropped), len(dropped))))
    # Without its address, a client would send the imported key to its default endpoint, which is usually the real service.
    if existing is not None:
        unset = {name: value for name, value in variables.items() if name not in taken and name not in existing}
        if urls := sorted(name for name, value in unset.items() if _is_service_url(name, value)):
            taken |= {name: stand_in(unset[name]) for name in urls}
            remarks.append(f"Set to the host {PLACEHOLDER} instead: {escaped_list(urls, len(urls))}.")
    return taken, remarks
