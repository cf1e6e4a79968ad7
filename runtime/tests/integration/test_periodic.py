"""`celery-platform periodic` and the gauges for periodic tasks, with real beats, workers and brokers."""

from __future__ import annotations

import json
import signal
import sqlite3
import subprocess
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest
import redis

from support import permissions
from support.managers import Manager
from support.sites import CELERY, Site, cli, wait_for
from support.watchers import Exporter, running

FILE, REDBEAT, DJANGO = "celery.beat:PersistentScheduler", "redbeat.RedBeatScheduler", "django_celery_beat.schedulers:DatabaseScheduler"
OVERDUE, SUCCESS = "celery_periodic_task_overdue_seconds", "celery_periodic_task_last_success_timestamp_seconds"
SHOP = """
import json, time
from datetime import UTC, datetime
from pathlib import Path
from celery import Celery
from celery.schedules import crontab

app = Celery("shop")
app.conf.update(task_ignore_result=True, result_expires=None, redbeat_lock_timeout=20)

@app.task(name="report", bind=True)
def report(self, name, outcome="succeeds"):
    with open("ran", "a") as file:
        print(name, self.request.delivery_info["routing_key"].rpartition(".")[2], file=file)
    if outcome == "fails" and not Path("fixed").exists():
        raise ValueError("no stock")
    if outcome == "retries" and not self.request.retries:
        raise self.retry(countdown=1)
    if outcome == "replaces":
        return self.replace(report.s("replacement"))
    while outcome == "waits" and not Path("released").exists():
        time.sleep(0.1)

def daily(name, outcome, **options):
    entry = {"task": "report", "schedule": 86400, "args": [name], "kwargs": {"outcome": outcome}, "options": options}
    return entry | {"last_run_at": datetime(2020, 1, 1, tzinfo=UTC)}

app.conf.beat_schedule = {name: daily(name, outcome, **options) for name, (outcome, options) in json.load(open("entries")).items()}
"""
DJANGO_SETTINGS = """
INSTALLED_APPS, USE_TZ, TIME_ZONE, SECRET_KEY = ["django_celery_beat"], True, "UTC", "test"
OPTIONS = {"timeout": 60, "transaction_mode": "IMMEDIATE"}
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3", "OPTIONS": OPTIONS}}
"""
DJANGO_SHELL = """
import django
django.setup()
from datetime import timedelta
from django.core.management import call_command
from django.utils.timezone import now
from django_celery_beat.models import *
def add(name, outcome="succeeds", **fields):
    PeriodicTask.objects.create(name=name, task="report", args=f'["{name}", "{outcome}"]', **fields)
"""
REDBEAT_SHELL = """
from celery.schedules import schedule
from celery_platform.worker import app
from redbeat import RedBeatSchedulerEntry as Entry
"""


