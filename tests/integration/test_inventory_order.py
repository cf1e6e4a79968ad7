"""A cloud inventory lists its hosts in any order. The roles derive the same files from it."""

import json
import shutil
import subprocess
import sys

import pytest
import yaml

from support import REPOSITORY


def reversed_hosts(group):
    if not group:
        return group
    children = {name: reversed_hosts(child) for name, child in group.get("children", {}).items()}
    return group | {"hosts": dict(reversed(group.get("hosts", {}).items())), "children": children}


@pytest.mark.parametrize("broker", ["rabbitmq", pytest.param("redis", marks=pytest.mark.slow)])
def test_reordered_inventory_renders_the_same_files(tmp_path, broker):
    groups = yaml.safe_load((REPOSITORY / "inventories/lab/hosts.yml").read_text())["all"]
    groups["children"]["celery_worker"]["hosts"]["ops1"] = None
    for variables in groups["children"]["lab"]["hosts"].values():
        variables |= {"ansible_host": f"192.0.2.{variables['lab_host_number']}", "celery_broker": broker}
    folders = [tmp_path / name / "inventory" for name in ("listed", "reversed")]
    for folder, hosts in zip(folders, (groups, reversed_hosts(groups)), strict=True):
        shutil.copytree(REPOSITORY / "inventories/lab/group_vars", folder / "group_vars", ignore=shutil.ignore_patterns("vault.yml"))
        (folder / "hosts.yml").write_text(yaml.safe_dump({"all": hosts}, sort_keys=False))

    command = [sys.executable, REPOSITORY / "tests/render/snapshot.py", REPOSITORY, *folders]
    output = subprocess.check_output(command, cwd=REPOSITORY, stdin=subprocess.DEVNULL, text=True)

    listed, reordered = (
        {key: text for key, text in json.loads(line.replace(str(folder), "")).items() if key.split()[1] == "file"}
        for folder, line in zip(folders, output.splitlines(), strict=True)
    )
    assert any(key.endswith("/prometheus/celery-platform.yml") for key in listed)
    assert any("host/redis_client.py " in text for text in listed.values())
    assert listed == reordered
