"""`celery-stack console` in Chromium, while the RabbitMQ node that it asks first is down."""

import uuid

import pytest

from support.console import open_console, press, see
from support.drills import killed
from support.nodes import wait_for
from support.rabbit import SERVICE, RabbitCluster

pytestmark = pytest.mark.needs("chromium-driver")
testinfra_hosts = ["ansible://data1"]


@pytest.mark.slow
def test_scheduled_task_is_listed_and_cancelled_without_a_node(node, tmp_path):
    task = str(uuid.uuid4())
    node.celery_python(f"app.send_task('orders.tasks.batch_import', [0], countdown=86_400, task_id={task!r})")

    with open_console(node.inventory, tmp_path) as browser, killed(node, SERVICE):
        wait_for("a leader", lambda: task in node.celery_stack("backlog", "waits").stdout, seconds=90)
        browser.open("/queue?name=batch")
        press(browser, f"button[aria-label='Cancel: {task}']")
        press(browser, "#confirm")
        see(browser, ".outcome.good")
        assert "revoked" in see(browser, "#scheduled .row:has(.badge)", task).text
        browser.open("/")
        see(browser, "#status", "RabbitMQ")
        assert not browser.find("#status .verdict.good")

    RabbitCluster(node.inventory, tmp_path, data=("data1", "data2", "ops1"), workers=("data1",)).whole()