class Deployment:
    """An application with the queues `default` and `mail`, and the settings of its exporter."""

    def __init__(self, request: pytest.FixtureRequest, broker: str, scheduler: str) -> None:
        self.site: Site = request.getfixturevalue("site")
        self.folder: Path = request.getfixturevalue("tmp_path")
        self.scheduler, self.beats = scheduler, 0
        url = request.getfixturevalue("redis_url")
        self.redis = redis.Redis.from_url(url)
        self.site.environment["HOME"] = str(self.site.folder)
        self.site.write(SHOP)
        self.site.set(key_prefix="shop:", queues='["default", "mail"]')
        if broker == "redis":
            permissions.add_redis_user(self.redis, permissions.MONITORING)
            self.site.set(broker_url=f"{url}/0")
        else:
            request.getfixturevalue("restricted_rabbitmq")
        (self.folder / "monitor").mkdir()
        self.monitor = Site(self.folder / "monitor")
        self.monitor.environment |= {name: value for name, value in self.site.environment.items() if name.startswith("CELERY_")}
        broker_url = self.site.environment["CELERY_PLATFORM_BROKER_URL"].replace(f"//{permissions.APPLICATION}@", "//monitoring@")
        self.monitor.set(broker_url=broker_url, application="celery_platform.monitor:bare")
        self.monitor.secret(broker_password=permissions.PASSWORD)
        if broker == "rabbitmq and redis":
            self.site.set(result_backend=f"{url}/0")
        if scheduler == DJANGO:
            (self.site.folder / "shop_settings.py").write_text(DJANGO_SETTINGS)
            self.site.environment["DJANGO_SETTINGS_MODULE"] = "shop_settings"
            self.python(DJANGO_SHELL, "call_command('migrate', verbosity=0)")
        self.schedule()

    def schedule(self, **entries: str | tuple[str, dict[str, Any]]) -> None:
        """Set `beat_schedule` to daily entries that are due now, each with its task's outcome and optionally its options."""
        (self.site.folder / "entries").write_text(json.dumps({name: (e, {}) if isinstance(e, str) else e for name, e in entries.items()}))

    def python(self, *lines: str) -> None:
        self.site.run("python", "-c", "\n".join(lines))

    @contextmanager
    def beat(self, status: str = "Next task", **variables: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run beat until it is killed at the end of the block. The scheduler is named only on the command line, as the inventory's is."""
        self.beats += 1
        folder = self.folder / f"beat{self.beats}"
        folder.mkdir()
        manager = Manager(folder)
        command = [*CELERY, "beat", "--max-interval=1"]
        command += [f"--scheduler={self.scheduler}", f"--schedule=schedule{self.beats if variables else ''}"]
        with self.site.start(*command, NOTIFY_SOCKET=manager.address, **variables) as process:
            try:
                wait_for("beat", lambda: manager.last(f"STATUS={status}") or process.poll() is not None, seconds=60)
                assert process.poll() is None
                yield process
            finally:
                process.kill()

    @contextmanager
    def exporter(self) -> Iterator[Exporter]:
        (self.monitor.folder / "notify").unlink(missing_ok=True)
        with running(self.monitor) as metrics:
            yield metrics

    def listed(self) -> dict[str, dict[str, Any]]:
        return {entry["entry"]: entry for entry in json.loads(cli(self.site, "periodic", "list", "--json").stdout)["entries"]}

    def ran(self) -> Counter[str]:
        path = self.site.folder / "ran"
        return Counter(path.read_text().splitlines() if path.exists() else ())

    def scheduler_data(self) -> object:
        """Return everything that the scheduler has stored."""
        if self.scheduler == DJANGO:
            with closing(sqlite3.connect(self.site.folder / "db.sqlite3")) as database:
                return list(database.iterdump())
        if self.scheduler == REDBEAT:
            return {key: self.redis.dump(key) for key in self.redis.keys("shop:redbeat:*") if key != b"shop:redbeat::lock"}
        return {path.name: (path.read_bytes(), path.stat().st_mtime_ns) for path in self.site.folder.glob("schedule*")}


@pytest.fixture
def deploy(request: pytest.FixtureRequest) -> Callable[[str, str], Deployment]:
    return lambda broker, scheduler: Deployment(request, broker, scheduler)


def wait_for_states(metrics: Exporter, **expected: str) -> None:
    """Wait until the exporter has exactly these entries, each `overdue`, `succeeded` or `waiting` for its first due time."""

    def states() -> dict[str, str]:
        samples = metrics.scrape()
        overdue = {key[1]: value for key, value in samples.items() if key[0] == OVERDUE}
        return {name: "overdue" if value else "succeeded" if (SUCCESS, name) in samples else "waiting" for name, value in overdue.items()}

    wait_for(str(expected), lambda: states() == expected, every=0.5, why=states)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("broker", "scheduler"),
    [("redis", FILE), ("rabbitmq", FILE), ("redis", REDBEAT), ("rabbitmq and redis", REDBEAT), ("redis", DJANGO), ("rabbitmq", DJANGO)],
)
def test_failed_entry_stays_overdue_across_restarts_until_it_is_run(deploy, broker, scheduler):
    shop = deploy(broker, scheduler)
    assert "Beat has not reported" in cli(shop.site, "periodic", "list", status=1).stderr
    shop.schedule(good="succeeds", bad=("fails", {"queue": "mail"}), retried="retries", replaced="replaces")
    states = {"good": "succeeded", "bad": "overdue", "retried": "succeeded", "replaced": "succeeded"}
    runs = {"good default": 1, "bad mail": 1, "retried default": 2, "replaced default": 1, "replacement default": 1}
    with shop.site.worker():
        with shop.beat(), shop.exporter() as metrics:
            wait_for_states(metrics, **states)
            wait_for("beat's report", lambda: sum(bool(entry["last_success"]) for entry in shop.listed().values()) == 3, every=2)
            overdue = metrics.scrape()[OVERDUE, "bad"]
        if scheduler == DJANGO:
            # At each start, the scheduler would write the configured `last_run_at` to the database.
            shop.schedule()
        with shop.beat() as beat, shop.exporter() as metrics:
            wait_for_states(metrics, **states)
            assert metrics.scrape()[OVERDUE, "bad"] > overdue
            assert shop.ran() == runs

            data, bad = shop.scheduler_data(), shop.listed()["bad"]
            assert (bad["task"], bad["schedule"], bad["last_success"]) == ("report", "every 1 day, 0:00:00", None)
            interval = datetime.fromisoformat(bad["next_run"]) - datetime.fromisoformat(bad["last_run"])
            assert round(interval.total_seconds() / 3600) == 24
            (shop.site.folder / "fixed").touch()
            assert "There is no periodic task" in cli(shop.site, "periodic", "run", ":lock", status=1).stderr
            assert cli(shop.site, "periodic", "run", "bad", "--dry-run").stdout == "Would send report\n"
            sent = json.loads(cli(shop.site, "periodic", "run", "bad", "--json").stdout)
            assert data
            assert shop.scheduler_data() == data

            wait_for_states(metrics, **states | {"bad": "succeeded"})
            assert f"report[{sent['id']}] succeeded" in shop.site.log()
            assert shop.ran() == runs | {"bad mail": 2}
            after = wait_for("beat's report", lambda: (entry := shop.listed()["bad"])["last_success"] and entry, every=2)
            assert (after["last_run"], after["overdue_seconds"]) == (bad["last_run"], 0)
            assert abs(datetime.fromisoformat(after["next_run"]) - datetime.fromisoformat(bad["next_run"])).total_seconds() < 60
            assert beat.poll() is None


