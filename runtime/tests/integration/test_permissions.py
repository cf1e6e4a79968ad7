"""Every `celery-platform` command works as the restricted user that the roles create, on each broker that it supports.

The fixtures fail a test if a broker denies anything, even if the command ignores the error (tests/support/permissions.py).
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import click
import pytest
import redis
from amqp.exceptions import AccessRefused

from celery_platform.cli import main
from support import permissions
from support.shop import letter, shop, store_of
from support.sites import Site, cli, wait_for
from support.targets import only_in_test_all
from support.watchers import running

__all__ = ["shop"]

BROKERS = ("redis", "rabbitmq")
on_each_broker = pytest.mark.parametrize(("shop", "broker"), [(name, name) for name in BROKERS], indirect=["shop"], ids=BROKERS)


@dataclass
class Step:
    """A command line, and a text that its output contains on each broker. None: the command must refuse that broker."""

    line: str
    redis: str | None
    rabbitmq: str | None


def on_both(line: str, output: str) -> Step:
    return Step(line, output, output)


STEPS = [
    on_both("config", "CELERY_PLATFORM_QUEUES"),
    on_both("generate-key", ""),
    on_both("check --waiting --broker", "ok: "),
    on_both("queues", "2 dead letters"),
    on_both("limits", "0/1"),
    on_both("pause default --reason=test", "Confirmed by celery@"),
    on_both("describe pauses", '["default"]'),
    on_both("describe code", "works"),
    on_both("describe workers", '"broker_error": ""'),
    Step("describe counts dead-letters", None, '{"dead-letters": 2}'),
    on_both("resume default", "is resumed"),
    on_both("round-trip", "default: "),
    on_both("stream --seconds=1 --rate=2", '"worker": "celery@'),
    on_both("dead-letters list", "2 dead letters"),
    on_both("dead-letters groups", "2 dead letters"),
    on_both("backlog totals", "2 dead letters"),
    on_both("workers", "1 workers replied"),
    on_both("dead-letters show replayed --arguments", "s3cret"),
    on_both("task replayed", "dead letter"),
    on_both("dead-letters replay replayed", "1 replayed"),
    on_both("dead-letters purge purged --yes", "1 deleted"),
    Step("scheduled list", "2 scheduled tasks", None),
    Step("scheduled show early", "works", None),
    Step("scheduled run-now early", "1 due now", None),
    on_both("scheduled cancel cancelled", "1 cancelled"),
    on_both("backlog count", "waiting tasks"),
    Step("backlog set-aside absent --yes", "0 tasks named absent were set aside", None),
    on_both("backlog list", "tasks are set aside"),
    Step("backlog replay absent --dry-run", "0 tasks named absent would be replayed", None),
    Step("backlog delete absent --yes", "0 tasks named absent were deleted", None),
    on_both("requeue-legacy", "0 tasks requeued"),
    # docs/how-to/upgrading.md prescribes the administrator. The repaired tasks are published as the application's user.
    Step(f"repair-delays start --user={permissions.ADMINISTRATOR}", None, "0 tasks repaired"),
    Step(f"repair-delays finish --retry-interval=1 --user={permissions.ADMINISTRATOR}", None, "0 tasks repaired"),
]
#: Commands that need more than a command line, and so have a test of their own below.
#: tests/e2e/adoption/test_migration.py runs return-tasks with the roles' users, and test_periodic.py runs the periodic commands.
#: test_console_commands.py runs batch and revoke.
SEPARATE = {"batch", "revoke", "exporter", "move-tasks", "return-tasks", "periodic list", "periodic run"}


def commands(command: click.Command, *path: str) -> set[str]:
    if not isinstance(command, click.Group):
        return {" ".join(path)}
    return {name for word, child in command.commands.items() for name in commands(child, *path, word)}


def test_every_command_has_a_step():
    untested = {name for name in commands(main) if not any(f"{step.line} ".startswith(f"{name} ") for step in STEPS)}
    assert untested == SEPARATE


@only_in_test_all
@on_each_broker
def test_commands_work_as_the_application_user(shop: Site, broker: str):
    assert f"//{permissions.APPLICATION}@" in shop.environment["CELERY_PLATFORM_BROKER_URL"]
    (shop.folder / "fixed").touch()
    shop.set(concurrency_limits='{"fails": 1}')
    app = shop.producer()
    for id in ("replayed", "purged"):
        store_of(app).add(letter(id))
    sender = "from celery_platform.worker import app\nfor id in ('early', 'cancelled'): app.send_task('works', task_id=id, countdown=3000)"
    shop.run("python", "-c", sender)
    with shop.worker("--queues=default"):
        for step in STEPS:
            expected = getattr(step, broker)
            run = cli(shop, *step.line.split(), status=int(expected is None), input=f"{permissions.PASSWORD}\n")
            assert "RabbitMQ" in run.stderr if expected is None else expected in run.stdout, (step.line, run.stdout, run.stderr)
        assert app.AsyncResult("replayed").get(timeout=20) is None


@only_in_test_all
@on_each_broker
def test_exporter_works_as_the_monitoring_user(shop: Site, broker: str, redis_url: str):
    permissions.add_redis_user(redis.Redis.from_url(redis_url), permissions.MONITORING)
    app = shop.producer()
    app.send_task("works", ignore_result=True)
    store_of(app).add(letter())
    url = shop.environment["CELERY_PLATFORM_BROKER_URL"].replace(f"{permissions.APPLICATION}@", f"{permissions.MONITORING}@")
    shop.set(broker_url=url, application="celery_platform.monitor:bare")
    shop.secret(broker_password=permissions.PASSWORD)
    with running(shop) as metrics:
        metrics.wait_for(1, "celery_queue_length", "0" if broker == "redis" else "", "default")
        metrics.wait_for(1, "celery_dead_letters", "")


@only_in_test_all
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_tasks_move_between_brokers_as_the_restricted_users(shop: Site, request: pytest.FixtureRequest):
    source = shop.environment["CELERY_PLATFORM_BROKER_URL"]
    sender = "from celery_platform.worker import app\nfor wait in (None, 3000): app.send_task('works', countdown=wait)"
    shop.run("python", "-c", sender)
    store_of(shop.producer()).add(letter())
    other = request.getfixturevalue("restricted_rabbitmq")
    assert cli(shop, "move-tasks", "--from", source, input="\n").stdout.splitlines() == ["dead-letters: 1", "default: 2"]

    # As roles/celery_app does, because the application's user may not read the delay queues.
    other = other.replace(f"{permissions.APPLICATION}@", f"{permissions.ADMINISTRATOR}@")
    shop.set(broker_url=source)
    moved = cli(shop, "move-tasks", "--from", other, input=f"{permissions.PASSWORD}\n")
    assert moved.stdout.splitlines() == ["dead-letters: 1", "default: 2"]


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_redis_denials_are_detected(shop: Site, redis_url: str):
    with pytest.raises(redis.exceptions.NoPermissionError):
        shop.producer().backend.client.keys()
    assert permissions.redis_denials(redis.Redis.from_url(redis_url)) == ["shop: command keys"]


@only_in_test_all
@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_rabbitmq_denials_are_detected(shop: Site, rabbitmq_log: Any):
    with shop.producer().connection_for_write() as connection, pytest.raises(AccessRefused):
        connection.default_channel.queue_delete("default")
    assert "queue 'default'" in wait_for("the log entry", rabbitmq_log.denials)[0]
