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
#: The address of a lab's PostgreSQL, and the name of both its user and its database.
LAB_HOST, LAB_PORT, LAB_ACCOUNT = "127.0.0.1", "5432", "lab"


def prefix_of(name: str) -> str:
    """Return a variable's name without the ending that says its role: SHOP_DB for SHOP_DB_HOST. Without such an ending, ''."""
    found = re.fullmatch(rf"(\w+?)_*({'|'.join(ROLES.values())})(_A?SYNC)?", name)
    return found[1] if found else ""


def is_about_database(name: str) -> bool:
    """Return whether a variable's name begins like those of a database, whatever its role."""
    return bool(re.match(SUBJECT, name))


def database_role(name: str) -> str:
    """Return the key of ROLES for a database's variable, and an empty string for any other variable."""
    name = re.sub("_+", "_", name)
    return next((found for found, ends in ROLES.items() if re.fullmatch(rf"{SUBJECT}({ends})(_A?SYNC)?", name)), "")
