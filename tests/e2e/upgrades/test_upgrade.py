"""A site that a released commit deployed is upgraded with its unchanged inventory, and loses nothing."""

from __future__ import annotations

import json
import re
import time
import uuid
from dataclasses import dataclass, field

import pytest

from support.released_site import ReleasedSite
from support.targets import nightly_except, only_in_test_all
from support.waiting import wait_for

#: Seconds from now at which countdowns are due. However long the upgrade takes, some are due during it and one soon after it.
#: The last is due before version 0.1.0's visibility timeout of one hour, which would redeliver an abandoned task by itself.
COUNTDOWNS = range(20, 3001, 20)
#: Seconds between two polls of a host. Each starts a Python process there.
POLL = 3
#: The example application's entry that beat sends every ten seconds.
FREQUENT = "expire-carts"
FOREIGN_UNIT = r"printf '[Service]\nExecStart=/bin/sleep infinity\n' > /etc/systemd/system/celery-orders-report.service"

ONE_HOST = {group: ["host1"] for group in ("redis", "celery_worker", "celery_beat")}
THREE_HOSTS = ONE_HOST | {group: ["host1", "host2", "host3"] for group in ("redis", "redis_sentinel", "rabbitmq", "pki")}


@dataclass(frozen=True)
class Case:
    release: str
    batch_worker: str
    example: str = "quickstart"
    groups: dict = field(default_factory=ONE_HOST.copy)
    broker: str = "redis"
    redbeat: bool = False

    @property
    def has_on_call(self):
        return self.release not in ("33998d3", "ce70bec")

    @property
    def has_supported_runtime(self):
        return self.release not in ("33998d3", "ce70bec", "601b4d3", "0952e46", "4213a17", "065976a", "a2d9c42", "5d0b758")

    @property
    def has_deployment_id(self):
        return self.has_on_call and self.release != "601b4d3"


