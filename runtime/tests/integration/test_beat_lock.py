"""Several beats keep the application's scheduler, and only one of them sends tasks."""

import contextlib
import json
import signal
from collections import Counter

import pytest
import redis

from support.liveness import wait_for_signs
from support.managers import Manager
from support.sites import CELERY, wait_for

ACTIVE, STANDBY = "STATUS=Next task", "STATUS=Standing by"
LOCK = "shop:redbeat::lock"
LAST_RUNS = "shop:beat:last-runs"
SHOP = """
from datetime import UTC, datetime
from celery import Celery, signals

app = Celery("shop")
app.conf.redbeat_lock_timeout = 6
app.conf.beat_schedule = {"often": {"task": "often", "schedule": 1}}

@signals.beat_init.connect
def note(sender, **_):
    with open("started", "a") as file:
        print(type(sender.scheduler).__name__, sender.scheduler.max_interval, sender.schedule_filename, file=file)
"""
DATABASE = "django_celery_beat.schedulers:DatabaseScheduler"
DJANGO = """
INSTALLED_APPS, USE_TZ, TIME_ZONE, SECRET_KEY = ["django_celery_beat"], True, "UTC", "test"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3", "OPTIONS": {"transaction_mode": "IMMEDIATE"}}}
"""
#: Entries that exist only in the database. The daily one is overdue.
ENTRIES = """
import datetime, django
django.setup()
from django.core.management import call_command
from django_celery_beat.models import IntervalSchedule, PeriodicTask
call_command("migrate", verbosity=0)
for name, seconds in (("stored", 1), ("daily", 86400)):
    interval = IntervalSchedule.objects.create(every=seconds, period="seconds")
    PeriodicTask.objects.create(name=name, task=name, interval=interval, last_run_at=datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC))
"""


@pytest.fixture
def server(site, redis_url):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:")
    return redis.Redis.from_url(f"{redis_url}/0")


@pytest.fixture
def beat(site, tmp_path):
    """Return a function that starts beat as the unit of one of several hosts does."""
    with contextlib.ExitStack() as stack:

        def start(name, *options, locked="", defaults="schedule,max-interval"):
            (tmp_path / name).mkdir()
            manager = Manager(tmp_path / name)
            variables = {"NOTIFY_SOCKET": manager.address, "WATCHDOG_USEC": "9000000", "BEAT_DEFAULT_OPTIONS": defaults}
            variables |= {} if locked is None else {"BEAT_LOCKED_SCHEDULER": locked}
            options = options or ("--scheduler=redbeat.RedBeatScheduler", "--max-interval=1")
            process = stack.enter_context(site.start(*CELERY, "beat", f"--schedule={name}", *options, **variables))
            stack.callback(process.kill)
            wait_for("READY", lambda: manager.last("READY=1") or process.poll() is not None, seconds=120)
            assert process.poll() is None
            return process, manager

        yield start


def sent(server):
    return Counter(json.loads(message)["headers"]["task"] for message in server.lrange("shop:default", 0, -1))


def started(site):
    return [line.split() for line in (site.folder / "started").read_text().splitlines()]


def wait_for_more(server, task, count=2):
    before = sent(server)[task]
    wait_for(f"more of {task}", lambda: sent(server)[task] >= before + count)


@pytest.mark.slow
def test_database_scheduler_is_kept_and_taken_over_after_kill(site, server, beat):
    (site.folder / "shop_settings.py").write_text(DJANGO)
    site.environment["DJANGO_SETTINGS_MODULE"] = "shop_settings"
    site.run("python", "-c", ENTRIES)
    site.write(f"{SHOP}\napp.conf.beat_scheduler = {DATABASE!r}")
    # The standby starts while the daily task is still overdue.
    server.set(LOCK, "an earlier release")
    beats = [beat("one"), beat("two")]
    assert not sent(server)
    server.delete(LOCK)
    wait_for("an active beat", lambda: any(manager.last(ACTIVE) for _, manager in beats))
    (_, standby), (active, _) = sorted(beats, key=lambda pair: pair[1].last(ACTIVE))

    # Wait for longer than the lock lasts without renewal.
    wait_for_more(server, "stored", 8)
    wait_for_signs(standby, 2)
    assert standby.last(STANDBY)
    assert len(started(site)) == 1

    active.kill()
    wait_for("a takeover", lambda: standby.last(ACTIVE))
    wait_for_more(server, "stored")
    assert [line[0] for line in started(site)] == ["DatabaseScheduler"] * 2
    assert sent(server)["daily"] == 1
    assert server.keys("shop:redbeat:*") == [LOCK.encode()]