@pytest.mark.slow
@pytest.mark.parametrize(("broker", "pool"), [("redis", "threads"), ("rabbitmq", "prefork")])
def test_success_counts_while_beat_and_the_exporter_are_down_and_the_worker_stops(deploy, broker, pool):
    shop = deploy(broker, FILE)
    shop.schedule(slow="waits", unconsumed=("succeeds", {"queue": "mail"}), removed=("succeeds", {"queue": "mail"}))
    with shop.site.worker("--queues=default", f"--pool={pool}") as worker:
        with shop.beat(), shop.exporter() as metrics:
            wait_for("the task", shop.ran)
            wait_for_states(metrics, slow="overdue", unconsumed="overdue", removed="overdue")
            wait_for("beat's report", lambda: all(entry["last_run"] for entry in shop.listed().values()), every=2)
        worker.terminate()
        wait_for("the shutdown", lambda: "Warm shutdown" in shop.site.log())
        (shop.site.folder / "released").touch()
        worker.wait(120)
    shop.schedule(slow="waits", unconsumed=("succeeds", {"queue": "mail"}))
    with shop.beat(), shop.exporter() as metrics:
        wait_for_states(metrics, slow="succeeded", unconsumed="overdue")


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["solo", "gevent"])
def test_entry_becomes_overdue_when_beat_dies_and_recovers_after_the_takeover(deploy, pool):
    shop = deploy("redis", FILE)
    shop.schedule(good="succeeds", bad="fails")
    shop.site.write(f"{SHOP}\napp.conf.beat_schedule['often'] = {{'task': 'report', 'schedule': 8, 'args': ['often']}}")
    states = {"good": "succeeded", "bad": "overdue", "often": "succeeded"}
    with (
        shop.site.worker(f"--pool={pool}"),
        shop.exporter() as metrics,
        shop.beat(BEAT_LOCKED_SCHEDULER=FILE) as active,
        shop.beat("Standing by", BEAT_LOCKED_SCHEDULER=FILE) as standby,
    ):
        wait_for_states(metrics, **states)
        standby.send_signal(signal.SIGSTOP)
        active.kill()
        wait_for("a missed run", lambda: metrics.scrape()[OVERDUE, "often"] > 10, every=0.5)
        assert "\toverdue by " in next(line for line in cli(shop.site, "periodic", "list").stdout.splitlines() if line.startswith("often"))
        standby.send_signal(signal.SIGCONT)
        before = shop.redis.get("shop:beat:report")
        wait_for("the standby's report", lambda: shop.redis.get("shop:beat:report") != before)
        wait_for_states(metrics, **states)
    assert (shop.ran()["good default"], shop.ran()["bad default"]) == (1, 1)


