"""A worker that is killed while it waits for its last task."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest
import redis

from support.limited_site import LimitedSite
from support.sites import wait_for


def assert_finished_tasks_are_acknowledged(limited: LimitedSite, pool: str, request: pytest.FixtureRequest) -> None:
    """Assert that the tasks that succeed or fail during a graceful stop do not run again after the kill."""
    site = limited.site
    site.set(lease="5")

    def unacknowledged() -> int:
        if limited.app.conf.broker_url.startswith("redis"):
            return redis.Redis.from_url(request.getfixturevalue("redis_url")).hlen("shop:unacked")
        control = request.getfixturevalue("rabbitmq")[1]
        return sum(map(int, control("list_queues", "--silent", "messages_unacknowledged").split()))

    ids = long, *short = limited.send(2, "free") + limited.send(1)
    for name in ("down", *(f"block-{id}" for id in ids)):
        limited.file(name).touch()
    with limited.worker(pool, 3) as worker:
        try:
            limited.wait_for(ids, "start")
            wait_for("the broker's count", lambda: unacknowledged() == 3)
            worker.terminate()
            wait_for("the stop", lambda: "Warm shutdown" in site.log())
            wait_for("the event loop to end", lambda: not limited.app.control.ping(timeout=0.5, limit=1))
            for id in short:
                limited.file(f"block-{id}").unlink()
            wait_for("the acknowledgements", lambda: unacknowledged() == 1, seconds=30, why=site.log)
        finally:
            for pid in (worker.pid, *Path(f"/proc/{worker.pid}/task/{worker.pid}/children").read_text().split()):
                with suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
    limited.file(f"block-{long}").unlink()
    with limited.worker():
        limited.wait_for([long])
    assert sorted(limited.started()) == sorted([*ids, long])
