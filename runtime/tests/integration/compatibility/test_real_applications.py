"""pretalx, Airflow and Nautobot, from their makers' packages. Each sends a real task as the producer user, to a real worker.

pretalx needs Python 3.13, which uv must find or download. Only Celery's settings come from the platform.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import urllib.request
from contextlib import contextmanager, suppress

import pytest
import redis
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import installer, search

from support import permissions
from support.postgres import postgres
from support.sites import free_port, wait_for

__all__ = ["postgres"]

pytestmark = pytest.mark.nightly

NO_TELEMETRY = {"DO_NOT_TRACK": "1", "SCARF_ANALYTICS": "false", "NAUTOBOT_INSTALLATION_METRICS_ENABLED": "False"}
#: Seconds that an application gets to start, or to run its task.
PATIENCE = 90


class Application:
    """An application in its own virtual environment, under the name and the set-up hook that `init` finds for it."""

    def __init__(self, site, requirements, queue, broker_variable):
        self.site, self.broker_variable = site, broker_variable
        self.installed = installer.install(requirements, site.folder)
        assert not self.installed.failure
        found = search.search(self.installed.files, site.folder)
        site.set(application=str(found.candidates[0]), queues=json.dumps([queue]), default_queue=queue, key_prefix="shop:")
        site.set(**({"setup": found.setup} if found.setup else {}))
        site.environment |= NO_TELEMETRY | {"HOME": str(site.folder), "PATH": f"{self.installed.venv}/bin:{os.defpath}", "LANG": "C.UTF-8"}

    def environment(self, user):
        """Return the variables of a process that logs in as a broker user."""
        found = dict(self.site.environment)
        for name in found.keys() & {"CELERY_PLATFORM_BROKER_URL", "CELERY_PLATFORM_RESULT_BACKEND"}:
            found[name] = found[name].replace(f"//{permissions.APPLICATION}@", f"//{user}@")
        found[self.broker_variable] = found["CELERY_PLATFORM_BROKER_URL"].replace("@", f":{permissions.PASSWORD}@")
        return found | {"CELERY_LOADER": "celery_platform.producer:Loader"}

    def run(self, *command, user=permissions.PRODUCER):
        done = subprocess.run(command, env=self.environment(user), cwd=self.site.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, (done.stdout + done.stderr)[-4000:]
        return done.stdout

    @contextmanager
    def service(self, name, *command, ready, user=permissions.PRODUCER):
        """Run a command until the block ends. `ready` is a text in its output, or a function."""
        log = self.site.folder / f"{name}.log"
        with log.open("wb") as file:
            options = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, "start_new_session": True}
            process = subprocess.Popen(command, env=self.environment(user), cwd=self.site.folder, **options)
        try:
            is_ready = ready if callable(ready) else lambda: ready in log.read_text()
            wait_for(name, lambda: process.poll() is not None or is_ready(), seconds=PATIENCE)
            assert process.poll() is None
            yield log
        except BaseException as error:
            error.add_note(f"{name}:\n{log.read_text()[-4000:]}")
            raise
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def worker(self):
        command = ("celery", "-A", "celery_platform.worker:app", "worker", "--loglevel=INFO", "--concurrency=1", "--without-mingle")
        return self.service("worker", *command, ready=" ready.", user=permissions.APPLICATION)


@pytest.fixture
def on_redis(site, redis_url):
    """Give the site Redis as its broker and result backend, and create the producer user."""
    permissions.add_redis_user(redis.Redis.from_url(redis_url), permissions.PRODUCER, "nopass", queues=("celery", "default"))
    site.set(key_prefix="shop:", broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", result_backend_is_default="true")


RESET_PASSWORD = """
import django
django.setup()
from pretalx.person.domain.user import reset_password
from pretalx.person.models import User
reset_password(User.objects.create_user(email="speaker@talks.test", name="Speaker"))
"""


@pytest.mark.usefixtures("on_redis")
def test_pretalx_sends_a_password_reset_through_a_worker(site):
    pretalx, port = Application(site, "pretalx==2026.2.1 aiosmtpd", "celery", "PRETALX_CELERY_BROKER"), str(free_port())
    site.environment |= {"DJANGO_SETTINGS_MODULE": "pretalx.settings", "PRETALX_DATA_DIR": str(site.folder / "data")}
    site.environment |= {"PRETALX_MAIL_HOST": "127.0.0.1", "PRETALX_MAIL_PORT": port}
    site.environment["PRETALX_CELERY_BACKEND"] = site.environment["CELERY_PLATFORM_RESULT_BACKEND"]
    pretalx.run("python", "-m", "pretalx", "migrate", "--noinput", user=permissions.APPLICATION)

    with pretalx.service("mail", "python", "-m", "aiosmtpd", "-n", "-d", "-l", f"127.0.0.1:{port}", ready="listening") as mail:
        pretalx.run("python", "-c", RESET_PASSWORD)
        assert "speaker@talks.test" not in mail.read_text()
        with pretalx.worker():
            wait_for("the email", lambda: "To: speaker@talks.test" in mail.read_text(), seconds=PATIENCE)


DAG = """
from pathlib import Path
from airflow.sdk import dag, task

