"""A periodic task that falls due during an outage is sent once afterwards, by any scheduler."""

import contextlib
import json
import signal
import sqlite3
import time
from datetime import UTC, datetime

import pytest
import redis
from kombu import Connection

from support.brokers import lasting_redis
from support.managers import Manager
from support.outages import alarm, without_majority
from support.released_runtime import released_runtime
from support.sites import CELERY, free_port, wait_for
from support.targets import slow_cases

__all__ = ["alarm"]

ACTIVE, STANDBY, WAITING = "STATUS=Next task", "STATUS=Standing by", "STATUS=Waiting for the broker"
LOCK, LOCK_TIMEOUT = "shop:redbeat::lock", 6
SCHEDULERS = {
    "redbeat": "redbeat.RedBeatScheduler",
    "file": "celery.beat:PersistentScheduler",
    "django": "django_celery_beat.schedulers:DatabaseScheduler",
    "tenants": "shop:Tenants",
    "claims": "shop:Claims",
}
each_scheduler = pytest.mark.parametrize("scheduler", ["redbeat", "file", "django"])
SHOP = f"""
import os, signal
from datetime import UTC, datetime, timedelta
from celery import Celery, beat, schedules, signals

app = Celery("shop")
app.conf.redbeat_lock_timeout = {LOCK_TIMEOUT}
app.conf.beat_schedule = {{"often": {{"task": "often", "schedule": 1}}}}

def daily(name, **options):
    app.conf.beat_schedule[name] = {{"task": name, "schedule": 86400, "options": options}}
    # django-celery-beat would overwrite the stored time at each start.
    if not os.path.exists("stored"):
        app.conf.beat_schedule[name]["last_run_at"] = datetime.fromtimestamp(os.path.getmtime(__file__), UTC) - timedelta(hours=49)

daily("daily")

# The test decides when the daily entries fall due.
is_due = schedules.schedule.is_due
schedules.schedule.is_due = lambda self, last: is_due(self, last) if self.seconds < 86400 or os.path.exists("due") else (False, 0.5)
schedules.schedule.is_due.__module__ = is_due.__module__

class Claims(beat.PersistentScheduler):
    def reserve(self, entry):
        entry.options["task_id"] = "claim-" + str(entry.total_run_count)
        return super().reserve(entry)

class Tenants(beat.PersistentScheduler):
    def apply_entry(self, entry, producer=None):
        for queue in ("default", os.environ.get("SECOND_QUEUE", "default")):
            try:
                self.app.send_task(entry.task, queue=queue, producer=producer)
            except Exception:
                pass
"""
DJANGO = """
INSTALLED_APPS, USE_TZ, TIME_ZONE, SECRET_KEY = ["django_celery_beat"], True, "UTC", "test"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3", "OPTIONS": {"transaction_mode": "IMMEDIATE"}}}
"""