CASES = {
    "33998d3-redis": Case("33998d3", "celery-worker@batch"),
    "ce70bec-redis": Case("ce70bec", "celery-orders-worker@batch"),
    # The lab example turns on TLS, encryption and the firewall.
    "ce70bec-sentinel-rabbitmq": Case("ce70bec", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "601b4d3-redis": Case("601b4d3", "celery-orders-worker@batch"),
    "601b4d3-sentinel-rabbitmq": Case("601b4d3", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "0952e46-redis": Case("0952e46", "celery-orders-worker@batch"),
    "0952e46-sentinel-rabbitmq": Case("0952e46", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "4213a17-redis": Case("4213a17", "celery-orders-worker@batch"),
    "4213a17-sentinel-rabbitmq": Case("4213a17", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "065976a-redis": Case("065976a", "celery-orders-worker@batch"),
    "065976a-sentinel-rabbitmq": Case("065976a", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "a2d9c42-redis": Case("a2d9c42", "celery-orders-worker@batch"),
    "a2d9c42-sentinel-rabbitmq": Case("a2d9c42", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "5d0b758-redis": Case("5d0b758", "celery-orders-worker@batch"),
    "5d0b758-sentinel-rabbitmq": Case("5d0b758", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "409627a-redis": Case("409627a", "celery-orders-worker@batch"),
    "409627a-sentinel-rabbitmq": Case("409627a", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "50fc5cc-redis": Case("50fc5cc", "celery-orders-worker@batch"),
    "50fc5cc-sentinel-rabbitmq": Case("50fc5cc", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
    "331a6b0-redis": Case("331a6b0", "celery-orders-worker@batch"),
    "331a6b0-sentinel-rabbitmq": Case("331a6b0", "celery-orders-worker@batch", "lab", THREE_HOSTS, "rabbitmq", redbeat=True),
}


@dataclass(frozen=True)
class OnCall:
    """The on-call state, which versions since 0.3.0 also store."""

    pauses: dict
    #: The output of `backlog list`.
    backlog: dict
    #: The ids of the tasks in the paused queue, and of those that are set aside.
    paused: list
    set_aside: list
    weekly_success: str
    history: dict


@dataclass(frozen=True)
class Stored:
    """The data that the released version stored. Each task's value is its id."""

    runtime: str
    #: Results of successful and of failed tasks, by id.
    results: dict
    dead_letters: dict
    schedule: dict
    queued: list
    #: The due time of each countdown, by task ID.
    countdowns: dict
    on_call: OnCall | None


#: The cases that the release check runs. The scenario `default` covers the upgrade from the last release.
OLDER = [name for name in CASES if name.endswith("-redis")][:-1]


@pytest.fixture(params=nightly_except([*CASES], *OLDER))
def case(request):
    return CASES[request.param]


@pytest.fixture
def site(case, tmp_path):
    variables = {"celery_broker": case.broker} if case.broker != "redis" else {}
    variables |= {"celery_beat_scheduler": "redbeat.RedBeatScheduler"} if case.redbeat else {}
    site = ReleasedSite(tmp_path, case.release, case.example, case.groups, variables)
    try:
        site.set_lab("started")
        if case.release == "33998d3":
            site.refuse_terminals()
        yield site
    finally:
        site.set_lab("absent")


@only_in_test_all
def test_released_deployment_upgrades(case, site):
    site.make("secrets")
    site.deploy()
    site.ssh(f"{FOREIGN_UNIT}; systemctl daemon-reload")
    inventory = site.inventory_digests()
    assert "group_vars/all/vault.yml" in inventory
    assert ("pki/ca.key" in inventory) == ("pki" in case.groups)
    stored = store(case, site)
    # Only the first release has no backup command.
    assert site.offers_backup == (case.release != "33998d3")
    if site.offers_backup:
        site.make("backup")
        (backup,) = site.clone.glob("backups/*/*.age")

    released_id = deployment_id(site) if case.has_deployment_id else None

    # The steps of docs/how-to/upgrading.md.
    site.check_out(site.head)
    site.make("secrets")
    site.deploy("--check", "--diff")
    finished_before = site.client("results", [*stored.queued, *stored.countdowns])
    assert not finished_before.keys() & stored.queued
    site.deploy()
    upgraded = time.time()
    deployment = deployment_id(site)
    assert released_id in (None, deployment)

    assert site.deploy() == dict.fromkeys(case.groups["redis"], 0), site.last_output
    assert site.ssh("systemctl show --property=DropInPaths --value celery-orders-report") == ""
    assert site.client("results", list(stored.results)) == stored.results
    check_queued(site, stored)
    on_time = check_countdowns_run_on_time(site, stored, upgraded)
    run_remaining_countdowns(case, site, stored)
    check_dead_letters(site, stored)
    check_schedule(case, site, stored)
    waiting = stored.countdowns.keys() - finished_before.keys()
    outlasted = {task for task in on_time if stored.countdowns[task] > upgraded}
    print(
        f"Upgraded {case.release} to {site.head[:7]} on {case.broker}: {len(stored.results)} results read,",
        f"{len(stored.queued)} queued tasks run, {len(stored.dead_letters)} dead letters replayed,",
        f"{len(stored.schedule)} beat entries kept, {len(stored.countdowns)} countdowns run",
        f"({len(finished_before)} due before the upgrade, {len(waiting & on_time - outlasted)} during it, {len(outlasted)} after it,",
        f"{len(waiting - on_time)} brought forward)",
    )

    if stored.on_call:
        check_held_tasks(site, stored.on_call)
        assert weekly_success(site) == stored.on_call.weekly_success
        check_history(site, stored.on_call, deployment)
    if site.offers_backup:
        check_restore(case, site, stored, backup)
    site.make("status")
    check_pause(case, site, stored)
    assert deployment_id(site) == deployment
    assert site.inventory_digests() == inventory


def deployment_id(site):
    """Return the ID that all hosts must agree on."""
    found = {host: site.ssh("head -n 1 /etc/celery-platform-deployment", host) for host in site.hosts}
    first = found[site.hosts[0]]
    assert re.fullmatch("[0-9a-f]{12}", first), found
    assert set(found.values()) == {first}, found
    return first


def cli(site, arguments):
    return json.loads(site.ssh(f"celery-exec celery-platform {arguments} --json"))


def pauses(site):
    return {queue["name"]: queue["paused"] for queue in cli(site, "queues")["queues"] if queue["paused"]}


def history(site):
    return {run["id"]: run for run in json.loads(site.make("history", "FORMAT=json"))}


def weekly_success(site):
    def read():
        return {entry["entry"]: entry["last_success"] for entry in cli(site, "periodic list")["entries"]}.get("weekly")

    return wait_for("beat to report the weekly entry's success", read, seconds=90, every=POLL)


def new_ids(count):
    return [str(uuid.uuid4()) for _ in range(count)]


def finished(site, ids):
    """Wait until all these tasks have finished, and return their results."""
    found = {}

    def all_finished():
        found.update(site.client("results", [task for task in ids if task not in found]))
        return len(found) == len(ids)

    wait_for("the tasks to finish", all_finished, seconds=60, every=POLL, why=lambda: sorted(set(ids) - found.keys()))
    return found


def assert_values(results):
    assert {task: result["state"] for task, result in results.items()} == dict.fromkeys(results, "SUCCESS"), results
    assert [result["result"]["value"] for result in results.values()] == list(results)


def dead_letters(site):
    letters = cli(site, "dead-letters list --arguments")
    return {letter["id"]: letter for letter in letters}


def schedule_after_run(case, site, runs):
    """Wait until beat has sent the frequent entry more often than `runs`, and return the stored schedule."""

    def read():
        schedule = site.client("schedule", case.redbeat)
        return schedule if schedule.get(FREQUENT, {}).get("runs", 0) > runs else None

    return wait_for("beat to send a task", read, seconds=60, every=POLL)


def store(case, site):
    succeeding, failing, queued = new_ids(10), new_ids(5), new_ids(20)
    site.client("send", dict.fromkeys(succeeding), "critical")
    site.client("send", dict.fromkeys(failing), "default", True)
    results = finished(site, succeeding + failing)
    assert_values({task: results[task] for task in succeeding})
    assert [results[task]["result"] for task in failing] == [repr(ValueError(task)) for task in failing]
    wait_for("the dead letters", lambda: dead_letters(site).keys() == set(failing), every=POLL)

    if case.redbeat:
        site.client("add_redbeat_entry")
    schedule = schedule_after_run(case, site, 0)
    assert schedule.keys() >= {"weekly", *(["leap-day"] if case.redbeat else [])}

    on_call = store_on_call(case, site) if case.has_on_call else None

    # The upgrade starts this worker again. The countdowns go to a running worker, because version 0.1.0 holds them in its memory.
    site.ssh(f"systemctl stop {case.batch_worker}")
    site.client("send", dict.fromkeys(queued), "batch")
    runtime, letters = site.client("runtime"), dead_letters(site)
    countdowns = {str(uuid.uuid4()): time.time() + seconds for seconds in COUNTDOWNS}
    site.client("send", countdowns, "default")
    return Stored(runtime, results, letters, schedule, queued, countdowns, on_call)


def store_on_call(case, site):
    cli(site, "periodic run weekly")
    assert cli(site, "pause critical --reason=maintenance --by=operator")["ignored_by"] == []
    paused, set_aside = new_ids(5), new_ids(5 if case.broker == "redis" else 0)
    if set_aside:
        site.client("send", dict.fromkeys(set_aside), "critical")
        assert cli(site, "backlog set-aside orders.upgrade.echo --queue=critical --yes")["count"] == len(set_aside)
    site.client("send", dict.fromkeys(paused), "critical")
    return OnCall(pauses(site), cli(site, "backlog list"), paused, set_aside, weekly_success(site), history(site))


def check_held_tasks(site, on_call):
    """Check that paused and set-aside tasks still wait, and that they run once they are released."""
    assert list(on_call.pauses) == ["critical"]
    assert pauses(site) == on_call.pauses
    # A later version may list more fields.
    for found, expected in zip(cli(site, "backlog list")["set_aside"], on_call.backlog["set_aside"], strict=True):
        assert {name: found[name] for name in expected} == expected
    assert site.client("results", on_call.paused + on_call.set_aside) == {}
    cli(site, "resume critical")
    assert_values(finished(site, on_call.paused))
    if on_call.set_aside:
        assert cli(site, "backlog replay orders.upgrade.echo --yes")["count"] == len(on_call.set_aside)
        assert_values(finished(site, on_call.set_aside))


def check_history(site, on_call, deployment):
    runs = history(site)
    assert [run["operation"] for run in on_call.history.values()] == ["deploy"]
    assert {name: runs[name] for name in on_call.history} == {name: {"deployment": ""} | run for name, run in on_call.history.items()}
    assert list(runs.values())[-1]["deployment"] == deployment


def check_queued(site, stored):
    results = finished(site, stored.queued)
    assert_values(results)
    assert stored.runtime not in {result["result"]["runtime"] for result in results.values()}


def check_countdowns_run_on_time(site, stored, upgraded):
    """Wait for all countdowns up to the first that outlasts the upgrade, and return the ids of those that have run by themselves."""
    later = [due for due in stored.countdowns.values() if due > upgraded]
    assert later, "The upgrade took longer than the longest countdown."
    until = max(min(later), time.time())
    finished(site, [task for task, due in stored.countdowns.items() if due <= until])
    results = site.client("results", list(stored.countdowns))
    assert [task for task, result in results.items() if result["finished"] < stored.countdowns[task]] == []
    return set(results)


def run_remaining_countdowns(case, site, stored):
    """Bring forward the countdowns that are not due yet, and check the values of all."""

    def run_now():
        if case.broker == "redis":
            site.ssh("celery-exec celery-platform scheduled run-now --all --yes")
        else:
            site.client("run_rabbitmq_countdowns_now", site.secret("rabbitmq_administrator_password"))
        results = site.client("results", list(stored.countdowns))
        return results if len(results) == len(stored.countdowns) else None

    # Retry, because a message can be in transit between two queues.
    assert_values(wait_for("the remaining countdowns", run_now, seconds=60, every=POLL))


def check_dead_letters(site, stored):
    assert_same_letters(dead_letters(site), stored.dead_letters)
    ids = list(stored.dead_letters)
    site.ssh(f"celery-exec celery-platform dead-letters replay {' '.join(ids)}")
    wait_for("the replayed tasks", lambda: {result["state"] for result in site.client("results", ids).values()} == {"SUCCESS"}, every=POLL)
    assert_values(finished(site, ids))
    assert dead_letters(site) == {}


def assert_same_letters(found, expected):
    assert found.keys() == expected.keys()
    # A later version may list more fields.
    assert {task: {name: found[task][name] for name in letter} for task, letter in expected.items()} == expected


def check_schedule(case, site, stored):
    """Check that beat continues with the old entries. A recreated schedule would have different last run times."""
    runs = site.client("schedule", case.redbeat)[FREQUENT]["runs"]
    assert runs >= stored.schedule[FREQUENT]["runs"]
    schedule = schedule_after_run(case, site, runs)
    advanced = {name: schedule[FREQUENT][name] for name in ("runs", "last_run_at")}
    assert schedule == stored.schedule | {FREQUENT: stored.schedule[FREQUENT] | advanced}


def check_pause(case, site, stored):
    """The upgraded brokers must allow a pause, and a rollback must keep it. A rollback to an unsupported runtime is refused."""
    assert cli(site, "pause batch")["ignored_by"] == []
    site.client("send", dict.fromkeys(ids := new_ids(3)), "batch")
    if case.has_supported_runtime:
        site.make("rollback")
    # Version 0.1.0 kept no release to roll back to.
    elif case.release != "33998d3":
        with pytest.raises(AssertionError, match="Deploy its commit again"):
            site.make("rollback")
    assert site.client("results", ids) == {}
    cli(site, "resume batch")
    assert {result["result"]["runtime"] == stored.runtime for result in finished(site, ids).values()} == {case.has_supported_runtime}


def check_restore(case, site, stored, backup):
    """Erase Redis and restore the old version's backup, which holds neither RabbitMQ's messages nor beat's schedule file."""
    site.ssh("systemctl stop 'celery-orders-worker@*' celery-orders-beat")
    site.erase_redis()
    assert site.client("results", [*stored.results, *stored.queued, *stored.countdowns]) == {}
    # A backup that names no deployment must be selected explicitly.
    site.make("restore", *([] if case.has_deployment_id else [f"FILE={backup}"]))
    site.ssh("celery-exec celery-platform dead-letters replay --all --reason restored --yes")
    site.ssh("systemctl start celery-orders-beat 'celery-orders-worker@*' --all")

    assert site.client("results", list(stored.results)) == stored.results
    counts = [f"{len(stored.results)} results"]
    if case.broker == "redis":
        check_queued(site, stored)
        run_remaining_countdowns(case, site, stored)
        check_dead_letters(site, stored)
        if stored.on_call:
            check_held_tasks(site, stored.on_call)
        counts += [f"{len(stored.queued)} queued tasks, {len(stored.dead_letters)} dead letters, {len(stored.countdowns)} countdowns"]
    if case.redbeat:
        check_schedule(case, site, stored)
        counts += [f"{len(stored.schedule)} beat entries"]
    print(f"Restored from the backup of {case.release}: {', '.join(counts)}")
