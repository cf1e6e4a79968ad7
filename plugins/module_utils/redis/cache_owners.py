"""Change the users of a running cache, and empty the databases that change their owner.

The server's own users show who owns a database. A restart discards both the users and the keys, so no file has to record the owners.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from ..host.text import counted, escaped_list
from .acl import Users
from .client import Client
from .lockouts import MOST_NAMES, other_clients

SELECT = "+select|"
#: Every connection starts in this database, so Redis cannot reserve it for a user.
SHARED = 0
#: The commands that a client sends while it logs in. A new connection is still in database 0 at that time.
LOGIN_COMMANDS = ("auth", "hello", "client|", "ping")


def _selectable(rules: Sequence[str]) -> set[int]:
    """Return the databases to which rules confine a user; none if they do not confine it."""
    return {int(rule.removeprefix(SELECT)) for rule in rules if rule.startswith(SELECT)}


def _moved(before: Users, wanted: Users) -> list[str]:
    """Return the users whose databases change."""
    return [name for name in sorted({*before, *wanted}) if _selectable(before.get(name, ())) != _selectable(wanted.get(name, ()))]


def databases_to_empty(before: Users, wanted: Users, applications: Collection[str]) -> list[int]:
    """Return the databases that change their owner. `apply_users` describes the arguments."""
    old = {name: _selectable(rules) for name, rules in before.items()}
    new = {name: _selectable(rules) for name, rules in wanted.items()}
    moved = _moved(before, wanted)
    # An application that enters the shared database does not become the owner of its keys.
    entered = {number for name in moved if name in applications for number in new[name]} - {SHARED}
    left = {number for name in moved if len(old.get(name, ())) == 1 for number in old[name]}
    kept = {number for name in applications if name not in moved for number in new.get(name, ())}
    return sorted((entered | left) - kept)


def apply_users(client: Client, before: Users, wanted: Users, applications: Collection[str]) -> None:
    """Set the users in one transaction with the emptying of databases. Users that keep their databases keep their connections.

    Args:
        client: an administrator's connection to the cache.
        before: the managed users that the server had before this run.
        wanted: the inventory's users.
        applications: the names of the users that own a database.

    Raises:
        OSError: if the connection fails.
        RedisError: if the server refuses a command.
    """
    commands: list[Sequence[str | int]] = [("ACL", "SETUSER", name, "reset", *rules) for name, rules in wanted.items()]
    # Disconnect these users, because a connection stays in its database, even if its user may no longer select it.
    commands += [("CLIENT", "KILL", "USER", name) for name in _moved(before, wanted) if name in wanted]
    for number in databases_to_empty(before, wanted, applications):
        commands += [("SELECT", number), ("FLUSHDB", "ASYNC")]
    client.pipeline([("MULTI",), *commands, ("EXEC",)])


def refusals(client: Client, live: Users, owners: Mapping[str, int], allowed: Mapping[str, Sequence[int]]) -> Iterator[str]:
    """Yield a sentence for each use of a database that the inventory's users would end.

    Args:
        client: an administrator's connection to the cache.
        live: the server's users.
        owners: the database of each application.
        allowed: the databases that each confined user may select.
    """
    strays: dict[tuple[str, int], list[str]] = {}
    for connection in other_clients(client):
        user, number = connection["user"], int(connection["db"])
        is_logging_in = number == SHARED and connection["cmd"].startswith(LOGIN_COMMANDS)
        if user in allowed and number not in allowed[user] and not is_logging_in:
            strays.setdefault((user, number), []).append(connection["addr"].rpartition(":")[0])
    for (user, number), addresses in sorted(strays.items()):
        clients = f"{counted(len(addresses), 'client')} of the user {user} at {escaped_list(sorted(set(addresses)), MOST_NAMES)}"
        yield f"Database {number} has {clients}, but celery_app_cache_database allows this user only {list(allowed[user])}."

    # Also refuse to reserve a database whose keys may belong to another user. That user's client may not be connected right now.
    others = sorted(name for name, numbers in allowed.items() if len(numbers) > 1 and name in live)
    owned = {number for numbers in map(_selectable, live.values()) if len(numbers) == 1 for number in numbers}
    keyspace = client.info("keyspace")
    for application, number in sorted(owners.items()):
        if others and number != SHARED and number not in owned and f"db{number}" in keyspace:
            yield (
                f"Database {number} would be emptied and reserved for {application}, but its keys may belong to {', '.join(others)}. "
                f"Set celery_app_cache_database for {application} to another number."
            )


def shared_database_refusals(client: Client, live: Users, owners: Mapping[str, int], others: Collection[str]) -> Iterator[str]:
    """Yield a sentence if an application leaves the shared database, and the keys there may belong to the `others` users too."""
    confined = {name for name, rules in live.items() if _selectable(rules) == {SHARED}}
    is_left = confined and not any(owners.get(name) == SHARED for name in confined)
    users = sorted(name for name in others if name in live)
    if is_left and users and f"db{SHARED}" in client.info("keyspace"):
        yield f"Database {SHARED} would be emptied because an application leaves it, but some keys may belong to {', '.join(users)}."


def partial_run_refusals(live: Users, owners: Mapping[str, int], excluded: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield a sentence for each application that the run confines to a database. `excluded` has its hosts outside --limit."""
    for application, number in sorted(owners.items()):
        hosts = excluded.get(application)
        # A user that an earlier version left unconfined can still use the shared database.
        if hosts and application in live and (_selectable(live[application]) or {SHARED}) != {number}:
            yield f"{application} would be confined to database {number}, but --limit excludes its hosts {escaped_list(hosts, MOST_NAMES)}."
