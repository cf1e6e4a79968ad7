"""The status, a deploy and a rollback work while Redis is above its memory limit."""

from __future__ import annotations

import json
import re

import pytest
import redis

from helpers.nodes import Node
from helpers.targets import only_in_test_all

testinfra_hosts = ["ansible://celery_worker"]
UNITS = ["celery-orders-beat", "celery-orders-worker@batch", "celery-orders-worker@critical", "celery-orders-worker@default"]
RELEASES = "/opt/celery/orders/releases"


@only_in_test_all
def test_status_rollback_and_deploy_work_while_redis_is_full(node: Node) -> None:
    def release() -> str:
        return str(node.host.check_output("basename $(readlink -f /etc/celery/orders/current/release)"))

    def running_processes() -> set[str]:
        with pytest.raises(redis.OutOfMemoryError):
            server.set("ballast", "")
        assert all(node.host.service(unit).is_running for unit in UNITS)
        return {str(node.show(unit, "MainPID")) for unit in UNITS}

    server, first = node.redis_admin(), release()
    node.host.check_output(f"cp -a {RELEASES}/{first} {RELEASES}/earlier")
    try:
        server.setrange("ballast", 64 * 2**20, "x")
        server.config_set("maxmemory", "64mb")
        before = running_processes()

        shown, code = node.type_make("status")
        assert code == 0, shown
        assert re.search(r"\bcritical +\d", shown), shown

        shown, code = node.type_make("rollback TO=earlier")
        assert (code, release()) == (0, "earlier"), shown
        rolled_back = running_processes()
        assert rolled_back.isdisjoint(before)

        run = node.run_playbook("-e", json.dumps({"redis_maxmemory": "64mb"}))
        assert (run.returncode, release()) == (0, first), run.stdout + run.stderr
        assert running_processes().isdisjoint(rolled_back)
    finally:
        server.delete("ballast")
        restored = node.run_playbook()
        assert restored.returncode == 0, restored.stdout + restored.stderr
        node.host.check_output(f"rm -rf {RELEASES}/earlier")
