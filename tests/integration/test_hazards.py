"""A second beat, a copied disk and a change of broker cannot run tasks that should not run."""

import json
import os
import pickle
import shelve
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.health import survey
from ansible_collections.celery_platform.stack.plugins.module_utils.health.expected import Expected
from ansible_collections.celery_platform.stack.plugins.module_utils.host import systemd_units
from ansible_collections.celery_platform.stack.plugins.module_utils.migration import plain_schedule
from ansible_collections.celery_platform.stack.plugins.module_utils.releases import revisions
from ansible_collections.celery_platform.stack.plugins.module_utils.releases.pauses import copy_pauses
from ansible_collections.celery_platform.stack.plugins.modules import celery_drain
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import stored_data
from ansible_collections.celery_platform.stack.plugins.plugin_utils.paths import ROLES
from celery import Celery
from celery.beat import ScheduleEntry
from celery.schedules import crontab

from support import preflight, sites
from support.brokers import lasting_redis
from support.ports import free_port
from support.shop import SHOP, WITHOUT_WORKERS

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


def boot(root, uuid, instance):
    """Run the check of a boot in which the firmware and cloud-init report these IDs, or none. Return whether the host is drained."""
    for directory in ("etc/celery", "var/lib/celery-platform-machine", "sys/class/dmi/id", "run/cloud-init", "var/lib/cloud/data"):
        (root / directory).mkdir(parents=True, exist_ok=True)
    for file, value in {"sys/class/dmi/id/product_uuid": uuid, "run/cloud-init/.instance-id": instance}.items():
        (root / file).unlink(missing_ok=True)
        if value:
            (root / file).write_text(f"{value}\n")
    if instance:
        (root / "var/lib/cloud/data/instance-id").write_text(f"{instance}\n")
    subprocess.run([ROLES / "celery_app/files/drain-copy", root], check=True)
    return (root / "etc/celery/drained.prom").exists()


@pytest.mark.parametrize(
    ("boots", "drains"),
    [
        pytest.param([("a", "i-1"), ("b", "i-2")], True, id="copy in a cloud"),
        pytest.param([("a", None), ("b", None)], True, id="copy without cloud-init"),
        pytest.param([("a", "i-1"), ("b", None)], True, id="copy after cloud-init was disabled"),
        pytest.param([("a", "i-1"), ("b", "iid-datasource-none")], True, id="copy without a metadata service"),
        pytest.param([("a", None), (None, None), ("b", None)], True, id="copy after a boot without a UUID"),
        pytest.param([("a", "i-1"), ("a", "i-2")], False, id="new SSH key on Proxmox"),
        pytest.param([("a", "i-1"), ("a", None)], False, id="cloud-init removed"),
        pytest.param([("a", "i-1"), ("b", "i-1")], False, id="new UUID at each start"),
        pytest.param([("a", "i-1"), ("a", "iid-datasource-none"), ("b", "i-1")], False, id="new UUID after a metadata outage"),
        pytest.param([("a", "i-1"), ("a", "i-2"), ("b", "i-2")], False, id="sources change in different boots"),
        pytest.param([("A", None), ("a", None)], False, id="UUID in another case"),
        pytest.param([("a", "i-1"), (None, "i-2")], False, id="UUID disappears"),
        pytest.param([(None, "i-1"), ("a", "i-2")], False, id="UUID appears"),
    ],
)
def test_copied_host_drains_itself_only_if_its_machine_id_sources_agree(tmp_path, boots, drains):
    assert [boot(tmp_path, *identifiers) for identifiers in boots] == [False] * (len(boots) - 1) + [drains]

    (tmp_path / "etc/celery/drained.prom").unlink(missing_ok=True)
    assert not boot(tmp_path, *boots[-1])


