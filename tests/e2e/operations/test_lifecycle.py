"""One host is upgraded from the last release and then goes through each routine operation.

The tests share the host and run in order. They use a clone of the checkout, so commit your changes first.
"""

import uuid

import pytest

from support.released_site import ReleasedSite
from support.waiting import wait_for

LAST_RELEASE = "4213a17"
HOST = "host1"
GROUPS = {group: [HOST] for group in ("redis", "celery_worker", "celery_beat")}
#: Two workers and one process for each, because every operation restarts them.
SETTINGS = {
    "celery_worker_list": [
        {"name": "default", "queues": ["critical", "default"], "concurrency": 1},
        {"name": "batch", "queues": ["batch"], "concurrency": 1},
    ]
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = ReleasedSite(tmp_path_factory.mktemp("lifecycle"), LAST_RELEASE, "quickstart", GROUPS, SETTINGS)
    try:
        site.set_lab("started")
        site.make("secrets")
        site.deploy()
        yield site
    finally:
        site.set_lab("absent")


def send(site, queue):
    """Send three tasks that return their own IDs, and return the IDs."""
    ids = [str(uuid.uuid4()) for _ in range(3)]
    site.client("send", dict.fromkeys(ids), queue)
    return ids


def code_that_ran(site, ids):
    """Wait until all these tasks have succeeded, and return the identifier of the code that ran them."""
    results = wait_for("the results", lambda: found if len(found := site.client("results", ids)) == len(ids) else None, every=2)
    assert {task: result["state"] for task, result in results.items()} == dict.fromkeys(ids, "SUCCESS"), results
    assert [results[task]["result"]["value"] for task in ids] == ids
    (code,) = {result["result"]["runtime"] for result in results.values()}
    return code


def test_upgrade_keeps_results_and_queued_tasks(site):
    finished = send(site, "default")
    released = code_that_ran(site, finished)
    site.ssh("systemctl stop celery-orders-worker@batch")
    queued = send(site, "batch")

    site.check_out(site.head)
    site.make("secrets")
    site.deploy()

    assert code_that_ran(site, finished) == released
    assert code_that_ran(site, queued) == site.client("runtime")


def test_pause_outlasts_a_deploy_and_a_rollback(site):
    first = site.client("runtime")
    site.make("pause", "QUEUE=batch")
    paused = send(site, "batch")
    with (site.clone.parent / "application/orders/upgrade.py").open("a") as source:
        source.write('RUNTIME = "second"\n')

    site.deploy()
    assert code_that_ran(site, send(site, "default")) == "second"

    site.make("rollback")
    assert code_that_ran(site, send(site, "default")) == first
    assert site.client("results", paused) == {}

    site.make("resume", "QUEUE=batch")
    assert code_that_ran(site, paused) == first


def test_tasks_of_a_drained_host_survive_backup_and_restore(site):
    finished = send(site, "default")
    code = code_that_ran(site, finished)
    site.make("drain", f"HOST={HOST}")
    queued = send(site, "default")
    site.make("backup")
    assert site.client("results", queued) == {}
    site.erase_redis()
    assert site.client("results", finished) == {}

    site.make("restore")
    site.make("undrain", f"HOST={HOST}")

    assert code_that_ran(site, finished + queued) == code


def test_rotation_replaces_the_passwords_and_keeps_the_release(site):
    def accepted():
        return [site.ssh("redis-cli", stdin=f"AUTH {user} {password}\n") == "OK" for user, password in logins]

    secrets = {"default": "redis_requirepass", "orders": "celery_app_redis_password"}
    logins = [(user, site.secret(name)) for user, name in secrets.items()]
    code = site.client("runtime")

    site.make("rotate")

    logins += [(user, site.secret(name)) for user, name in secrets.items()]
    assert accepted() == [False, False, True, True]
    assert code_that_ran(site, send(site, "default")) == code
    site.make("status")