@pytest.mark.slow
def test_database_entries_can_be_one_off_disabled_changed_and_removed(deploy):
    shop = deploy("redis", DJANGO)
    shop.python(
        DJANGO_SHELL,
        "daily = {'interval': IntervalSchedule.objects.create(every=1, period='days'), 'last_run_at': now() - timedelta(days=9)}",
        "once = {'clocked': ClockedSchedule.objects.create(clocked_time=now()), 'one_off': True}",
        "add('once', **once); add('failed_once', 'fails', **once); add('disabled', 'fails', **daily); add('removed', 'fails', **daily)",
        # The scheduler's own `schedule` leaves out a crontab that is hours away.
        "add('distant', crontab=CrontabSchedule.objects.create(minute='5', hour=str((now().hour + 12) % 24)))",
        "add('future', interval=daily['interval'], start_time=now() + timedelta(days=2))",
        "add('expired', expires=now(), **daily)",
    )
    waiting = {"distant": "waiting", "future": "waiting"}
    with shop.site.worker(), shop.exporter() as metrics, shop.beat() as beat:
        wait_for_states(metrics, failed_once="overdue", disabled="overdue", removed="overdue", **waiting)
        shop.python(
            DJANGO_SHELL,
            "row = PeriodicTask.objects.get(name='disabled'); row.enabled = False; row.save()",
            "row = PeriodicTask.objects.get(name='future'); row.start_time = now(); row.save()",
            "PeriodicTask.objects.get(name='removed').delete()",
        )
        wait_for_states(metrics, failed_once="overdue", distant="waiting", future="succeeded")
        listed = shop.listed()
        assert {name for name, entry in listed.items() if not entry["enabled"]} == {"once", "failed_once", "disabled", "expired"}
        assert listed["once"]["last_success"]
        assert listed["once"]["next_run"] is None
        assert listed["distant"]["next_run"].endswith(":05:00+00:00")

        beat.kill()
        shop.python(DJANGO_SHELL, "PeriodicTask.objects.filter(name='distant').update(args='[')")
        data = shop.scheduler_data()
        (shop.site.folder / "fixed").touch()
        cli(shop.site, "periodic", "run", "failed_once")
        assert "Cannot read the periodic task" in cli(shop.site, "periodic", "run", "distant", status=1).stderr
        assert "expired at" in cli(shop.site, "periodic", "run", "expired", status=1).stderr
        wait_for_states(metrics, distant="waiting", future="succeeded")
        assert shop.scheduler_data() == data


@pytest.mark.slow
def test_redbeat_entries_can_be_added_and_disabled_while_beat_runs(deploy):
    shop = deploy("redis", REDBEAT)
    add = "Entry({0!r}, 'report', schedule(86400), args=[{0!r}], enabled={1}, app=app).save()"
    with shop.site.worker(), shop.exporter() as metrics, shop.beat():
        shop.python(REDBEAT_SHELL, add.format("added", True), add.format("disabled", False))
        wait_for_states(metrics, added="waiting")
        assert wait_for("beat's report", lambda: shop.listed().get("disabled"), every=2)["enabled"] is False
        cli(shop.site, "periodic", "run", "added")
        wait_for_states(metrics, added="succeeded")
    assert shop.ran() == {"added default": 1}


