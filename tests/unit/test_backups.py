"""The age check and the retention of Redis backups."""

import os

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.backups import archive
from ansible_collections.celery_platform.stack.plugins.modules import redis_backup_record, redis_backup_store
from ansible_collections.celery_platform.stack.plugins.plugin_utils.identity.backups import backups_in, file_name
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import backup_reports as backups
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.backup import RefusedError, combine

from support import preflight

NOW, HOUR = 1_800_000_000, 3600


def files_in(folder):
    return [str(backup.path) for backup in backups_in([folder])]


@pytest.mark.parametrize(
    ("deployed", "recorded", "location", "files", "problem"),
    [
        pytest.param(1, None, "", [], "", id="new site"),
        pytest.param(30, None, "", [], "never been backed up", id="never taken"),
        pytest.param(99, 2, "here", [2], "", id="recent"),
        pytest.param(99, 30, "here", [30], "is 1 d 6 h old", id="overdue"),
        pytest.param(99, 2, "elsewhere", [80], "", id="recent on another controller"),
        pytest.param(99, 30, "elsewhere", [], "is 1 d 6 h old", id="overdue on another controller"),
        pytest.param(1, 0, "here", [], "is missing from", id="deleted on a new site"),
        pytest.param(99, 2, "here", [], "is missing from", id="deleted"),
        pytest.param(1, 0, "here", [30], "is 1 d 6 h old", id="newest deleted"),
        pytest.param(99, None, "", [2], "", id="taken by an earlier release"),
        pytest.param(1, 80, "", [80], "", id="new site with the backups of a lost site"),
        pytest.param(30, 80, "", [80], "is 3 d 8 h old", id="never taken since the site was lost"),
        pytest.param(99, 30, "here", [-500, 30], "is 1 d 6 h old", id="file from the future"),
    ],
)
def test_backup_health_depends_on_its_age_in_hours(tmp_path, deployed, recorded, location, files, problem):
    for age in files:
        archive.write(tmp_path / file_name(NOW - age * HOUR), {}, {})
    record = {
        "deployed": NOW - deployed * HOUR,
        "last": 0 if recorded is None else NOW - recorded * HOUR,
        "location": backups.backup_location(str(tmp_path)) if location == "here" else location,
    }
    records = [{"deployed": NOW, "last": 0, "location": ""}, record]

    problems = backups.backup_health(records, str(tmp_path), 26 * HOUR, NOW, files_in(tmp_path))["problems"]

    assert [problem in text for text in problems] == ([True] if problem else [])
    assert backups.backup_health(records, str(tmp_path), 0, NOW, files_in(tmp_path))["problems"] == []


def test_record_keeps_the_first_deployment_time_and_the_last_backup(tmp_path):
    config, path = tmp_path / "redis.conf", tmp_path / "record.prom"
    config.touch()
    os.utime(config, (100, 100))
    reading = {"path": str(path), "deployed_files": [str(config)], "max_age": None, "taken": None, "location": "", "inherited": 0}
    assert not redis_backup_record.work(reading)["changed"]
    assert not redis_backup_record.work(reading | {"max_age": 0})["changed"]
    assert not path.exists()

    assert redis_backup_record.work(reading | {"max_age": 60})["changed"]
    config.touch()
    redis_backup_record.work(reading | {"taken": 200, "location": "here"})

    assert not redis_backup_record.work(reading | {"max_age": 60, "inherited": 300})["changed"]
    assert path.read_text().splitlines()[1:] == [
        "celery_redis_deployed_timestamp_seconds 100",
        "celery_redis_backup_last_timestamp_seconds 200",
        "celery_redis_backup_max_age_seconds 60",
    ]


def store(folder, time, queued=0, results=0, keep=2, uploads=False):
    """Store a backup; return the times of the remaining backups, and the warnings."""
    (folder / ".partial").mkdir()
    warnings = []
    arguments = {"src": folder / ".partial", "dest": folder / file_name(time), "older": files_in(folder)}
    arguments |= {"manifest": {"saved": {"shop": {"queued": queued, "results": results}}, "parts": []}}
    arguments |= {"keep": keep, "index": folder / ".contents.json", "uploads": uploads}
    redis_backup_store.store(arguments, warnings.append)
    return [backups.backup_time(path) for path in files_in(folder)], "\n".join(warnings)


def test_empty_backups_do_not_replace_the_last_backup_with_data(tmp_path):
    (tmp_path / "redis-by-hand.rdb.age").touch()
    store(tmp_path, 1, queued=1)
    store(tmp_path, 2, results=1)
    store(tmp_path, 3)
    store(tmp_path, 4)

    times, warnings = store(tmp_path, 5)
    assert times == [5, 4, 2, 1]
    assert f"Kept {tmp_path / file_name(1)}" in warnings
    assert f"Removed the old backup {tmp_path / file_name(3)}" in warnings

    assert store(tmp_path, 6, queued=1, results=1)[0] == [6, 5]
    assert (tmp_path / "redis-by-hand.rdb.age").exists()


