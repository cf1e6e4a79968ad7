"""Containers join a group of the host that their image lacks."""

import json

import pytest

testinfra_hosts = ["ansible://celery_worker"]
pytestmark = pytest.mark.slow

GROUP = "uploads"
SETTINGS = {"celery_app_shared_group": GROUP, "celery_app_sandbox_allow": ["shared_files"]}


def test_worker_and_celery_exec_join_the_shared_group(node):
    node.host.check_output(f"groupadd --force {GROUP}")
    group_id = str(node.host.group(GROUP).gid)

    try:
        node.converge("-e", json.dumps(SETTINGS))
        worker = node.process("celery-orders-worker@default")

        assert group_id in node.host.check_output(f"grep ^Groups: /proc/{worker}/status").split()
        assert group_id in node.host.check_output("celery-exec id -G").split()
    finally:
        node.converge()
