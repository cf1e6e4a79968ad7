"""A second beat, a copied disk and a change of broker cannot run tasks that should not run."""

import json
import os
import pickle
import shelve
import subprocess
from datetime import datetime
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.migration import plain_schedule
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.pauses import copy_pauses
from ansible_collections.celery_platform.stack.plugins.plugin_utils.paths import ROLES
from celery import Celery
from celery.beat import ScheduleEntry
from celery.schedules import crontab

from support import preflight, sites
from support.brokers import lasting_redis
from support.ports import free_port

BEAT_HOST = {"redis": ["one"], "celery_worker": ["one"], "celery_beat": ["one"]}


@pytest.mark.parametrize(
    ("groups", "beats", "ignored", "is_refused"),
    [
        (BEAT_HOST, ["old.service"], [], True),
        (BEAT_HOST, ["old.service"], ["old"], False),
        (BEAT_HOST, [], [], False),
        (BEAT_HOST | {"celery_beat": []}, ["old.service"], [], False),
    ],
)
def test_first_deploy_refuses_a_second_beat(tmp_path, groups, beats, ignored, is_refused):
    probe = preflight.PROBE | {"host": preflight.PROBE["host"] | {"plain_celery": ["old.service"], "plain_beats": beats}}
    site = preflight.site(tmp_path, groups, migrate_ignore_units=ignored, __common_probe=probe)

    assert site.value("__migration.competing_beats") == (["old.service"] if is_refused else [])


@pytest.mark.parametrize("changed", ["etc/machine-id", "var/lib/cloud/data/instance-id"])
def test_copied_disk_drains_itself_once(tmp_path, changed):
    for directory in ("etc/celery", "var/lib/cloud/data", "var/lib/celery-platform-machine"):
        (tmp_path / directory).mkdir(parents=True)
    for file in ("etc/machine-id", "var/lib/cloud/data/instance-id"):
        (tmp_path / file).write_text("original\n")
    marker = tmp_path / "etc/celery/drained.prom"

    def is_drained_after_boot():
        subprocess.run([ROLES / "celery_app/files/drain-copy", tmp_path], check=True)
        return marker.exists()

    assert [is_drained_after_boot(), is_drained_after_boot()] == [False, False]
    (tmp_path / changed).write_text("copy\n")
    assert is_drained_after_boot()
    assert marker.read_text().endswith("another machine\ncelery_host_drained 1\n")
    marker.unlink()
    assert not is_drained_after_boot()


class Harmful:
    def __init__(self, path):
        self.path = str(path)

    def __reduce__(self):
        return os.mkdir, (self.path,)


@pytest.mark.parametrize("protocol", [2, pickle.HIGHEST_PROTOCOL])
def test_schedule_file_is_read_without_running_its_code(tmp_path, protocol):
    moment = datetime(2026, 7, 1, 4, tzinfo=ZoneInfo("Asia/Tokyo"))
    app = Celery(set_as_current=False)
    entry = ScheduleEntry("nightly", "report", moment, schedule=crontab(hour=4), args=[Harmful(tmp_path / "ran")], app=app)
    with shelve.open(tmp_path / "schedule", protocol=protocol) as store:
        store["entries"] = {"nightly": entry}
    (tmp_path / "beat.log").write_text("Scheduler: Sending due task")
    files = [[str(tmp_path / name), os.getuid(), os.getgid()] for name in ("beat.log", "schedule", "missing")]

    assert plain_schedule.last_runs(files) == {"nightly": moment.timestamp()}
    assert not (tmp_path / "ran").exists()


@pytest.fixture
def redis_url(tmp_path):
    with lasting_redis(port := free_port(), tmp_path):
        yield f"redis://127.0.0.1:{port}"


@pytest.mark.needs("redis-server")
def test_pauses_reach_the_new_broker_before_its_workers(tmp_path, redis_url):
    site = sites.Site(tmp_path)
    site.write("from celery import Celery\napp = Celery()")
    site.set(queues='["default", "mail"]')

    def run_command(command, environ_update, **_):
        site.set(broker_url=f"{redis_url}/{int(environ_update['CELERY_REVISION'] == 'next')}")
        run = site.run("python", "-m", "celery_platform.cli", *command[command.index("celery-platform") + 1 :], check=False)
        return run.returncode, run.stdout, run.stderr

    site.set(broker_url=f"{redis_url}/0")
    sites.cli(site, "pause", "mail", "--reason=-- the provider is down", "--by=ops")

    assert copy_pauses(SimpleNamespace(run_command=run_command), "shop", ["default", "mail"]) == ["mail"]
    pause = json.loads(sites.cli(site, "pause", "mail", "--dry-run", "--json").stdout)
    assert (pause["changed"], pause["paused"]["reason"], pause["paused"]["by"]) == (False, "-- the provider is down", "ops")
