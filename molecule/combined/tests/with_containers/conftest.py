"""Moves the workers and beat into containers."""

import os
from pathlib import Path

import pytest
import yaml

from support.cluster import Cluster


def pytest_collection_modifyitems(items):
    # Debian 12's Podman has no Quadlet.
    if os.environ.get("LAB_RELEASE") == "bookworm":
        items[:] = [item for item in items if item.path.parent != Path(__file__).parent]


@pytest.fixture(scope="session", autouse=True)
def _containers(request):
    node = Cluster.host(Path(request.config.getoption("ansible_inventory")).resolve(), "quickstart")
    # The host is a container itself, and cannot create cgroups.
    settings = {"celery_app_runtime": "container", "celery_app_podman_options": ["--cgroups=disabled"]}
    (node.inventory / "group_vars/all/test_containers.yml").write_text(yaml.safe_dump(settings))
    node.converge()
    assert node.converge()["changed"] == []
    assert len(node.host.check_output("podman ps --quiet").split()) == 4
    # Earlier tests provoke denials.
    node.redis_admin().acl_log_reset()