@dag
def greet():
    @task
    def first():
        return 7

    @task
    def second(number):
        Path.home().joinpath("done").write_text(str(number))

    second(first())

greet()
"""


def responds(url):
    try:
        return urllib.request.urlopen(url, timeout=5).status == 200
    except OSError:
        return False


@pytest.mark.usefixtures("on_redis", "restricted_rabbitmq")
def test_airflow_runs_a_dag_on_rabbitmq(site):
    # The provider cannot be imported with Celery 5.7.
    packages = "apache-airflow==3.3.2 apache-airflow-providers-celery==3.26.0 celery==5.6.3"
    airflow, port = Application(site, packages, "default", "AIRFLOW__CELERY__BROKER_URL"), str(free_port())
    assert site.environment["CELERY_PLATFORM_BROKER_URL"].startswith("amqp://")
    site.set(time_limit="0")
    (site.folder / "airflow/dags").mkdir(parents=True)
    (site.folder / "airflow/dags/greet.py").write_text(DAG)
    options = {
        "CORE__EXECUTOR": "CeleryExecutor",
        "CORE__LOAD_EXAMPLES": "False",
        "CORE__DAGS_ARE_PAUSED_AT_CREATION": "False",
        "CORE__DAGBAG_IMPORT_TIMEOUT": str(PATIENCE),
        "CORE__EXECUTION_API_SERVER_URL": f"http://127.0.0.1:{port}/execution/",
        "API_AUTH__JWT_SECRET": permissions.PASSWORD * 3,
        "CELERY__OPERATION_TIMEOUT": "60",
        "CELERY__SYNC_PARALLELISM": "1",
    }
    site.environment |= {f"AIRFLOW__{name}": value for name, value in options.items()}
    for command in ("db migrate", "dags reserialize", "dags trigger greet"):
        airflow.run("airflow", *command.split())

    api = ("airflow", "api-server", "--apps=execution", "--host=127.0.0.1", f"--port={port}")
    with (
        airflow.service("api", *api, ready=lambda: responds(f"http://127.0.0.1:{port}/execution/health")),
        airflow.worker() as worker,
        airflow.service("scheduler", "airflow", "scheduler", "--skip-serve-logs", ready="Starting the scheduler"),
    ):
        wait_for("both tasks", lambda: worker.read_text().count(" succeeded in ") == 2, seconds=PATIENCE)
    assert (site.folder / "done").read_text() == "7"


NAUTOBOT_CONFIG = """
from nautobot.core.settings import *

SECRET_KEY = "x" * 50
DATABASES["default"] |= {{"NAME": "postgres", "USER": "postgres", "HOST": "127.0.0.1", "PORT": {port}}}
CACHES["default"]["LOCATION"] = "{cache}"

class WithoutMigrations(dict):
    def __contains__(self, app):
        return True

    def __missing__(self, app):
        return None

# Creating the tables from the models is several times faster.
MIGRATION_MODULES = WithoutMigrations()
"""
EXPORT = """
import time
import nautobot
nautobot.setup()
from django.contrib.auth import get_user_model
from django.contrib.contenttypes.models import ContentType
from nautobot.extras.models import Job, JobResult
from nautobot.extras.utils import get_worker_count

print("workers", get_worker_count())
user = get_user_model().objects.create(username="admin", is_superuser=True)
job = Job.objects.get(job_class_name="ExportObjectList")
result = JobResult.enqueue_job(job, user, job_kwargs={"content_type": ContentType.objects.get(app_label="dcim", model="device").pk})
for _ in range(90):
    result.refresh_from_db()
    if result.date_done:
        break
    time.sleep(1)
print(result.status, "with log" if result.job_log_entries.exists() else "without log", result.traceback)
"""


@pytest.mark.usefixtures("on_redis")
def test_nautobot_counts_its_workers_and_runs_a_job(site, redis_url, postgres):
    nautobot = Application(site, "nautobot==3.3.0", "default", "NAUTOBOT_CELERY_BROKER_URL")
    site.set(producer_commands='["ping", "inspect", "revoke"]')
    config = site.folder / "nautobot_config.py"
    config.write_text(NAUTOBOT_CONFIG.format(port=postgres.port, cache=f"{redis_url}/2"))
    site.environment["NAUTOBOT_CONFIG"] = str(config)
    nautobot.run("nautobot-server", "migrate", "--run-syncdb", "--skip-checks", user=permissions.APPLICATION)

    with nautobot.worker():
        output = nautobot.run("python", "-c", EXPORT)

    assert "workers 1" in output
    assert "SUCCESS with log" in output
