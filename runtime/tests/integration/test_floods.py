"""Redundant runs are skipped, and a tenant is confined, with real workers on both brokers."""

import json
import os
import signal
import time

import pytest
from celery.exceptions import TaskRevokedError

from support.released_runtime import released_runtime
from support.sites import cli, wait_for
from support.targets import on_redis_first

PER_TENANT = json.dumps({"api.*": {"slots": 1, "per": "tenant"}})


def send(limited, code):
    """Send from a process of the application, which stamps and encrypts its tasks."""
    limited.site.run("python", "-c", f"from celery_platform.worker import app\nfrom shop import *\n{code}")


def flood(limited, count, tenant=7):
    send(limited, f"for number in range({count}): call.apply_async([{tenant}], task_id=f'same-{{number}}')")
    return [f"same-{number}" for number in range(count)]


def wait_until_ready(limited, ids):
    for id in ids:
        wait_for(id, limited.app.AsyncResult(id).ready, seconds=120, why=lambda: limited.site.log()[-3000:])


@on_redis_first("limited")
def test_identical_requests_are_coalesced_into_two_runs(limited):
    limited.limit(slots=1, rate="2/s")
    limited.site.set(coalesce='["api.*"]')
    limited.file("block-same-0").touch()
    with limited.worker("prefork"):
        limited.wait_for(flood(limited, 1), "start")
        send(
            limited,
            """
for number in range(1, 100): call.apply_async([7], task_id=f'same-{number}')
call.apply_async([8], task_id='argument')
call.apply_async([7], task_id='header', headers={'schema': 'other'})
call.apply_async([7], task_id='callback', link=free.s())
""",
        )
        distinct = ["argument", "header", "callback", *limited.send(1, args=[7])]
        limited.file("block-same-0").unlink()
        # If the skipped tasks used up the rate limit, they would take 49 seconds.
        wait_for("the distinct tasks", lambda: len(limited.started(distinct)) == len(distinct), seconds=45, patience=1)
        limited.wait_for(distinct)
        report = json.loads(limited.command("task same-99 --json"))

    assert [id for id in limited.started() if id.startswith("same")] == ["same-0", "same-1"]
    assert report["meaning"] == "The task was skipped, because the identical task 'same-1' started after it was sent, and succeeded."
    assert limited.site.log().count("was skipped") == 98
    with pytest.raises(TaskRevokedError):
        limited.app.AsyncResult("same-2").get(10)


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent", "solo"])
def test_failure_causes_no_skip_and_a_replay_runs(limited, pool):
    limited.site.set(coalesce='["api.*"]')
    limited.file("down").touch()
    failed = flood(limited, 3)
    with limited.worker(pool, 1):
        wait_until_ready(limited, failed)
    limited.file("down").unlink()
    send(limited, "for id in 'abcd': call.apply_async([7], task_id=id)")
    limited.command("dead-letters replay --all --yes")
    with limited.worker(pool, 1):
        limited.wait_for(failed * 2)

    assert limited.started("abcd") == ["a"]


@pytest.mark.slow
def test_last_request_is_served_after_a_worker_is_killed(limited):
    limited.limit(slots=1)
    limited.site.set(coalesce='["api.*"]', lease="5")
    limited.file("block-same-0").touch()
    with limited.worker() as victim:
        ids, sent = flood(limited, 1000), time.monotonic()
        with limited.worker("prefork"):
            os.kill(victim.pid, signal.SIGKILL)
            limited.file("block-same-0").unlink()
            wait_until_ready(limited, ids)

    assert 2 <= len(limited.started()) <= 5
    assert limited.start_times()[-1] > sent


@on_redis_first("limited")
def test_tenant_keeps_its_limit_in_any_spelling_and_blocks_no_other(limited):
    limited.site.set(concurrency_limits=PER_TENANT, encryption="on")
    limited.site.secret(encryption_keys="A" * 43)
    limited.file("block-a").touch()
    calls = {"a": "[7]", "b": "[], {'tenant': 7}", "c": "['7']", "d": "[7.0]", "other": "[8]"}
    send(limited, "\n".join(f"call.apply_async({call}, task_id={id!r})" for id, call in calls.items()))
    with limited.worker("prefork", 3):
        limited.wait_for(["other"])
        waits = json.loads(limited.command("backlog waits --json"))
        limited.file("block-a").unlink()
        limited.wait_for([*"abcd"])

    assert (limited.started("abcd"), limited.most_at_once("abcd")) == ([*"abcd"], 1)
    assert waits["held"] == [{"queue": "default", "task": "api.call", "count": 3, "limits": ["concurrency limit of 1 per tenant"]}]


@pytest.mark.parametrize("limited", ["redis"], indirect=True)
def test_check_refuses_an_argument_that_the_task_lacks(limited):
    limited.site.set(concurrency_limits=PER_TENANT.replace("tenant", "account"))

    done = cli(limited.site, "check", status=1)

    assert "api.call has no argument 'account'" in done.stderr


@pytest.mark.slow
@pytest.mark.needs("history")
def test_held_tasks_survive_a_kill_and_a_rollback_to_0_5_0(limited, tmp_path_factory):
    limited.limit(slots=1)
    limited.site.set(lease="5")
    limited.site.environment |= {"_CELERY_PLATFORM_CONCURRENCY_LIMITS": PER_TENANT, "_CELERY_PLATFORM_COALESCE": '["api.*"]'}
    limited.file("block-same-0").touch()
    with limited.worker() as victim:
        ids = flood(limited, 20)
        limited.wait_for(limited.send(1, args=[8]))
        os.kill(victim.pid, signal.SIGKILL)
    limited.file("block-same-0").unlink()
    with limited.worker(runtime=released_runtime(tmp_path_factory.mktemp("released"), "4213a177")):
        limited.wait_for(ids)

    assert limited.most_at_once(ids[1:]) == 1
