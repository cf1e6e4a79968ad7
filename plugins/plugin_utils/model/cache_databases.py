"""The database of each application in the cache instance of Redis.

Django's `cache.clear()` empties a whole database, and an application's keys have no common prefix, so a database is the unit of ownership.
Its number depends only on the application itself, and therefore stays when other applications come and go.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping

from ...module_utils.redis.cache_owners import SHARED

#: All databases of the instance.
DATABASES = range(16)
#: The databases that can be derived from an application's name. The first two are reserved for URLs that teams write themselves.
BY_NAME = DATABASES[2:]


def database_of(application: str, chosen: object = None) -> int:
    """Return an application's database. `chosen` is its `celery_app_cache_database`; the preflight reports a value of another type."""
    try:
        return int(str(chosen))
    except ValueError:
        # Do not change this formula, because that would move every existing cache to another database.
        digest = hashlib.sha256(application.encode()).digest()
        return BY_NAME[int.from_bytes(digest) % len(BY_NAME)]


def unowned(databases: Mapping[str, int]) -> list[int]:
    """Return the databases that are private to no application. `databases` has the database of each application."""
    return [number for number in DATABASES if number == SHARED or number not in databases.values()]


def conflicts(databases: Mapping[str, int]) -> Iterator[str]:
    """Yield a clause for each reason why applications cannot use their cache databases."""
    for number in sorted(set(databases.values())):
        names = sorted(name for name in databases if databases[name] == number)
        listed = " and ".join(names)
        if number not in DATABASES:
            yield f"gives {listed} the database {number}, which the cache does not have"
        elif len(names) > 1:
            yield f"is needed, because {listed} would share database {number} of the cache"
        elif number == SHARED and len(databases) > 1:
            yield f"gives {listed} the database {SHARED}, which the other applications can read"