class Shop:
    """Runs beats as their units do, and reads the tasks that reach the broker."""

    def __init__(self, site, stack, redis_url):
        self.site, self.stack, self.redis = site, stack, redis.Redis.from_url(redis_url)
        self.rabbitmq, self.received, self.count = None, [], 0
        site.set(broker_url=f"{redis_url}/0", key_prefix="shop:", publish_timeout="1")

    def use(self, scheduler, code=""):
        self.scheduler = scheduler
        self.site.write(f"{SHOP}\n{code}")
        if scheduler == "django":
            (self.site.folder / "shop_settings.py").write_text(DJANGO)
            self.site.environment["DJANGO_SETTINGS_MODULE"] = "shop_settings"
            self.site.run("python", "-m", "django", "migrate")

    def beat(self, status=ACTIVE, alone=False, **variables):
        self.count += 1
        folder = self.site.folder.parent / str(self.count)
        folder.mkdir()
        manager, scheduler = Manager(folder), SCHEDULERS[self.scheduler]
        variables |= {"NOTIFY_SOCKET": manager.address, "HOME": str(folder)} | ({} if alone else {"BEAT_LOCKED_SCHEDULER": scheduler})
        command = [*CELERY, "beat", "--max-interval=1", "-l", "INFO"]
        command += [f"--scheduler={scheduler}", f"--schedule={'schedule' if alone else folder / 'schedule'}"]
        process = self.stack.enter_context(self.site.start(*command, log="beat.log", **variables))
        self.stack.callback(process.kill)
        process.manager = manager
        self.wait(status, lambda: manager.last(status))
        if self.scheduler == "django":
            (self.site.folder / "stored").touch()
        return process

    def log(self):
        return (self.site.folder / "beat.log").read_text()

    def wait(self, what, condition):
        wait_for(what, condition, seconds=90, why=lambda: self.log()[-4000:])

    def fall_due(self):
        (self.site.folder / "due").touch()

    def ids(self, task):
        if self.rabbitmq:
            with Connection(self.rabbitmq) as connection:
                while message := connection.default_channel.basic_get("default", no_ack=True):
                    self.received.append(message.headers)
        else:
            self.received = [json.loads(message)["headers"] for message in self.redis.lrange("shop:default", 0, -1)]
        return [headers["id"] for headers in self.received if headers["task"] == task]

    def settled(self, task="daily"):
        """Return a task's IDs once it has arrived, and beat has had time to repeat it."""
        self.wait(task, lambda: self.ids(task))
        before = len(set(self.ids("often")))
        self.wait("further runs", lambda: len(set(self.ids("often"))) >= before + 3)
        return self.ids(task)


@pytest.fixture
def shop(site, redis_url):
    with contextlib.ExitStack() as stack:
        yield Shop(site, stack, redis_url)


@pytest.fixture
def on_rabbitmq(shop, restricted_rabbitmq, rabbitmq, redis_url):
    shop.rabbitmq = rabbitmq[0].replace("guest@", "guest:guest@")
    shop.site.set(result_backend=f"{redis_url}/0")
    with shop.stack:
        yield


@pytest.mark.parametrize(("scheduler", "tasks"), [("redbeat", 1), *slow_cases(("file", 1), ("django", 1), ("tenants", 2))])
@pytest.mark.promise("A periodic task falls due")
def test_two_beats_send_a_due_task_once_after_an_alarm_and_a_kill(shop, on_rabbitmq, alarm, scheduler, tasks):
    shop.use(scheduler)
    first, second = shop.beat(), shop.beat(STANDBY)
    holder = shop.redis.get(LOCK)
    with alarm("disk"):
        shop.fall_due()
        time.sleep(LOCK_TIMEOUT + 2)
        assert shop.redis.get(LOCK) == holder
        first.kill()
        shop.wait("a takeover", lambda: second.manager.last(WAITING))
        pinged = second.manager.last("WATCHDOG=1")
        shop.wait("a watchdog ping", lambda: second.manager.last("WATCHDOG=1") > pinged)
    ids = shop.settled()
    assert len(ids) == len(set(ids)) == tasks
    assert f"Sent daily with the ID {ids[0]}" in shop.log()


@pytest.mark.slow
@each_scheduler
def test_restart_during_a_redis_outage_skips_only_expired_runs(shop, tmp_path, scheduler):
    port, expires = free_port(), "expire_seconds" if scheduler == "django" else "expires"
    # The latest of the missed runs was due an hour ago.
    shop.use(scheduler, f"daily('stale', {expires}=1800); daily('fresh', {expires}=7200)")
    shop.site.set(broker_url=f"redis://127.0.0.1:{port}/0")
    shop.redis = redis.Redis(host="127.0.0.1", port=port)
    with lasting_redis(port, tmp_path):
        first = shop.beat(alone=True)
    shop.wait("the outage", lambda: first.manager.last(WAITING) or first.poll())
    shop.fall_due()
    first.terminate()
    first.wait(60)
    before = shop.log().count("Periodic tasks wait")
    shop.beat("READY=1", alone=True)
    shop.wait("the outage", lambda: shop.log().count("Periodic tasks wait") > before)
    with lasting_redis(port, tmp_path):
        assert (len(shop.settled()), len(shop.ids("fresh")), shop.ids("stale")) == (1, 1, [])
    assert "scheduled task stale: The run expired" in shop.log()


