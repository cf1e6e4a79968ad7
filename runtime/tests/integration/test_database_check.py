"""`celery-platform check --database` against PostgreSQL."""

import pytest

from support.postgres import postgres  # noqa: F401
from support.sites import cli, free_port

URL = "postgresql+psycopg2://{user}:hunter2-hunter2@127.0.0.1:{port}/postgres"
APPLICATION = "from celery import Celery\napp = Celery()\n"
CLIENTS = {
    "django": """
import django.conf, django.db
database = dict(ENGINE="django.db.backends.postgresql", HOST="127.0.0.1", PORT={port}, NAME="postgres", USER="{user}")
django.conf.settings.configure(DATABASES=dict(default=database))
""",
    "sqlalchemy": f"import sqlalchemy\nengine = sqlalchemy.create_engine('{URL}')\n",
}


@pytest.fixture
def port(postgres, site, redis_url):  # noqa: F811
    site.set(broker_url=f"{redis_url}/0")
    return postgres.port


@pytest.mark.parametrize("client", CLIENTS)
@pytest.mark.parametrize(("user", "status"), [("postgres", 0), ("stranger", 1)])
def test_login_is_checked(site, port, client, user, status):
    site.write(CLIENTS[client].format(user=user, port=port) + APPLICATION)

    errors = cli(site, "check", "--database", status=status).stderr

    assert ('role "stranger" does not exist' in errors, "hunter2" in errors, "not checked" in errors) == (bool(status), False, False)


def test_address_is_checked_if_the_application_connects_only_in_tasks(site, port):
    site.write(APPLICATION)
    site.environment["DATABASE_URL"] = URL.format(user="postgres", port=port)
    assert "the database login was not checked" in cli(site, "check", "--database").stderr

    site.environment["DATABASE_URL"] = URL.format(user="postgres", port=free_port())
    assert "Cannot connect to the server in DATABASE_URL" in cli(site, "check", "--database", status=1).stderr


@pytest.mark.parametrize("password", ["Xk3a#9zQw", "Xk3@9z/Qw", "Xk3@9z?Qw"])
def test_error_of_a_driver_that_misreads_the_url_shows_no_part_of_the_password(site, port, password):
    # The creator stands in for a driver, so that no misread host name is looked up.
    engine = (
        "engine = sqlalchemy.create_engine(os.environ['DATABASE_URL'], creator=lambda: int(f'{engine.url.host} {engine.url.password}'))"
    )
    site.write(f"import os, sqlalchemy\n{engine}\n{APPLICATION}")
    site.environment["DATABASE_URL"] = f"postgresql+psycopg2://postgres:{password}@127.0.0.1:{port}/postgres"

    errors = cli(site, "check", "--database", status=1).stderr

    assert "Cannot connect to the database" in errors
    assert not any(part in errors for part in ("Xk3", "9z", "Qw"))
