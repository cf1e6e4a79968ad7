"""A revision is switched as a whole. A run that fails or is killed leaves the running services unchanged."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator

import pytest
from celery import Celery

from support.nodes import Node, wait_for
from support.targets import only_in_test_all

testinfra_hosts = ["ansible://celery_worker"]
UNITS = ["celery-orders-beat", "celery-orders-worker@batch", "celery-orders-worker@critical", "celery-orders-worker@default"]


def activate(node: Node) -> subprocess.CompletedProcess[str]:
    """Run only the role's step that switches to the next revision."""
    return node.run_step("celery_app", "activate.yml")


def state(node: Node) -> dict[str, str]:
    """Return the current revision and the main process of each service."""
    pids = {unit: node.show(unit, "MainPID", "ActiveState") for unit in UNITS}
    return {"revision": node.host.check_output("readlink /etc/celery/orders/current"), **{unit: str(shown) for unit, shown in pids.items()}}


@pytest.fixture
def kept(node: Node) -> Iterator[None]:
    """Restore the next revision after a test has changed it."""
    node.host.check_output("rm -rf /root/next && cp -a /etc/celery/orders/next /root/next")
    yield
    node.host.check_output("rm -rf /etc/celery/orders/next && mv /root/next /etc/celery/orders/next")
    assert activate(node).returncode == 0


@only_in_test_all
@pytest.mark.usefixtures("kept")
def test_a_run_that_fails_leaves_settings_and_services_as_they_were(node: Node) -> None:
    before = state(node)
    run = node.run_playbook("-e", json.dumps({"celery_app_application": "orders.app:nothing"}))
    assert run.returncode != 0
    assert "The application failed to start with the new settings. The running services were not changed." in run.stdout
    assert "nothing" in run.stdout.split("failed to start with the new settings", 1)[1]
    assert state(node) == before
    assert 'CELERY_PLATFORM_APPLICATION="orders.app:app"' in node.host.file("/etc/celery/orders/celery.env").content_string
    node.host.run_expect([0], "celery-exec true")


@only_in_test_all
def test_history_records_the_running_release(node: Node) -> None:
    release = node.host.check_output("basename $(readlink -f /etc/celery/orders/current/release)")
    shown, code = node.type_make("releases")
    assert code == 0, shown
    assert re.search(rf"^{re.escape(release)} [0-9: -]+ current .* started [0-9: -]+", shown, re.MULTILINE), shown


@only_in_test_all
@pytest.mark.usefixtures("kept")
def test_revision_whose_workers_run_no_task_is_rolled_back(node: Node) -> None:
    """The worker starts, but under a node name that the deploy's check does not address."""
    before = node.host.check_output("readlink /etc/celery/orders/current")
    node.host.check_output("sed -i s/celery@default/celery@other/ /etc/celery/orders/next/units/celery-orders-worker@default.service")
    run = activate(node)
    assert run.returncode != 0
    assert "The new revision failed to start. Rolled back to the previous revision." in run.stdout + run.stderr
    assert "celery@default.quickstart: no reply within 30 s" in run.stdout + run.stderr
    assert node.host.check_output("readlink /etc/celery/orders/current") == before


@pytest.mark.usefixtures("kept")
def test_revision_that_fails_to_start_is_rolled_back(node: Node, orders: Celery) -> None:
    before = state(node)
    broken = '[Service]\\nExecStartPre=/bin/sh -c "echo out of order; exit 1"\\n'
    unit = "/etc/systemd/system/celery-orders-worker@default.service"
    worker = "units/celery-orders-worker@default.service"
    node.host.check_output(f"cd /etc/celery/orders/next && printf '{broken}' >> {worker} && echo X=1 >> celery.env")
    run = activate(node)
    assert run.returncode != 0
    assert "The new revision failed to start. Rolled back to the previous revision." in run.stdout + run.stderr
    assert "out of order" in run.stdout + run.stderr
    after = state(node)
    assert after["revision"] == before["revision"]
    assert "out of order" not in node.host.file(unit).content_string
    assert all(node.host.service(name).is_running for name in UNITS)
    assert orders.send_task("orders.tasks.update_stock", ("tea", 1)).get(timeout=20) is not None


@only_in_test_all
@pytest.mark.usefixtures("kept")
def test_deploy_restarts_services_that_a_killed_deploy_left_outdated(node: Node) -> None:
    before = state(node)
    # Simulate a run that was killed after the switch and before any restart.
    node.host.check_output("echo X=2 >> /etc/celery/orders/next/celery.env")
    revision = "/etc/celery/orders/revisions/half-done"
    node.host.check_output(
        f"cp -a /etc/celery/orders/next {revision} && ln -sfn revisions/half-done /etc/celery/orders/current && systemctl daemon-reload"
    )
    run = activate(node)
    assert run.returncode == 0, run.stdout + run.stderr
    after = state(node)
    assert not {name for name in UNITS if before[name] == after[name]}
    assert "CHANGED" not in activate(node).stdout


def test_only_changed_services_are_restarted(node: Node) -> None:
    before = state(node)
    node.host.check_output("systemctl kill --signal=KILL celery-orders-worker@batch")
    wait_for(
        "systemd to restart it",
        lambda: (
            state(node)["celery-orders-worker@batch"] not in (before["celery-orders-worker@batch"], "")
            and node.host.service("celery-orders-worker@batch").is_running
        ),
        seconds=30,
    )
    restarted = state(node)
    assert "CHANGED" not in activate(node).stdout
    assert state(node) == restarted
