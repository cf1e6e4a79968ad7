"""Every `celery-platform` command works with a Django project and with a Flask factory, as the restricted user that the roles create.

The fixtures fail a test if a broker denies anything, even if the command ignores the error (tests/support/permissions.py).
"""

import json
import shutil
from dataclasses import replace
from typing import NamedTuple

import click
import pytest
import redis

from celery_platform.cli import main
from support import REPOSITORY, permissions
from support.shop import letter, shop, store_of
from support.sites import cli, free_port, wait_for
from support.targets import slow_cases
from support.watchers import running

__all__ = ["shop"]

TASK, ADMINISTRATOR = "accounts.tasks.count_users", f"--user={permissions.ADMINISTRATOR}"
SEND = f"""
from celery_platform.worker import app
for id in ("early", "cancelled", "revoked"):
    app.send_task("{TASK}", task_id=id, countdown=3000)
assert app.send_task("{TASK}", task_id="done").get(60) == 0
"""


class Step(NamedTuple):
    """A command's arguments, and a text in its output. With `broker`, the command must refuse the other broker."""

    arguments: str
    output: str
    broker: str = ""
    input: str = f"{permissions.PASSWORD}\n"


STEPS = {
    "config": Step("", "CELERY_PLATFORM_QUEUES"),
    "generate-key": Step("", "="),
    "check": Step("--waiting --broker --scheduler=", "ok: "),
    "queues": Step("", "2 dead letters"),
    "limits": Step("", "/1"),
    "pause": Step("default --reason=test", "Confirmed by celery@"),
    "describe code": Step("", TASK),
    "describe workers": Step("", '"broker_error": ""'),
    "describe counts": Step("dead-letters", '{"dead-letters": 2}', "rabbitmq"),
    "resume": Step("default", "is resumed"),
    "round-trip": Step("--worker=celery@shop", " ms"),
    "stream": Step("--seconds=1 --rate=2", '"worker": "celery@'),
    "exporter": Step("", "('celery_dead_letters', ''): 2"),
    "dead-letters list": Step("", "2 dead letters"),
    "dead-letters groups": Step("", "2 dead letters"),
    "backlog totals": Step("", "2 dead letters"),
    "workers": Step("", "1 workers replied"),
    "dead-letters show": Step("replayed --arguments", "no stock"),
    "task": Step("done", "SUCCESS"),
    "batch": Step("", "SUCCESS", input=json.dumps({"id": 1, "arguments": ["task", "done"]})),
    "recovery save": Step("", '"dead_letters"'),
    "recovery load": Step("", '"added": {}', input='{"situation": {}, "present": []}\n'),
    "dead-letters replay": Step("replayed", "1 replayed"),
    "dead-letters purge": Step("purged --yes", "1 deleted"),
    "scheduled list": Step("", "3 scheduled tasks", "redis"),
    "scheduled show": Step("early", TASK, "redis"),
    "scheduled run-now": Step("early", "1 due now", "redis"),
    "scheduled cancel": Step("cancelled", "1 cancelled"),
    "revoke": Step("revoked --json", '"changed": true'),
    "recovery announce": Step("", ""),
    "periodic list": Step("", "census"),
    "periodic run": Step("census", f"Sent {TASK}"),
    "backlog waits": Step("--json", '"held": []'),
    "test-alert": Step("", "ConnectionRefusedError"),
    "backlog count": Step("", "waiting tasks"),
    "backlog set-aside": Step("absent --yes", "0 tasks named absent were set aside", "redis"),
    "backlog list": Step("", "tasks are set aside"),
    "backlog replay": Step("absent --dry-run", "0 tasks named absent would be replayed", "redis"),
    "backlog delete": Step("absent --yes", "0 tasks named absent were deleted", "redis"),
    "requeue-legacy": Step("", "0 tasks "),
    # The upgrade guide prescribes the administrator. The repaired tasks are published as the application's user.
    "repair-delays start": Step(ADMINISTRATOR, "0 tasks repaired", "rabbitmq"),
    "repair-delays finish": Step(f"--retry-interval=1 {ADMINISTRATOR}", "0 tasks repaired", "rabbitmq"),
}
WITHOUT_WORKERS = {
    "return-tasks": Step("--to={plain} {user}", "default: ", input=f"\n{permissions.PASSWORD}\n"),
    "move-tasks": Step("--from={plain} --plain", "default: ", input="\n"),
}