@pytest.mark.slow
@each_scheduler
def test_nothing_is_sent_without_the_locks_redis(shop, on_rabbitmq, tmp_path, scheduler):
    port = free_port()
    shop.use(scheduler)
    shop.site.set(result_backend=f"redis://127.0.0.1:{port}/0")
    with lasting_redis(port, tmp_path):
        first, _ = shop.beat(), shop.beat(STANDBY)
    shop.fall_due()
    assert first.wait(60) == 1
    assert not shop.ids("daily")
    with lasting_redis(port, tmp_path):
        assert len(shop.settled()) == 1


@pytest.mark.slow
@each_scheduler
def test_run_stays_due_while_redis_is_full(shop, scheduler):
    shop.use(scheduler)
    shop.beat()
    shop.redis.setrange("filler", 40 * 2**20, "x")
    shop.redis.config_set("maxmemory", 2**20)
    try:
        shop.fall_due()
        shop.wait("several attempts", lambda: shop.log().count("daily stays due") >= 3)
        assert not shop.ids("daily")
    finally:
        shop.redis.config_set("maxmemory", 0)
    assert len(shop.settled()) == 1


@pytest.mark.slow
def test_run_stays_due_while_its_queue_has_no_majority(shop, on_rabbitmq, rabbitmq_node):
    shop.use("file")
    shop.fall_due()
    with without_majority(rabbitmq_node[1], "default", shop.rabbitmq):
        shop.beat()
        shop.wait("several attempts", lambda: shop.log().count("daily stays due") >= 2)
    assert len(set(shop.settled())) == 1


@pytest.mark.parametrize("scheduler", ["file", *slow_cases("redbeat")])
def test_embedded_beat_retries_a_refused_run(shop, scheduler):
    shop.use(scheduler, "daily('refused', queue='other')")
    shop.site.set(queues='["default", "other"]')
    shop.redis.set("shop:other", "not a list")
    shop.fall_due()
    with shop.site.worker("-B", f"--scheduler={SCHEDULERS[scheduler]}", "--queues=default", "--without-mingle") as worker:
        wait_for("an attempt", lambda: "refused stays due" in shop.site.log(), seconds=60, why=shop.site.log)
        shop.redis.delete("shop:other")
        wait_for("the task", lambda: shop.redis.llen("shop:other") == 1, seconds=60, why=shop.site.log)
        wait_for("a report", lambda: shop.redis.exists("shop:beat:report"), why=shop.site.log)
    assert worker.returncode == 0
    wait_for("the release of the lock", lambda: not shop.redis.exists(LOCK))


@pytest.mark.slow
def test_custom_reserve_runs_before_its_task_is_sent_and_waits_for_the_broker(shop, on_rabbitmq, alarm):
    shop.use("claims")
    shop.fall_due()
    with alarm("disk"):
        shop.beat(WAITING)
    assert shop.settled() == ["claim-0"]


@pytest.mark.slow
def test_redbeat_with_its_own_redis_sends_once_after_its_lock_expires(shop, on_rabbitmq, alarm, redis_url):
    del shop.site.environment["CELERY_PLATFORM_RESULT_BACKEND"]
    shop.use("redbeat", f"app.conf.redbeat_redis_url = '{redis_url}/0'")
    first = shop.beat(alone=True)
    with alarm("disk"):
        shop.wait("the expiry", lambda: not shop.redis.exists("redbeat::lock"))
        shop.fall_due()
    assert first.wait(60) != 0
    shop.beat(alone=True)
    assert len(shop.settled()) == 1


AFTER_PUBLISH = """
@signals.after_task_publish.connect(sender="daily")
def interfere(**_):
    if not os.path.exists("done"):
        open("done", "w").close()
        {}
"""


@pytest.mark.slow
@each_scheduler
@pytest.mark.parametrize(("stop", "copies"), [(signal.SIGKILL, 2), (signal.SIGTERM, 1)])
def test_beat_resends_a_task_id_only_if_killed_between_sending_and_recording(shop, scheduler, stop, copies):
    shop.use(scheduler, AFTER_PUBLISH.format(f"os.kill(os.getpid(), {stop:d})"))
    first, _ = shop.beat(), shop.beat(STANDBY)
    shop.fall_due()
    assert first.wait(60) == (0 if stop == signal.SIGTERM else -stop)
    ids = shop.settled()
    assert ids == ids[:1] * copies


