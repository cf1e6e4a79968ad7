"""A command sets up Django only if it needs it, because `AppConfig.ready` may wait for the database."""

import json
import shutil

import pytest

from support import REPOSITORY
from support.sites import cli
from support.targets import slow_cases

HOOK = """
from django.apps import AppConfig

class Accounts(AppConfig):
    name = "accounts"

    def ready(self):
        print("Accounts are ready")
        with open("hooks", "a") as file:
            print("ready", file=file)
"""
CELERY = ("celery", "-A", "celery_platform.worker:app")


@pytest.fixture
def project(site, redis_url):
    """Return a site with a Django project that keeps its results in its database."""
    shutil.copytree(REPOSITORY / "tests/projects/django", site.folder, dirs_exist_ok=True)
    (site.folder / "accounts/apps.py").write_text(HOOK)
    (site.folder / "hooks").touch()
    site.set(application="shop", broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", result_backend_is_default="true")
    return site


def count_setups(site):
    return len((site.folder / "hooks").read_text().split())


@pytest.mark.parametrize(
    "line",
    [
        "pause default",
        *slow_cases("resume default", "config", "queues", "limits", "backlog count", "backlog totals", "backlog waits"),
        *slow_cases("dead-letters list", "scheduled list", "describe workers"),
    ],
)
def test_broker_command_does_not_set_up_django(project, line):
    cli(project, *line.split())
    assert count_setups(project) == 0


def test_celery_command_sets_up_django_only_to_send_a_task(project):
    project.set(result_backend_is_default="false")
    assert "No nodes replied" in project.run(*CELERY, "inspect", "ping", "--timeout=0.1", check=False).stderr
    assert count_setups(project) == 0

    id = project.run(*CELERY, "call", "accounts.tasks.count_users").stdout.strip()
    assert count_setups(project) == 1

    assert json.loads(cli(project, "task", id, "--json").stdout)["state"] == "queued"
    assert count_setups(project) == 1


def test_database_backend_sets_up_django_once_without_changing_the_output(project):
    script = "from celery_platform.worker import app; from django.core.management import call_command; call_command('migrate')"
    project.run("python", "-c", f"{script}; app.backend.store_result('done', 7, 'SUCCESS')")
    assert count_setups(project) == 1

    assert json.loads(cli(project, "task", "done", "--json").stdout)["result_state"] == "SUCCESS"
    assert count_setups(project) == 2
