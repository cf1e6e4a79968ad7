"""Limited tasks survive an upgrade from 0.3.0 and 0.4.0, a rolling deploy and a rollback."""

import json
import time

import pytest

from support import REPOSITORY
from support.released_runtime import released_runtime
from support.targets import only_in_test_all

pytestmark = only_in_test_all
PROBE = (REPOSITORY / "plugins/module_utils/upgrades/release_probe.py").read_text()


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    return released_runtime(tmp_path_factory.mktemp("released"), "601b4d3")


@pytest.fixture(scope="module")
def with_lanes(tmp_path_factory):
    return released_runtime(tmp_path_factory.mktemp("released"), "0952e461")


@pytest.mark.parametrize("step", [1, -1], ids=["upgrade", "rollback"])
def test_tasks_that_one_version_held_run_in_the_other(limited, with_lanes, step):
    before, after = (with_lanes, None)[::step]
    limited.limit(rate="1/h")
    with limited.worker(runtime=before):
        limited.wait_for(limited.send(1))
        ids = limited.send(3, countdown=2) + limited.send(3, "api.other", priority=9, queue="urgent")
        time.sleep(3)
        ids += (ordered := limited.hold(5))
    assert limited.counts() == (len(ids), 0, 0)
    limited.limit(slots=1)
    with limited.worker(runtime=after):
        limited.wait_for(ids)
    assert (sorted(limited.started(ids)), limited.started(ordered), limited.most_at_once(ids)) == (sorted(ids), ordered, 1)


def test_both_versions_with_lanes_share_the_limits(limited, with_lanes):
    limited.limit(rate="10/s", slots=1)
    with limited.worker(runtime=with_lanes), limited.worker():
        sent = time.monotonic()
        limited.wait_for(ids := limited.send(20) + limited.send(10, queue="urgent") + limited.send(10, countdown=2))
    assert (sorted(limited.started()), limited.most_at_once(ids)) == (sorted(ids), 1)
    assert all(earlier <= 1 + 10 * (start - sent) for earlier, start in enumerate(limited.start_times()))


def test_tasks_that_the_released_worker_deferred_run_once(limited, released):
    limited.limit(rate="2/s", slots=1)
    with limited.worker(runtime=released):
        ids = limited.hold(30)
    assert "Deferred" in limited.site.log()
    assert len(limited.started(ids)) < len(ids)
    with limited.worker():
        limited.wait_for(ids)
    assert sorted(limited.started(ids)) == sorted(ids)


@pytest.mark.parametrize("limit", [{"rate": "5/s"}, {"slots": 1}], ids=["rate", "slots"])
def test_mixed_workers_share_a_limit(limited, released, limit):
    limited.limit(**limit)
    with limited.worker(runtime=released), limited.worker():
        sent = time.monotonic()
        ids = limited.send(50, kwargs={"seconds": 0.1})
        limited.wait_for(ids)
    assert sorted(limited.started()) == sorted(ids)
    if "slots" in limit:
        assert limited.most_at_once(ids) == 1
    else:
        # 0.3.0 allows a burst of one second's tasks.
        assert all(earlier <= 5 + 5 * (start - sent) for earlier, start in enumerate(limited.start_times()))


def test_rollback_after_a_crash_strands_no_task(limited, released):
    limited.limit(rate="1/h")
    with limited.worker() as worker:
        ids = limited.hold(15)
        worker.kill()
    limited.limit(slots=2)
    limited.site.environment["PYTHONPATH"] = f"{released}:{limited.site.folder}"
    with limited.worker():
        if limited.app.conf.broker_url.startswith("amqp"):
            # As roles/celery_app/tasks/requeue_held.yml does.
            limited.site.run("python", "-c", PROBE, "requeue")
        limited.wait_for(ids)
    assert sorted(limited.started(ids[1:])) == sorted(ids[1:])


@pytest.mark.parametrize("limited", ["rabbitmq"], indirect=True)
def test_deploy_guard_counts_held_tasks(limited, released):
    limited.limit(rate="1/h")
    with limited.worker():
        limited.hold(5)

    def counts():
        output = limited.site.run("python", "-c", PROBE, "counts", "absent", *limited.app.amqp.queues).stdout
        return json.loads(output.splitlines()[-1])["celery-platform"]

    found = counts()
    assert "absent" not in found
    assert sum(found.values()) == 4
    assert any(name.startswith("held:") for name in found)
    # After a rollback, the fallback gives the same answer.
    limited.site.environment["PYTHONPATH"] = f"{released}:{limited.site.folder}"
    assert counts() == found
