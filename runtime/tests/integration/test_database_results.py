"""Results in PostgreSQL while it restarts, through django-celery-results and SQLAlchemy."""

import subprocess
import sys
import time
from pathlib import Path

import pytest
from celery import Celery

from celery_platform._results import ordering
from support.postgres import postgres
from support.sites import wait_for

__all__ = ["postgres"]

DJANGO = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django_celery_results"]
DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": {port}, "USER": "postgres"}}}}
DATABASES["default"]["NAME"] = "postgres"
"""
SHOP = """
import os, time
from celery import Celery

app = Celery("shop", backend={backend!r})

@app.task(name="work")
def work():
    print("started", file=open("ran", "a"))
    while not os.path.exists("go"):
        time.sleep(0.05)
    print("ended", file=open("ran", "a"))
    return 7
"""


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    install = [Path(sys.executable).with_name("uv"), "pip", "install", "--quiet", f"--python={sys.executable}", f"--target={folder}"]
    subprocess.run([*install, "--no-deps", "sqlalchemy", "psycopg", "psycopg-binary"], check=True)
    return folder


@pytest.mark.parametrize(
    ("library", "pool"),
    [
        ("django", "prefork"),
        pytest.param("django", "threads", marks=pytest.mark.slow),
        pytest.param("sqlalchemy", "prefork", marks=pytest.mark.slow),
    ],
)
@pytest.mark.promise("A database result backend")
def test_result_is_stored_after_a_database_restart(site, redis_url, postgres, packages, library, pool):
    site.environment["PYTHONPATH"] += f":{packages}"
    site.set(broker_url=f"{redis_url}/0", queues='["default"]')
    site.write(SHOP.format(backend="django-db" if library == "django" else f"db+postgresql+psycopg://postgres@127.0.0.1:{postgres.port}"))
    if library == "django":
        (site.folder / "site_settings.py").write_text(DJANGO.format(port=postgres.port))
        site.environment["DJANGO_SETTINGS_MODULE"] = "site_settings"
        site.run("python", "-m", "django", "migrate")
    ran = site.folder / "ran"
    with site.worker(f"--pool={pool}", "--without-mingle"):
        id = site.producer().send_task("work").id
        wait_for("the start", ran.exists, why=site.log)
        postgres.stop()
        (site.folder / "go").touch()
        wait_for("a waiting outcome", lambda: "waits in the broker" in site.log() or "raised" in site.log(), why=site.log)
        postgres.start()
        wait_for("the outcome", lambda: "Stored the waiting" in site.log() or "dead letter" in site.log(), why=site.log)
    assert "dead letter" not in site.log()
    setup = "import django; django.setup(); " if library == "django" else ""
    assert site.run("python", "-c", f"{setup}from shop import app; print(app.AsyncResult({id!r}).result)").stdout == "7\n"
    assert ran.read_text().split() == ["started", "ended"]


def test_date_in_postgresql_does_not_depend_on_the_time_zones(postgres):
    url = f"db+postgresql+psycopg2://postgres@127.0.0.1:{postgres.port}/postgres?options=-ctimezone%3DAsia/Tokyo"
    app = Celery(set_as_current=False, backend=url)
    app.conf.timezone = "America/Lima"
    app.backend.mark_as_done("dated", 1)

    assert ordering.stored_at(app.backend, app.backend.get_task_meta("dated")) == pytest.approx(time.time(), abs=600)
