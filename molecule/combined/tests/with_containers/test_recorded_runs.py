"""Workers in containers record their runs on the host."""

import json

from support.nodes import wait_for

testinfra_hosts = ["ansible://celery_worker"]


def test_runs_are_recorded_with_the_release_of_the_container(node, orders):
    def report():
        return json.loads(node.celery_stack("tasks", "--json", "--task", "orders.tasks.send_email").stdout)["orders"]

    def successes():
        return sum(task["succeeded"] for task in report()["tasks"])

    before = successes()
    orders.send_task("orders.tasks.send_email", (1,)).get(timeout=20)

    wait_for("the recorded run", lambda: successes() > before, seconds=90, every=2)
    # Records have whole minutes, so the return from an earlier test's image can appear a minute later.
    current = node.host.check_output("basename $(readlink -f /etc/celery/orders/current/release)")
    wait_for("the switch to the current release", lambda: report()["releases"][-1]["release"] == current, seconds=150, every=5)
