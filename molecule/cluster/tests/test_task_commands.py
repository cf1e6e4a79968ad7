"""`celery-stack exec`, `task`, `logs` and `restart` on RabbitMQ. They leave a dead letter, so they run after the tests of the status."""

from __future__ import annotations

import json

from support.nodes import Node, wait_for

testinfra_hosts = ["ansible://celery_worker"]


def output(node: Node, *arguments: str) -> str:
    run = node.celery_stack(*arguments)
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


def test_failed_task_is_found_with_its_log(node: Node) -> None:
    # The argument, which the error repeats, would clear the terminal.
    task = output(node, "exec", "celery", "call", "orders.tasks.decline_payment", "--args", json.dumps(["\x1b[2J"])).split()[0]
    wait_for("the dead letter", lambda: task in node.host.check_output("celery-exec celery-platform dead-letters list"), seconds=90)

    found = json.loads(output(node, "task", task, "--json"))
    log = output(node, "logs", "--grep", task, "--since", "10m")

    assert found["applications"]["orders"].items() >= {"state": "dead", "task": "orders.tasks.decline_payment", "attempts": 1}.items()
    assert [(attempt["attempt"], attempt["host"]) for attempt in found["attempts"]] == [(1, "data1")]
    assert "CardDeclined" in log
    assert "\x1b" not in log


def test_restart_replaces_only_the_chosen_worker_and_is_audited(node: Node) -> None:
    def processes() -> list[str]:
        return [node.show(f"celery-orders-worker@{name}", "MainPID")["MainPID"] for name in ("batch", "critical")]

    before = processes()

    output(node, "restart", "batch")

    assert [old == new for old, new in zip(before, processes(), strict=True)] == [False, True]
    history = output(node, "history", "--count", "2")
    assert "restart" in history
    assert "orders: batch" in history
    assert "exec" in history