def commands(command, *path):
    if not isinstance(command, click.Group):
        return {" ".join(path)}
    return {name for word, child in command.commands.items() for name in commands(child, *path, word)}


def install(shop, project):
    (shop.folder / "shop.py").unlink()
    shutil.copytree(REPOSITORY / "tests/projects" / project, shop.folder, dirs_exist_ok=True)
    shop.set(application="shop" if project == "django" else "shop:create_app", result_backend_is_default="true")


@pytest.mark.parametrize(
    ("project", "shop"),
    [("flask", "rabbitmq"), *slow_cases(("django", "redis"), ("django", "rabbitmq"), ("flask", "redis"))],
    indirect=["shop"],
)
def test_every_command_works(shop, project, redis_url, request):
    untested, broker = commands(main), request.node.callspec.params["shop"]

    def run(steps):
        for name, step in steps.items():
            untested.difference_update((name, name.split()[0]))
            arguments = f"{name} {step.arguments}".format(plain=f"{redis_url}/5", user=ADMINISTRATOR * (broker == "rabbitmq")).split()
            if name == "exporter":
                with running(shop) as exporter:
                    wait_for("the metrics", lambda expected=step.output: expected in str(exporter.scrape()))
            elif step.broker in ("", broker):
                assert step.output in cli(shop, *arguments, input=step.input).stdout, name
            else:
                assert "RabbitMQ" in cli(shop, *arguments, status=1, input=step.input).stderr, name

    install(shop, project)
    if project == "django":
        shop.run("python", "manage.py", "migrate")
    shop.set(concurrency_limits=json.dumps({TASK: 1}))
    shop.secret(alert_webhook=f"http://127.0.0.1:{free_port()}/")
    app = shop.producer()
    for id in ("replayed", "purged"):
        original = replace(letter(id).original, body=b"[[], {}, {}]", headers={"id": id, "task": TASK})
        store_of(app).add(letter(id, task=TASK, original=original))
    with shop.worker("--hostname=celery@shop", "--without-mingle"), shop.background("celery", "-A", "celery_platform.worker:app", "beat"):
        shop.run("python", "-c", SEND)
        wait_for("beat's report", lambda: redis.Redis.from_url(f"{redis_url}/1").exists("shop:beat:report"), why=shop.log)
        run(STEPS)
        read = "from celery_platform.worker import app; print([app.AsyncResult(id).state for id in ('replayed', 'revoked')])"
        assert shop.run("python", "-c", read).stdout == "['SUCCESS', 'REVOKED']\n"
    app.send_task(TASK, ignore_result=True)
    run(WITHOUT_WORKERS)
    assert untested == set()


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_failed_django_setup_stops_only_the_commands_that_need_it(shop):
    install(shop, "django")
    (shop.folder / "accounts/models.py").write_text("from celery_platform.worker import app\nraise OSError('no database')")
    assert cli(shop, "backlog", "count").stderr == ""
    assert cli(shop, "check", status=1).stderr.splitlines()[-1].startswith("OSError: no database")
    errors = cli(shop, "task", "one", status=1).stderr
    assert ("Cannot set up Django: OSError: no database" in errors, "Cannot read the result backend" in errors) == (True, True)


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_round_trip_reports_a_database_without_tables(shop):
    install(shop, "django")
    errors = cli(shop, "round-trip", status=1).stderr
    assert ("no such table" in errors, "Traceback" in errors) == (True, False), errors