#: Raises a signal while beat reads the reply to its probe of the broker.
DURING_PROBE = """
import socket
recv = socket.socket.recv
def signal_and_recv(self, *args):
    if os.path.exists("stop") and recv(self, 5, socket.MSG_PEEK) == b"+PONG":
        os.remove("stop")
        signal.raise_signal({:d})
    return recv(self, *args)
socket.socket.recv = signal_and_recv
"""


@pytest.mark.parametrize(
    ("scheduler", "stop"), [("django", signal.SIGTERM), *slow_cases(("file", signal.SIGTERM), ("redbeat", signal.SIGINT))]
)
def test_beat_stops_while_it_waits_for_the_broker(shop, scheduler, stop):
    shop.use(scheduler, DURING_PROBE.format(stop))
    beat = shop.beat(alone=True)
    # The signal must interrupt a probe on an open connection, not the PING that opens it.
    shop.wait("two runs", lambda: len(shop.ids("often")) >= 2)
    (shop.site.folder / "stop").touch()
    assert beat.wait(60) == 0


LOSE_REPLY = """
import redis.connection, socket
send = redis.connection.AbstractConnection.send_packed_command
def send_and_disconnect(self, command, *args, **options):
    send(self, command, *args, **options)
    if b"LPUSH" in (data := b"".join(command)) and b'"daily"' in data and not os.path.exists("done"):
        open("done", "w").close()
        self._sock.recv(1000)
        self._sock.shutdown(socket.SHUT_RDWR)
redis.connection.AbstractConnection.send_packed_command = send_and_disconnect
"""


@pytest.mark.slow
def test_lost_confirmation_repeats_the_task_id(shop):
    shop.use("redbeat", LOSE_REPLY)
    shop.beat()
    shop.fall_due()
    shop.wait("the second attempt", lambda: "Sent daily" in shop.log())
    ids = shop.settled()
    assert ids == ids[:1] * 2


DELETE_WHILE_RECORDING = """
advance = beat.ScheduleEntry._next_instance
def delete_and_advance(entry, **options):
    if entry.name == "daily":
        entry.delete()
    return advance(entry, **options)
beat.ScheduleEntry._next_instance = delete_and_advance
"""


@pytest.mark.parametrize("scheduler", ["file", *slow_cases("redbeat")])
def test_imported_last_run_decides_when_an_entry_is_due(shop, scheduler):
    (shop.site.folder / "stored").touch()
    times = shop.site.folder / "beat-last-runs.json"
    recent = int(time.time()) - 23 * 3600
    times.write_text(json.dumps({"daily": time.time() - 25 * 3600, "recent": recent, "removed": 1}))
    shop.use(scheduler, f"daily('recent'); os.environ['HOME'] = {str(shop.site.folder)!r}")
    shop.beat()
    shop.fall_due()

    assert len(shop.settled()) == 1
    assert shop.ids("recent") == []
    assert not times.exists()
    # The next backup reads the time from this list.
    listed = json.loads(shop.site.run("python", "-m", "celery_platform.cli", "periodic", "list", "--json").stdout)["entries"]
    assert {entry["entry"]: entry["last_run"] for entry in listed}["recent"] == datetime.fromtimestamp(recent, UTC).isoformat()


def test_redbeat_entry_that_its_task_deletes_stays_deleted(shop):
    shop.use("redbeat", DELETE_WHILE_RECORDING)
    shop.beat()
    shop.fall_due()
    assert len(shop.settled()) == 1
    assert not shop.redis.exists("shop:redbeat:daily")


@pytest.mark.slow
def test_invalid_redbeat_entries_do_not_stop_beat(shop):
    shop.use("redbeat")
    shop.beat()
    impossible = {"name": "never", "task": "never", "schedule": {"__type__": "crontab", "day_of_month": 30, "month_of_year": 2}}
    for key, definition in {"shop:redbeat:broken": "{", "shop:redbeat:never": json.dumps(impossible)}.items():
        shop.redis.hset(key, mapping={"definition": definition, "meta": shop.redis.hget("shop:redbeat:daily", "meta")})
        shop.redis.zadd("shop:redbeat::schedule", {key: 1})
    shop.fall_due()
    assert len(shop.settled()) == 1
    assert shop.log().count("is invalid") == shop.redis.exists("shop:redbeat:broken", "shop:redbeat:never") == 2