def test_unnamed_entry_runs_with_encryption_and_without_revealing_its_arguments(deploy):
    shop = deploy("redis", FILE)
    shop.site.secret(encryption_keys=cli(shop.site, "generate-key").stdout.strip())
    shop.site.set(encryption="on")
    shop.site.write(f"{SHOP}\napp.on_after_finalize.connect(lambda **_: app.add_periodic_task(86400, report.s('s3cret')), weak=False)")
    with shop.beat():
        wait_for("beat's report", lambda: shop.redis.get("shop:beat:report"))
        (label,) = shop.listed()
        cli(shop.site, "periodic", "run", label)
        assert b"s3cret" not in shop.redis.get("shop:beat:report") + shop.redis.lindex("shop:default", 0)
        with shop.site.worker("--without-mingle"):
            wait_for("the success", lambda: shop.listed()[label]["last_success"], every=2)
    assert shop.ran() == {"s3cret default": 1}


@pytest.mark.slow
def test_periodic_success_is_recorded_after_a_retry_or_a_replay_without_task_events(deploy):
    shop = deploy("redis", FILE)
    # Sentry adds this header, which replaces the headers that a retry copies.
    shop.schedule(traced=("retries", {"headers": {"headers": {"sentry-trace": "1"}}}), replayed="fails")
    shop.site.write(f"{SHOP}\napp.conf.worker_send_task_events = False")
    with shop.site.worker(), shop.beat():
        wait_for("a dead letter", lambda: "1 dead letters" in cli(shop.site, "dead-letters", "list").stdout, every=2)
        (shop.site.folder / "fixed").touch()
        cli(shop.site, "dead-letters", "replay", "--all", "--yes")
        wait_for("both successes", lambda: [bool(entry["last_success"]) for entry in shop.listed().values()] == [True] * 2, every=2)


@pytest.mark.slow
def test_success_is_stored_once_redis_accepts_writes_again(deploy):
    shop = deploy("rabbitmq and redis", FILE)
    shop.schedule(slow="waits")
    with shop.site.worker(), shop.beat():
        wait_for("the task", lambda: shop.ran() and shop.redis.exists("shop:beat:report"))
        shop.redis.config_set("min-replicas-to-write", 1)
        try:
            (shop.site.folder / "released").touch()
            wait_for("a warning", lambda: "Cannot report the success of a periodic task" in shop.site.log())
        finally:
            shop.redis.config_set("min-replicas-to-write", 0)
        wait_for("the success", lambda: shop.listed()["slow"]["last_success"], every=2)


@pytest.mark.slow
def test_success_counts_if_it_arrives_before_beat_has_reported_the_entry(deploy):
    shop = deploy("rabbitmq", DJANGO)
    shop.schedule(first="succeeds")
    # Beat reads its entries only when the file exists, so the success is taken from the queue first.
    gate = """
from celery_platform._beat.tracking import Tracker
read = Tracker._read
Tracker._read = lambda self, scheduler: (self.seen is None or Path("readable").exists()) and read(self, scheduler)
"""
    shop.site.write(SHOP + gate)
    with shop.site.worker(), shop.exporter() as metrics, shop.beat():
        wait_for_states(metrics, first="succeeded")
        shop.python(DJANGO_SHELL, "add('once', clocked=ClockedSchedule.objects.create(clocked_time=now()), one_off=True)")
        wait_for("the task", lambda: shop.ran()["once default"])
        # Successes are reported and read in order.
        before = shop.listed()["first"]["last_success"]
        cli(shop.site, "periodic", "run", "first")
        wait_for("a later success", lambda: shop.listed()["first"]["last_success"] != before, every=2)
        (shop.site.folder / "readable").touch()
        assert wait_for("the entry", lambda: shop.listed().get("once"), every=2)["last_success"]