def test_backup_of_an_earlier_release_is_assumed_to_contain_data(tmp_path):
    (tmp_path / file_name(1)).write_bytes(archive.AGE_HEADER)

    assert store(tmp_path, 2, keep=0)[0] == [2, 1]


def test_restarted_former_master_is_not_the_backup_source():
    roles = {"former": {"rank": 1, "replicas": 0}, "master": {"rank": 1, "replicas": 1}}

    assert backups.backup_source(roles) == "master"
    assert backups.redis_masters(roles | {"down": {"msg": "refused"}}) == ["master"]


def test_replica_with_a_newer_redis_is_not_the_backup_source():
    roles = {"new": {"rank": 0, "replicas": 0, "version": "redis 8.0.2"}, "master": {"rank": 1, "replicas": 1, "version": "redis 7.0.15"}}

    assert backups.backup_source(roles) == "master"
    assert backups.backup_source(roles | {"old": {"rank": 0, "replicas": 0, "version": "redis 7.0.15"}}) == "old"


@pytest.mark.parametrize("location", ["here", "elsewhere"])
@pytest.mark.parametrize(
    ("damage", "problem"),
    [
        (lambda content: b"", "empty or damaged"),
        (lambda content: content[:-1], "empty or damaged"),
        (lambda content: content.replace(b"queued", b"QUEUED"), "empty or damaged"),
        (lambda content: content, "not uploaded"),
    ],
)
def test_backup_health_ignores_a_damaged_or_unsent_backup(tmp_path, damage, problem, location):
    store(tmp_path, NOW, uploads=problem == "not uploaded")
    path = tmp_path / file_name(NOW)
    path.write_bytes(damage(path.read_bytes()))
    last = 0 if problem == "not uploaded" else NOW
    record = {"deployed": NOW, "last": last, "location": backups.backup_location(str(tmp_path)) if location == "here" else location}

    health = backups.backup_health([record], str(tmp_path), HOUR, NOW, files_in(tmp_path))

    assert health["summary"] == "Last backup: none"
    assert problem in health["problems"][0]


def test_backup_health_finds_uploaded_backups_on_a_new_controller(tmp_path):
    store(tmp_path, NOW, uploads=True)

    health = backups.backup_health(
        [{"deployed": NOW, "last": NOW, "location": "lost controller"}], str(tmp_path), HOUR, NOW, files_in(tmp_path)
    )

    assert health["problems"] == []
    assert file_name(NOW) in health["summary"]


@pytest.mark.parametrize(
    ("broker", "recipients", "hosts"), [("rabbitmq", ["age1a"], ["queue", "app"]), ("rabbitmq", [], []), ("redis", ["age1a"], ["queue"])]
)
def test_deploy_installs_age_where_a_backup_of_rabbitmq_needs_it(tmp_path, broker, recipients, hosts):
    groups = {"redis": ["data"], "rabbitmq": ["queue"], "celery_worker": ["app"]}
    site = preflight.site(tmp_path, groups, celery_broker=broker, redis_backup_recipients=recipients)

    assert [host for host in ("queue", "app") if site.value("__site.backup_packages", host) == ["age"]] == hosts


def test_failure_to_save_rabbitmq_is_not_blamed_on_redis():
    planned = {"redis": "host1", "rabbitmq": "host1"}

    with pytest.raises(RefusedError, match="because RabbitMQ on host1 could not be saved"):
        combine({}, planned=planned, data={}, applications=[], redis_path="", redis={}, rabbitmq={"host1": {"failed": True}}, described={})


def test_status_names_the_backup_of_replaced_hosts(tmp_path):
    record = {"last": 0, "location": "", "deployed": 100}

    health = backups.backup_health([record], str(tmp_path), 60, 110, files=[], former="backups/backup-old.age")

    assert health == {"summary": "Last backup: none since the hosts were replaced. Before that: backup-old.age", "problems": []}


def test_backup_that_a_ci_job_has_uploaded_is_not_reported_as_missing(tmp_path):
    record = {"deployed": NOW, "last": NOW, "location": backups.UPLOADED}

    assert backups.backup_health([record], str(tmp_path), HOUR, NOW, [])["summary"] == "Last backup: (0 s old), uploaded by a CI job"


@pytest.mark.parametrize("name", ["redis_backup_recipients", "celery_platform_redis_backup_recipients"])
def test_backup_recipients_are_found_with_and_without_the_prefix(tmp_path, name):
    site = preflight.site(tmp_path, {"redis": ["data"], "celery_worker": ["app"]}, **{name: ["age1a"]})

    assert site.value("__site.backup_recipients", "app") == {"data": ["age1a"]}