@pytest.mark.parametrize("scheduler", ["file", *slow_cases("redbeat", "django")])
def test_failing_entries_do_not_hold_up_the_others(shop, scheduler):
    shop.use(scheduler, "daily('invalid', queue='undeclared'); daily('refused', queue='other')")
    shop.site.set(queues='["default", "other"]')
    shop.redis.set("shop:other", "not a list")
    shop.fall_due()
    manager = shop.beat().manager
    assert len(shop.settled()) == 1
    shop.wait("a report", lambda: shop.redis.exists("shop:beat:report"))
    records = json.loads(shop.redis.get("shop:beat:report"))["records"].values()
    assert [record["sent"] for record in records if record["name"] == "refused"] == [None]
    shop.redis.delete("shop:other")
    shop.wait("the refused task", lambda: shop.redis.llen("shop:other") == 1)
    assert shop.log().count("Sending due task invalid") == 1
    # There must be no busy loop between the attempts.
    assert sum(ACTIVE in message for _, message in manager.heard) < 20 * len(shop.ids("often"))


@pytest.mark.slow
def test_run_with_several_tasks_repeats_only_the_refused_task(shop):
    shop.use("tenants")
    shop.site.set(queues='["default", "other"]')
    shop.redis.set("shop:other", "not a list")
    shop.fall_due()
    shop.beat(SECOND_QUEUE="other")
    shop.wait("several attempts", lambda: shop.log().count("daily stays due") >= 2)
    shop.redis.delete("shop:other")
    shop.wait("the refused task", lambda: shop.log().count("Sent daily") >= 2)
    assert len(shop.settled()) == 1


@pytest.mark.slow
def test_beat_that_cannot_reach_the_broker_hands_over_to_the_standby(shop, on_rabbitmq):
    shop.use("redbeat")
    shop.fall_due()
    first = shop.beat(WAITING, CELERY_PLATFORM_BROKER_URL=f"amqp://shop@127.0.0.1:{free_port()}/shop")
    shop.beat()
    assert first.wait(60) == 1
    assert len(shop.settled()) == 1


@pytest.mark.slow
def test_django_crontab_survives_a_long_outage_before_its_first_run(shop):
    # django-celery-beat always loads the crontabs of hour 4.
    hour = next(hour for ago in (6, 7) if (hour := (time.gmtime().tm_hour - ago) % 24) != 4)
    shop.use("django", f"app.conf.beat_schedule['nightly'] = {{'task': 'nightly', 'schedule': schedules.crontab(0, {hour})}}")
    first = shop.beat(alone=True)
    first.kill()
    first.wait()
    assert not shop.ids("nightly")
    with contextlib.closing(sqlite3.connect(shop.site.folder / "db.sqlite3")) as database, database:
        database.execute("UPDATE django_celery_beat_periodictask SET date_changed = datetime('now', '-9 hours')")
    shop.redis.delete("shop:beat:report")
    shop.beat(alone=True)
    assert len(shop.settled("nightly")) == 1


ROWS = """
from datetime import UTC, datetime, timedelta
from django_celery_beat.models import *
rows, now, hour = PeriodicTask.objects, datetime.now(UTC), timedelta(hours=1)
def daily(shift):
    return CrontabSchedule.objects.create(minute=0, hour=(now + shift * hour).hour)
def add(name, **fields):
    rows.create(name=name, task=name, **fields)
"""
BEFORE_EDITS = """
for name in ("moved", "moved-nearby", "crontab-edited", "missed", "missed-and-saved"):
    add(name, crontab=daily(-9), last_run_at=now - 8 * hour)
add("enabled-again", crontab=daily(-6), enabled=False)
rows.update(date_changed=now - 99 * hour)
"""
EDITS = """
for name, shift in {"moved": -6, "moved-nearby": -1}.items():
    rows.update_or_create(name=name, defaults={"crontab": daily(shift)})
CrontabSchedule.objects.filter(periodictask__name="crontab-edited").update(hour=daily(-6).hour)
rows.filter(name="enabled-again").update(enabled=True)
add("new", crontab=daily(6), start_time=now)
add("new-nearby", crontab=daily(2), start_time=now)
"""
OUTAGE = 'rows.filter(name__startswith="missed").update(last_run_at=now - 32 * hour); rows.get(name="missed-and-saved").save()'


