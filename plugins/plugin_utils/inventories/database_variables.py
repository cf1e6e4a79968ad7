"""Recognises the variables that configure an application's database by their names."""

from __future__ import annotations

import re

ROLES = {
    "url": "URL|URI|DSN|CONNECTION_STRING",
    "host": "HOST|HOSTNAME|SERVER",
    "port": "PORT",
    "user": "USER|USERNAME",
    "password": "PASS|PASSWORD|PASSWD|PWD",
    "name": "NAME|DB|DATABASE|DBNAME",
    "engine": "ENGINE",
}
SUBJECT = r"(?!\w*(REDIS|MONGO|INFLUX|TEST|CELERY))(\w+_)?(DB|DATABASE|POSTGRES|POSTGRESQL|PG|PSQL|MYSQL|SQL|RDS)_?(A?SYNC_)?"


def is_about_database(name: str) -> bool:
    """Return whether a variable's name begins like those of a database, whatever its role."""
    return bool(re.match(SUBJECT, name))


def database_role(name: str) -> str:
    """Return the key of ROLES for a database's variable, and an empty string for any other variable."""
    name = re.sub("_+", "_", name)
    return next((found for found, ends in ROLES.items() if re.fullmatch(rf"{SUBJECT}({ends})(_A?SYNC)?", name)), "")
