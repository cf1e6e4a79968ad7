"""The databases that a loaded application is configured for, and the variables that control them.

A variable controls a part of a connection if that part changes with it. A variable's name only decides whether the variable is tested.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from ..inventories.addresses import PLACEHOLDERS, names_host
from ..inventories.database_variables import LAB_PORT, is_about_database, prefix_of
from .database import LOOPBACK, Database, lab_login

#: A marker value that is valid as a host, a port, and any part of a login.
MARKER = "54329"


@dataclass(frozen=True)
class Connection:
    """One of Django's databases, or an engine of SQLAlchemy. Unknown parts are empty."""

    engine: str
    host: str = ""
    port: str = ""
    name: str = ""
    user: str = ""
    password: str = ""

    @property
    def is_file(self) -> bool:
        """Whether the database needs no server."""
        return bool(re.search("sqlite|spatialite", self.engine))

    @property
    def is_postgresql(self) -> bool:
        """Whether the engine is PostgreSQL's, or one that extends it."""
        return "postg" in self.engine


#: Loads the application with these variables in addition, and returns its connections.
Probe = Callable[[dict[str, str]], Sequence[Connection]]


def holders(host: str, variables: Mapping[str, str]) -> list[str]:
    """Return the variables whose value is a host, or an address on it."""
    pattern = re.compile(rf"(^|[/@=]){re.escape(host)}($|[:/?;\s])")
    return [name for name, value in variables.items() if host and pattern.search(value)]


def learn_address(found: Database, probe: Probe, host: str, variables: Mapping[str, str], unset: Sequence[str]) -> str:
    """Return the variable that controls a connection's `host`, and record its role. Return '' if none is found."""
    attempts = {name: variables[name].replace(host, MARKER) for name in holders(host, variables)}
    attempts |= {name: MARKER for name in unset if names_host(name) or name in found.withheld}
    for name, value in attempts.items():
        if not found.role(name) and any(one.host == MARKER for one in probe({name: value})):
            found.learned[name] = "url" if "://" in value else "host"
            return name
    return ""


def learn_login(
    found: Database, probe: Probe, connection: Connection, password: str, variables: Mapping[str, str], unset: Sequence[str]
) -> None:
    """Find the variables that control a connection's login and port, and record their roles.

    Only the parts that differ from a lab's login, which has this `password`, are examined.
    """
    lacking = [role for role, value in lab_login(password).items() if getattr(connection, role) != value]
    if connection.port not in ("", LAB_PORT):
        lacking.append("port")
    current = {getattr(connection, role) for role in lacking}
    prefixes = set(map(prefix_of, found.addresses(variables))) - {""}
    candidates = [name for name, value in variables.items() if value in current or is_about_database(name)]
    candidates += [name for name in unset if is_about_database(name) or prefix_of(name) in prefixes or name in found.withheld]
    for name in candidates:
        if not lacking:
            return
        is_supplied = found.role(name) and name in variables
        if is_supplied or found.addresses([name]):
            continue
        changed = [one for one in probe({name: MARKER}) if one.host in LOOPBACK]
        if roles := [role for role in lacking if any(getattr(one, role) == MARKER for one in changed)]:
            found.learned[name] = roles[0]
            lacking = [role for role in lacking if role not in roles]


def main_server(connections: Sequence[Connection]) -> Connection | None:
    """Return the connection that a lab's database should replace.

    PostgreSQL is preferred, then a connection to the loopback address, then one to the placeholder for a withheld address.
    """
    servers = [one for one in connections if not one.is_file]
    return min(servers, key=lambda one: (not one.is_postgresql, one.host not in LOOPBACK, one.host not in PLACEHOLDERS), default=None)
