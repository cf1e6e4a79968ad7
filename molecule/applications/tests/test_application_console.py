"""`celery-stack console` in Chromium, with one application on Redis and another on RabbitMQ.

This file's name sorts before test_applications.py, whose last test removes an application.
"""

import uuid

import pytest

from support.console import open_console, press, see

pytestmark = pytest.mark.needs("chromium-driver")
testinfra_hosts = ["ansible://app1"]

APPLICATIONS = ("orders", "library")
SEND = "from celery_platform.worker import app; app.send_task('later.{}', queue='default', countdown=86_400, task_id='{}')"


def test_each_application_shows_and_cancels_only_its_own_tasks(node, tmp_path):
    tasks = {name: str(uuid.uuid4()) for name in APPLICATIONS}
    for name, task in tasks.items():
        node.host.check_output("celery-exec --application %s python -c %s", name, SEND.format(name, task))

    with open_console(node.inventory, tmp_path) as browser:
        for name, other in (APPLICATIONS, APPLICATIONS[::-1]):
            browser.open(f"/queue?name=default&application={name}")
            assert f"later.{other}" not in see(browser, "#names", f"later.{name}").text
            press(browser, f"button[aria-label='Cancel: {tasks[name]}']")
            press(browser, "#confirm")
            see(browser, ".outcome.good")
            browser.open(f"/task?id={tasks[name]}&application={other}")
            see(browser, "#state", "Unknown")
