"""The README's commands `make ssh` and `make status`, typed in a terminal."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest
from celery import Celery

from support.nodes import Node, wait_for

testinfra_hosts = ["ansible://celery_worker"]


def test_a_shell_on_a_host_has_a_terminal(node: Node) -> None:
    shown, code = node.type_make("ssh", "tty; exit 7\n")
    assert re.search(r"^/dev/pts/\d+$", shown, re.MULTILINE), shown
    assert code == 2
    assert "Error 7" in shown


def test_status_of_a_healthy_deployment(node: Node) -> None:
    shown, code = node.type_make("status ARGS=--extra-vars=status_all=true")
    assert code == 0, shown
    for name in (
        "celery-orders-beat",
        "celery-orders-worker@batch",
        "celery-orders-worker@critical",
        "celery-orders-worker@default",
        "redis-server",
    ):
        assert re.search(rf"^\S+ +{name} +running +\S", shown, re.MULTILINE), shown
    assert re.findall(r"^(\w+) +\d+ +\d+ +1$", shown, re.MULTILINE) == ["critical", "default", "batch"]
    assert re.search(r"^dead letters +\d+", shown, re.MULTILINE)


@pytest.mark.slow
def test_tasks_that_failed_are_listed_and_replayed(node: Node, orders: Celery) -> None:
    failed = orders.send_task("orders.tasks.decline_payment", (7,)).id
    node.host.run_expect([0], f"timeout 60 sh -c 'until celery-exec celery-platform dead-letters show {failed}; do sleep 1; done'")

    shown, code = node.type_make("dead-letters")
    assert code == 0, shown
    assert re.search(rf"^{failed} +orders\.tasks\.decline_payment +\S", shown, re.MULTILINE), shown
    shown, code = node.type_make(f"dead-letters DO='replay {failed}'")
    assert code == 0, shown
    assert "1 replayed" in shown
    shown, code = node.type_make("dead-letters DO='show nothing'")
    assert code == 2, shown
    assert "There is no dead letter nothing." in shown


@pytest.fixture
def broken_worker(node: Node) -> Iterator[None]:
    """Make the worker of the queue `batch` exit at each start."""
    broken = "[Service]\nExecStart=\nExecStart=/bin/sh -c 'echo the disk is on fire; exit 1'\n"
    node.write("/run/systemd/system/celery-orders-worker@batch.service.d/broken.conf", broken)
    node.host.check_output("systemctl daemon-reload && systemctl restart --no-block celery-orders-worker@batch")
    try:
        wait_for("the second start", lambda: int(node.show("celery-orders-worker@batch", "NRestarts")["NRestarts"]) >= 2, seconds=30)
        yield
    finally:
        node.host.check_output("rm -r /run/systemd/system/celery-orders-worker@batch.service.d && systemctl daemon-reload")
        # Without the reset, the status would report a crash loop to the next test.
        node.host.check_output("systemctl reset-failed celery-orders-worker@batch && systemctl restart celery-orders-worker@batch")


@pytest.mark.slow
@pytest.mark.usefixtures("broken_worker")
def test_status_reports_a_failing_worker_and_the_cause(node: Node, orders: Celery) -> None:
    sent = [orders.send_task("orders.tasks.batch_report", ("2026-11-20", 3)) for _ in range(2)]
    shown, code = node.type_make("status ARGS=--extra-vars=status_all=true")
    assert code == 2, shown
    assert re.search(r"celery-orders-worker@batch +FAILED +restarted \d+ times; the disk is on fire", shown), shown
    assert re.search(r"^batch +2 +0 +0 +NO CONSUMER$", shown, re.MULTILINE), shown
    assert "NOT HEALTHY: 1 problem" in shown
    assert re.search(r"- celery-orders-worker@batch on \S+ is failed", shown)
    assert "Probable consequences:\n      queue batch has 2 tasks and no consumer" in shown
    for result in sent:
        result.forget()
