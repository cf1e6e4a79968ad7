"""The order of held and other tasks in real workers with a saturated pool."""

import json
import random
import time

import pytest
from kombu import Queue

from support.limited_site import APPLICATION
from support.sites import wait_for
from support.targets import only_in_test_all
from support.workloads import QUEUES, Job, next_job

#: The tests' own producer has kombu's transport, which does not schedule countdowns in Redis.
SEND = "import json, sys; from celery_platform.worker import app; [app.send_task(**call) for call in json.loads(sys.argv[1])]"
on_redis = pytest.mark.parametrize("limited", ["redis"], indirect=True)
on_rabbitmq = pytest.mark.parametrize("limited", ["rabbitmq"], indirect=True)


def slow(*values):
    return pytest.param(*values, marks=only_in_test_all)


def block(limited, id, task="free", **options):
    limited.file(f"block-{id}").touch()
    return limited.send(1, task, task_id=id, **options)


def unblock(limited):
    for file in limited.site.folder.glob("block-*"):
        file.unlink()


def run_workload(limited, seed, pool, countdowns):
    """Hold some random tasks, queue more, and run all in one process. Return them, and the order of their starts."""
    dice, jobs = random.Random(seed), {}

    def send(count, names):
        calls = []
        for number in range(len(jobs), len(jobs) + count):
            job = jobs[str(number)] = Job(number, number, *map(dice.choice, (QUEUES, (0, 0, 3, 9), countdowns, (0, 0.05), names)))
            options = {"queue": job.queue, "priority": job.priority, "countdown": job.countdown or None}
            calls.append({"name": job.limit, "task_id": str(number), "kwargs": {"seconds": job.duration}} | options)
        limited.site.run("python", "-c", SEND, json.dumps(calls))
        time.sleep(max(countdowns))

    limited.limit(rate="1/h")
    with limited.worker("threads", 1):
        limited.wait_for(limited.send(1))
        send(20, ["api.call", "api.other"])
        limited.wait_for([id for queue in QUEUES for id in limited.send(1, "free", queue=queue, priority=9)])
    send(30, ["api.call", "free", "free"])
    # A closed circuit admits every task.
    limited.limit(reset=60)
    with limited.worker(pool, 1, "--queues=default,urgent"):
        limited.wait_for(list(jobs))
    return list(jobs.values()), [jobs[id] for id in limited.started(jobs)]


@only_in_test_all
@on_redis
@pytest.mark.parametrize(("seed", "pool"), [(1, "prefork"), slow(2, "gevent"), slow(3, "solo"), slow(4, "threads")])
def test_limits_do_not_change_task_order_on_redis(limited, seed, pool):
    limited.site.write(APPLICATION + "app.conf.broker_transport_options = {'queue_order_strategy': 'sorted'}")
    waiting, started = run_workload(limited, seed, pool, (0, 0, 0, 2))
    for job in started:
        assert job == next_job(waiting, QUEUES)
        waiting.remove(job)


@on_rabbitmq
@pytest.mark.parametrize(("seed", "pool"), [slow(1, "prefork"), slow(2, "gevent")])
def test_rabbitmq_starts_at_most_one_task_of_each_name_early(limited, seed, pool):
    _, started = run_workload(limited, seed, pool, (0,))
    for index, job in enumerate(started):
        # The priorities are equal, because their effect depends on RabbitMQ's version.
        early = [other.limit for other in started[:index] if other[2:4] == job[2:4] and other.number > job.number]
        assert len(early) == len(set(early) - {job.limit, "free"}), (job, started)
    assert {job.queue for job in started[:6]} == set(QUEUES)


def test_limited_backlog_leaves_the_last_process_to_later_tasks(limited):
    limited.limit(rate="1/s")
    with limited.worker("prefork"):
        try:
            limited.wait_for(block(limited, "export"), "start")
            held = limited.send(40)
            limited.wait_for(held[:2])
            limited.wait_for(later := limited.send(20, "free"))
            started = len(limited.started(held))
            assert started < 20
            limited.wait_for(held[: started + 1])
        finally:
            unblock(limited)
    assert limited.started(later) == later


@only_in_test_all
@on_redis
@pytest.mark.parametrize("settings", [{}, {"prefetch_multiplier": "4"}, {"redis_transport": "kombu"}], ids=str)
def test_urgent_tasks_precede_a_held_backlog(limited, settings):
    limited.site.set(**settings)
    limited.limit(rate="2/s")
    with limited.worker("prefork", 1):
        held = limited.send(2, priority=9) + block(limited, "bulk", "api.call", priority=9) + limited.send(4, priority=9)
        limited.wait_for(["bulk"], "start")
        urgent = limited.send(20, "free")
        time.sleep(0.5)
        unblock(limited)
        limited.wait_for(held + urgent)
    assert limited.started() == held[:3] + urgent + held[3:]


@only_in_test_all
@pytest.mark.parametrize("limit", [{"rate": "2/s"}, {"slots": 2}], ids=["rate", "slots"])
def test_busy_worker_still_gets_a_share_of_the_limit_for_its_queue(limited, limit):
    limited.limit(**limit)
    with limited.worker("threads", 2, "--queues=default"), limited.worker("threads", 2, "--queues=urgent"):
        limited.wait_for(limited.send(150, kwargs={"seconds": 0.5})[:1])
        held, later = limited.send(5, queue="urgent"), limited.send(40, "free", queue="urgent", kwargs={"seconds": 2})
        limited.wait_for(held)
        assert len(limited.started(later)) <= 16


@pytest.mark.parametrize("limited", [slow("redis"), "rabbitmq"], indirect=True)
def test_no_task_waits_behind_a_released_task_while_another_worker_is_idle(limited):
    limited.limit(slots=1)
    limited.site.set(max_runs="1")
    with limited.worker("threads", 1), limited.worker("threads", 1):
        try:
            limited.wait_for(block(limited, "first", "api.call"), "start")
            limited.file("block-long").touch()
            limited.hold(1, task_id="long")
            limited.file("block-first").unlink()
            limited.wait_for(["long"], "start")
            limited.wait_for(short := limited.send(6, "free"))
            unblock(limited)
            # Both workers consume again.
            limited.wait_for(block(limited, "a") + block(limited, "b"), "start")
        finally:
            unblock(limited)
    assert sorted(limited.started(short)) == sorted(short)


@only_in_test_all
@on_rabbitmq
def test_tasks_start_while_a_backlog_is_moved(limited):
    limited.limit(rate="20/s")
    ids, last = limited.send(1000, ignore_result=True), limited.send(1, "free")
    with limited.worker("gevent", 300):
        limited.wait_for(last)
        (moved,) = limited.start_times(last)
        time.sleep(2)
    starts = limited.start_times(ids)
    third = (moved - starts[0]) / 3
    assert {(at - starts[0]) // third for at in starts} >= {0, 1, 2}
    wait_for("the counts", lambda: limited.counts() == (len(ids) - len(starts), 0, 0))


@only_in_test_all
@on_rabbitmq
def test_stop_during_a_move_causes_no_redelivery(limited):
    limited.limit(rate="1/h")
    limited.send(400, ignore_result=True)
    with limited.worker("gevent", 500):
        limited.wait_for(limited.send(1, "free"))
    with limited.app.connection() as connection:
        assert Queue("default")(connection.default_channel).get() is None
    assert limited.counts() == (399, 0, 0)