def test_machine_record_from_the_last_release_causes_no_drain_on_the_first_boot(tmp_path):
    (tmp_path / "var/lib/celery-platform-machine").mkdir(parents=True)
    (tmp_path / "var/lib/celery-platform-machine/identity").write_text(f"{'0' * 64}  -\n")

    assert [boot(tmp_path, "a", "i-1"), boot(tmp_path, "b", "i-2")] == [False, True]


@pytest.fixture
def drain_mark(tmp_path, monkeypatch):
    mark = tmp_path / "etc/celery/drained.prom"
    for module in (systemd_units, celery_drain):
        monkeypatch.setattr(module, "DRAINED", str(mark))
    monkeypatch.setattr(revisions, "LOCK", str(tmp_path / "lock"))
    return mark


def test_aliases_of_a_machine_drain_it_at_the_same_time_and_during_a_switch(drain_mark):
    with ThreadPoolExecutor(4) as pool, revisions.locked():
        for _ in range(30):
            drains = [pool.submit(celery_drain.drain, None, [], "by the test", check=False) for _ in range(4)]

            assert [drain.result(timeout=30)["note"] for drain in drains] == ["by the test"] * 4
            drain_mark.unlink()


@pytest.mark.usefixtures("drain_mark")
def test_automatic_drain_is_reported_until_an_operator_drains_the_host(tmp_path):
    check = survey.probes_of(Expected("app1"), "")["drain"]
    boot(tmp_path, "a", None)
    assert check().findings == []

    boot(tmp_path, "b", None)
    celery_drain.drain(None, [], "for an upgrade, since 2027-01-01 00:00 UTC", check=False)
    (finding,) = check().findings
    assert (finding.name, finding.level, finding.next_command) == ("HostDrainedItself", "problem", "undrain app1")

    celery_drain.drain(None, [], "since 2027-01-01 00:00 UTC, by deploy", check=False)
    assert check().findings == []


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
    site.write(SHOP + WITHOUT_WORKERS)
    site.set(queues='["default", "mail"]')

    def run_command(command, environ_update, **_):
        site.set(broker_url=f"{redis_url}/{int(environ_update['CELERY_REVISION'] == 'next')}")
        run = site.run("python", "-m", "celery_platform.cli", *command[command.index("celery-platform") + 1 :], check=False)
        return run.returncode, run.stdout, run.stderr

    site.set(broker_url=f"{redis_url}/1")
    sites.cli(site, "pause", "default", "--reason=from the last use of this broker")
    site.set(broker_url=f"{redis_url}/0")
    sites.cli(site, "pause", "mail", "--reason=-- the provider is down", "--by=ops")
    module = SimpleNamespace(run_command=run_command)

    assert copy_pauses(module, "shop", ["default", "mail"], resume=False) == ["mail"]
    assert copy_pauses(module, "shop", ["default", "mail"], resume=True) == ["default"]
    pauses = {row["name"]: row["paused"] for row in json.loads(sites.cli(site, "queues", "--json").stdout)["queues"]}
    assert (pauses["default"], pauses["mail"]["reason"], pauses["mail"]["by"]) == (None, "-- the provider is down", "ops")


@pytest.mark.parametrize(
    ("url", "changes"),
    [
        ("redis://shop@10.0.0.1:6379/0", False),
        ("rediss://shop@10.0.0.1:6380/0", False),
        ("sentinel://shop@10.0.0.1:26379/0", False),
        ("amqp://shop@10.0.0.1:5672/shop", True),
        ("redis://shop@redis.example.com:6379/0", True),
    ],
)
def test_pauses_are_copied_only_to_another_store(url, changes):
    def revision(broker_url):
        return {"shop": {"settings": {"broker_url": broker_url, "queues": ["default"]}, "key_ids": []}}

    compared = {"applications": revision("redis://shop@10.0.0.1:6379/0"), "wanted": revision(url)}
    hostvars = {"one": {"redis_address": "10.0.0.1", "site_internal_address": "10.0.0.1", "__stored_revisions": compared}}

    assert stored_data.changes_broker(hostvars, {"redis": ["one"]}, "one", "shop") is changes
