"""A machine that boots from another machine's disk runs no task and no schedule until it is undrained."""

from __future__ import annotations

import pytest

from support.nodes import Node

pytestmark = pytest.mark.slow
testinfra_hosts = ["ansible://celery_worker"]

SERVICES = ["celery-orders-worker@default", "celery-orders-beat"]
INSTANCE_ID = "/var/lib/cloud/data/instance-id"


def states(node: Node) -> set[str]:
    return {node.show(unit, "ActiveState")["ActiveState"] for unit in SERVICES}


def test_copy_is_drained_at_its_first_boot_only(node: Node) -> None:
    node.write(INSTANCE_ID, "another-machine")

    node.reboot()

    assert states(node) == {"inactive"}
    assert "its disk was copied" in " ".join(node.celery_stack("status").stdout.split())
    undrain = node.celery_stack("undrain", "quickstart")
    assert undrain.returncode == 0, undrain.stdout + undrain.stderr
    node.reboot()
    assert states(node) == {"active"}
