"""A site changes its broker while tasks flow: none is lost."""

from __future__ import annotations

import pytest

from support.cluster import Cluster
from support.drills import Stream
from support.nodes import wait_for
from support.targets import only_in_test_all

testinfra_hosts = ["ansible://app1"]
pytestmark = pytest.mark.broker("rabbitmq", leaves="redis")


@only_in_test_all
@pytest.mark.promise("The deployment switches brokers")
def test_a_site_moves_to_redis_while_tasks_flow(cluster: Cluster) -> None:
    send = "print(app.send_task('orders.tasks.send_email', (4711,), countdown=100, ignore_result=True).id)"
    later = cluster.application.celery_python(send)
    with Stream(cluster.application, cluster.workers, rate=10) as stream:
        cluster.move_to("redis")
        # The producer, as one that is not deployed from here, still sends to the other broker.
        stream.stop()
        cluster.move_to("redis", "--limit=celery_worker")
        report = stream.report()
        wait_for("the task that waited for its time", lambda: later in stream.ended(), seconds=180, every=2)
    assert (report.refused, report.lost) == ([], [])
    assert report.acknowledged > 300

    assert cluster.restarted_in_turn()
    assert cluster.broker() == "redis"