def in_django(shop, code):
    return shop.site.run("python", "-c", f"import django; django.setup(){ROWS}{code}").stdout


def test_django_scheduler_sends_missed_runs_but_no_run_for_an_edited_entry(shop):
    shop.use("django", "from celery_platform._beat import tracking; tracking.READ_INTERVAL = tracking.UPDATE_INTERVAL = 1")
    in_django(shop, BEFORE_EDITS)
    first = shop.beat(alone=True)
    shop.wait("a report", lambda: shop.redis.exists("shop:beat:report"))
    in_django(shop, EDITS)
    shop.wait("a report of the edits", lambda: b"new-nearby" in shop.redis.get("shop:beat:report"))
    first.terminate()
    first.wait(60)
    records = json.loads(shop.redis.get("shop:beat:report"))["records"].values()
    assert {record["name"] for record in records if record["next_run"] < time.time()} <= {"often", "daily", "celery.backend_cleanup"}
    in_django(shop, OUTAGE)
    shop.beat(alone=True)
    shop.settled("missed")
    sent = [headers["task"] for headers in shop.received if headers["task"] not in ("often", "celery.backend_cleanup")]
    assert sorted(sent) == ["missed", "missed-and-saved"]


EDIT_BEFORE_SAVE = """
from django.db.models.signals import pre_save
def edit(sender, instance, **_):
    if getattr(instance, "name", "") in ("recorded", "expired"):
        sender.objects.filter(pk=instance.pk).update(description="edited")
pre_save.connect(edit)

@signals.after_task_publish.connect(sender="postponed")
def postpone(**_):
    from django_celery_beat.models import ClockedSchedule
    ClockedSchedule.objects.update_or_create(defaults={"clocked_time": datetime.now(UTC) + timedelta(days=1)})
"""
EDITED_ROWS = """
often = IntervalSchedule.objects.create(every=2, period="seconds")
add("recorded", interval=often)
add("expired", interval=often, expires=now)
add("postponed", clocked=ClockedSchedule.objects.create(clocked_time=now), one_off=True)
"""


@pytest.mark.slow
def test_django_keeps_edits_that_coincide_with_a_run(shop):
    shop.use("django", EDIT_BEFORE_SAVE)
    in_django(shop, EDITED_ROWS)
    shop.beat(alone=True)
    shop.settled("recorded")
    read = "for row in rows.order_by('pk')[:3]: print(row.name, row.enabled, row.total_run_count > 0, row.description or '-')"
    assert in_django(shop, read).splitlines() == ["recorded True True edited", "expired False False edited", "postponed True False -"]
    assert len(shop.ids("postponed")) == 1


@pytest.mark.slow
@each_scheduler
def test_upgrade_and_rollback_work_beside_a_beat_of_the_previous_release(shop, on_rabbitmq, alarm, tmp_path, scheduler):
    shop.use(scheduler)
    previous = f"{shop.site.folder}:{released_runtime(tmp_path, '0952e461')}"
    old, new = shop.beat(PYTHONPATH=previous), shop.beat(STANDBY)
    shop.settled("often")
    assert not new.manager.last(ACTIVE)
    old.terminate()
    shop.wait("the upgrade", lambda: new.manager.last(ACTIVE))
    old = shop.beat(STANDBY, PYTHONPATH=previous)
    with alarm("disk"):
        shop.fall_due()
        time.sleep(LOCK_TIMEOUT + 2)
    assert len(shop.settled()) == 1
    assert not old.manager.last(ACTIVE)
    new.terminate()
    shop.wait("the rollback", lambda: old.manager.last(ACTIVE))
    assert len(shop.settled()) == 1
