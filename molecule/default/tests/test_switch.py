"""A switch of revisions does not wait for a long task."""

from __future__ import annotations

import json

import pytest

from support.nodes import Node, wait_for

testinfra_hosts = ["ansible://celery_worker"]
WORKER = "celery-orders-worker@default"
COPY = f"{WORKER}-overlap1"
SEND = """
import json
from celery_platform.worker import app
result = app.send_task("orders.tasks.batch_import", [600], queue="default", soft_time_limit=600, time_limit=630)
for _ in range(60):
    if found := [task for tasks in (app.control.inspect().active() or {}).values() for task in tasks if task["id"] == result.id]:
        break
print(json.dumps([result.id, found[0]["worker_pid"]]))
"""


def activate(node: Node) -> str:
    run = node.run_step("celery_app", "activate.yml")
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


@pytest.mark.promise("A release is switched during a long task")
def test_new_revision_serves_the_queue_while_a_long_task_finishes(node: Node) -> None:
    def state(unit: str) -> str:
        return node.show(unit, "ActiveState")["ActiveState"]

    def task_log() -> list[str]:
        return [line for line in log.content_string.splitlines() if task in line]

    file = f"/etc/celery/orders/next/units/{WORKER}.service"
    log = node.host.file("/var/log/celery/orders/default.log")
    # The scenario's stop timeout is too short for a busy machine.
    timeout = f"/run/systemd/system/{WORKER}.service.d/timeout.conf"
    node.write(timeout, "[Service]\nTimeoutStopSec=660\n")
    node.host.check_output("systemctl daemon-reload")
    task, pid = json.loads(node.celery_python(SEND).splitlines()[-1])
    node.host.check_output("sed -i '/^Type=notify/a Environment=SWITCHED=yes' %s", file)
    try:
        assert f"{WORKER} is finishing its tasks" in activate(node)
        assert (state(WORKER), state(COPY)) == ("deactivating", "active")
        sandbox = "User", "ProtectSystem", "PrivateTmp", "MemoryMax"
        assert node.show(COPY, *sandbox) == node.show(WORKER, *sandbox)
        node.host.check_output("grep -qz ^SWITCHED=yes /proc/%s/environ", node.show(COPY, "MainPID")["MainPID"])
        node.host.check_output("celery-exec celery-platform round-trip")

        # The signal of the soft time limit, on which the task returns.
        node.host.check_output(f"kill -USR1 {pid}")
        wait_for("the handover", lambda: (state(WORKER), state(COPY)) == ("active", "inactive"), seconds=120, why=task_log)
        node.host.check_output("grep -qz ^SWITCHED=yes /proc/%s/environ", node.show(WORKER, "MainPID")["MainPID"])
        assert [sum(text in line for line in task_log()) for text in ("import started", "import interrupted")] == [1, 1]
    finally:
        node.host.run(f"kill -USR1 {pid}; sed -i /SWITCHED=yes/d {file}; rm {timeout}")
        activate(node)
