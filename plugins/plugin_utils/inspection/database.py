"""Gives the variables that configure an application's database the values of a lab's."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from ..inventories.database_variables import LAB_ACCOUNT, LAB_HOST, LAB_PORT, database_role, prefix_of

POSTGRESQL_DRIVERS = {"psycopg2", "psycopg2-binary", "psycopg2cffi", "psycopg", "psycopg-binary", "psycopg-c", "asyncpg", "pg8000"}
OTHER_DRIVERS = {"mysqlclient", "pymysql", "aiomysql", "asyncmy", "mysql-connector-python", "mariadb", "pyodbc", "oracledb", "pymongo"}
#: Django's engines for other database servers. An application that supports several servers also has PostgreSQL's driver.
OTHER_ENGINE = re.compile("mysql|maria|oracle|mssql")
#: The extensions that Debian packages separately and a lab can install, each with the releases that have it.
LAB_EXTENSIONS = dict.fromkeys(("postgis", "postgis_raster", "postgis_topology"), ("bookworm", "trixie")) | {"vector": ("trixie",)}
#: The extensions that come with PostgreSQL.
CONTRIB = re.compile(
    r"amcheck|bloom|btree_gi(n|st)|citext|cube|dblink|dict_(int|xsyn)|earthdistance|(file|postgres)_fdw|fuzzystrmatch|hstore|int(agg|array)"
    r"|isn|lo|ltree|moddatetime|pg_(buffercache|prewarm|stat_statements|trgm)|pgcrypto|pgstattuple|plpgsql|seg|sslinfo|tablefunc|tcn"
    r"|tsm_system_(rows|time)|unaccent|uuid-ossp|xml2"
)
CREATE_EXTENSION = re.compile(
    r"""(?:CREATE EXTENSION|["']create extension|CreateExtension\()(?i: if not exists)?(?:name=|[\s"'\\])+([a-z][\w-]*)"""
)

LOOPBACK = ("localhost", LAB_HOST)
ADDRESS_ROLES = ("url", "host")
SERVER_URL = re.compile(r"((?P<postgresql>postg|psql|pgsql)|mysql|maria)[\w+]*://")


def has_address(variables: Mapping[str, str]) -> bool:
    """Return whether one of these variables holds a database's address."""
    return any(SERVER_URL.match(value) or (database_role(name) in ADDRESS_ROLES and value.strip()) for name, value in variables.items())


def lab_login(password: str) -> dict[str, str]:
    """Return the `name`, `user` and `password` of a lab's database."""
    return {"name": LAB_ACCOUNT, "user": LAB_ACCOUNT, "password": password}


def extensions(engine: str, packages: Collection[str], files: Iterable[Path]) -> list[str]:
    """Return the extensions beyond PostgreSQL's own that Django's engine, the packages or the migrations use."""
    found = {name for file in files for name in CREATE_EXTENSION.findall(file.read_text("utf-8", "replace")) if not CONTRIB.fullmatch(name)}
    implied = {"postgis": engine == "postgis" or "geoalchemy2" in packages, "vector": "pgvector" in packages}
    return sorted(found | {name for name, is_used in implied.items() if is_used})


@dataclass(frozen=True)
class Database:
    """An application's database, judged by its packages, its imports, and the example values of its variables."""

    packages: Collection[str]
    imports: Collection[str]
    examples: dict[str, str]
    #: The stand-ins for the variables of --env-file that were not imported.
    withheld: Mapping[str, str] = field(default_factory=dict)
    #: The roles of variables whose names do not reveal a role, as found by loading the application.
    learned: dict[str, str] = field(default_factory=dict)
    #: The variables with which the team gives the address, as a URL or as a host. Empty if that is unknown.
    form: list[str] = field(default_factory=list)

    @property
    def kind(self) -> str:
        """One of postgresql, sqlite and other."""
        return "postgresql" if POSTGRESQL_DRIVERS & {*self.packages} else "other" if OTHER_DRIVERS & {*self.packages} else "sqlite"

    def role(self, name: str) -> str:
        """Return a variable's `database_role`. A withheld URL of this kind of database is recognised under any variable name."""
        url = SERVER_URL.match(self.withheld.get(name, ""))
        if url and self.kind == ("postgresql" if url["postgresql"] else "other"):
            return "url"
        return self.learned.get(name) or database_role(name)

    def addresses(self, names: Iterable[str]) -> list[str]:
        """Return the variables for the database's URL or host."""
        return [name for name in dict.fromkeys(names) if self.role(name) in ADDRESS_ROLES]

    def fits_form(self, name: str) -> bool:
        """Return whether a variable is compatible with the form, URL or host, in which the team gives the database's address.

        An application may refuse to load if both forms are set.
        """
        role = self.role(name)
        if not role or not self.form or name in (*self.form, *self.withheld, *self.learned):
            return True
        # Allow the login variables that belong to the team's host variable, because the application's default login differs from the lab's.
        is_needed = role in lab_login("") or (role == "port" and self.examples.get(name, "") not in ("", LAB_PORT))
        prefixes = [prefix_of(host) for host in self.form if self.role(host) == "host"]
        return is_needed and prefix_of(name) in prefixes

    def value(self, name: str, password: str, state: str) -> str:
        """Return a variable's value in a lab, or an empty string if there is none. SQLite's file is in the directory `state`."""
        if self.kind == "sqlite":
            return f"sqlite{'+aiosqlite' * self._is_async(name, 'aiosqlite')}:///{state}/db.sqlite3" if database_role(name) == "url" else ""
        values = {
            "url": f"{self._scheme(name)}://{LAB_ACCOUNT}:{password}@{LAB_HOST}:{LAB_PORT}/{LAB_ACCOUNT}",
            "host": LAB_HOST,
            "port": LAB_PORT,
        }
        values |= lab_login(password) | {"engine": self._engine(name)}
        # Follow the form of the team's own value, because a variable such as DB_SERVER may take a URL, a host, or a host with a port.
        example = self.examples.get(name, "")
        values["host"] = values["url"] if "://" in example else values["host"] + f":{LAB_PORT}" * bool(re.search(r":\d+$", example))
        return values.get(self.role(name), "") if self.kind == "postgresql" else ""

    def _is_async(self, name: str, driver: str) -> bool:
        return driver in self.packages and "sqlalchemy.ext.asyncio" in self.imports and not re.search("(?<!A)SYNC", name)

    def _scheme(self, name: str) -> str:
        if self.examples.get(name, "").startswith("postg"):
            return self.examples[name].partition(":")[0]
        if "sqlalchemy" not in self.packages or "django" in self.packages:
            return "postgresql"
        drivers = (name for name in ("psycopg2", "psycopg", "pg8000") if {name, f"{name}-binary"} & {*self.packages})
        return f"postgresql+{'asyncpg' if self._is_async(name, 'asyncpg') else next(drivers, 'asyncpg')}"

    def _engine(self, name: str) -> str:
        if "postg" in (example := self.examples.get(name, "")):
            return example
        return "django.db.backends.postgresql" if "django" in self.packages and ("." in example or not example) else "postgresql"