def test_file_scheduler_repeats_no_task_after_a_takeover(site, server, beat):
    overdue = "{'task': 'daily', 'schedule': 86400, 'last_run_at': datetime(2020, 1, 1, tzinfo=UTC)}"
    # In a schedule of this size, an active beat stores only the changed times.
    idle = "{str(number): {'task': 'idle', 'schedule': 86400} for number in range(200)}"
    site.write(f"{SHOP}\napp.conf.beat_schedule['daily'] = {overdue}\napp.conf.beat_schedule.update({idle})")
    first, _ = beat("one", locked="celery.beat:PersistentScheduler")
    successor, second = beat("two", locked="celery.beat:PersistentScheduler")
    third, _ = beat("three", locked="celery.beat:PersistentScheduler")
    wait_for_more(server, "often")

    holder = server.get(LOCK)
    third.terminate()
    assert third.wait(60) == 0
    assert not list(site.folder.glob("three*"))
    assert server.get(LOCK) == holder

    first.terminate()
    assert first.wait(60) == 0
    assert server.get(LOCK) != holder
    wait_for("a takeover", lambda: second.last(ACTIVE))
    wait_for_more(server, "often")
    assert sent(server)["daily"] == 1

    # A standby that runs 0.9.0 reads only the key with all times.
    # A beat stores the times after it has sent the tasks, and its first tick stores all of them.
    changes = wait_for("changed times", lambda: server.get(f"{LAST_RUNS}:changes"))
    successor.terminate()
    assert successor.wait(60) == 0
    assert json.loads(server.get(LAST_RUNS))["often"] >= json.loads(changes)["often"]


@pytest.mark.slow
def test_suspended_beat_exits_without_sending(site, server, beat):
    site.write(f"{SHOP}\napp.conf.beat_scheduler = 'celery.beat:PersistentScheduler'")
    process, manager = beat("one")
    wait_for("a tick", lambda: manager.last(ACTIVE))
    process.send_signal(signal.SIGSTOP)
    wait_for("the lock to expire", lambda: server.set(LOCK, "another beat", nx=True))
    before = sent(server)

    process.send_signal(signal.SIGCONT)

    assert process.wait(60) == 1
    assert sent(server) == before
    assert server.get(LOCK) == b"another beat"


@pytest.mark.slow
def test_beat_exits_when_it_cannot_renew_the_lock(server, beat):
    process, manager = beat("one", locked="celery.beat:PersistentScheduler")
    wait_for("a tick", lambda: manager.last(ACTIVE))
    server.client_pause(60_000, all=False)
    try:
        assert process.wait(50) == 1
    finally:
        server.client_unpause()


@pytest.mark.slow
def test_redbeat_stays_the_default_and_excludes_other_schedulers(site, server, beat):
    # Importing RedBeat first must not keep a standby from reporting that it is ready.
    site.write(f"import redbeat\n{SHOP}")
    first, _ = beat("one", locked="celery.beat:PersistentScheduler")
    _, second = beat("two")
    wait_for_more(server, "often")
    assert not second.last(ACTIVE)

    first.kill()
    wait_for("a takeover", lambda: second.last(ACTIVE))
    _, third = beat("three", locked="celery.beat:PersistentScheduler")
    wait_for_more(server, "often")
    assert not third.last(ACTIVE)
    assert [line[0] for line in started(site)] == ["PersistentScheduler", "RedBeatScheduler"]
    assert server.exists("shop:redbeat:often")


OWN = """
from celery.beat import Scheduler
class Own(Scheduler):
    max_interval = 7
app.conf.update(beat_scheduler=Own, beat_schedule_filename="own")
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("code", "defaults", "expected"),
    [
        ("app.conf.beat_schedule_filename = '/nonexistent/a'", "schedule,max-interval", ["PersistentScheduler", "60", "one"]),
        (OWN, "schedule,max-interval", ["Own", "7", "own"]),
        (f"{OWN}app.conf.beat_max_loop_interval = 20", "schedule,max-interval", ["Own", "20", "own"]),
        (f"{OWN}app.conf.beat_max_loop_interval = 20", "schedule", ["Own", "60", "own"]),
        ("app.conf.beat_scheduler = 'redbeat.RedBeatScheduler'", "schedule,max-interval", ["RedBeatScheduler", "1.0", "one"]),
    ],
    ids=["file", "own", "own-interval", "inventory-interval", "redbeat"],
)
def test_application_settings_override_the_default_options(site, server, beat, code, defaults, expected):
    site.write(f"{SHOP}\n{code}")
    beat("one", "--max-interval=60", locked=None, defaults=defaults)

    assert started(site) == [expected]
