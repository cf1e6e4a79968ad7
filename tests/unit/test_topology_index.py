"""After the preflight, the variables that most tasks use do not search all hosts."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
import yaml
from ansible.vars.hostvars import HostVars

from helpers import REPOSITORY
from helpers.preflight import Site

GROUPS = {"redis": ["data"], "celery_worker": ["alias", "one", "three", "two"], "celery_alias": ["alias"]}
APPLICATIONS = {"alias": "billing", "one": "orders", "three": "billing", "two": "orders"}


@pytest.fixture
def site(tmp_path: Path) -> Site:
    """Return a deployment with two applications, whose first hosts have packed them."""
    hosts: dict[str, dict[str, Any]] = {host: {"celery_app_name": name} for host, name in APPLICATIONS.items()}
    for host in ("alias", "one"):
        hosts[host] |= {"ansible_host": "10.0.0.1", "__celery_app_pack": {"id": host}}
    return Site(tmp_path, GROUPS, {f"host_vars/{host}.yml": variables for host, variables in hosts.items()})


def set_on_all_hosts(site: Site, **facts: Any) -> None:
    for host in site.inventory.hosts:
        site.manager.set_nonpersistent_facts(host, facts)


def build_index(site: Site) -> None:
    plays = yaml.safe_load((REPOSITORY / "playbooks/preflight.yml").read_text())
    facts = [task.get("ansible.builtin.set_fact", {}) for play in plays for task in play.get("tasks", [])]
    (template,) = (fact["__site_topology"] for fact in facts if "__site_topology" in fact)
    set_on_all_hosts(site, __site_topology=site.value(template.strip("{} "), "data"))


@pytest.mark.parametrize(
    ("variable", "lookups"), [("site_app_hosts", 0), ("site_machine_names", 0), ("site_machine_throttle", 0), ("site_app_packed.id", 1)]
)
def test_index_gives_the_same_value_without_searching_hosts(site: Site, variable: str, lookups: int) -> None:
    expected = {host: site.value(variable, host) for host in APPLICATIONS}
    build_index(site)
    set_on_all_hosts(site, __site_playbook=True)

    with patch.object(HostVars, "raw_get", autospec=True, side_effect=HostVars.raw_get) as raw_get:
        assert {host: site.value(variable, host) for host in APPLICATIONS} == expected
    assert raw_get.call_count == lookups * len(APPLICATIONS)


def test_users_own_play_ignores_the_index(site: Site) -> None:
    build_index(site)
    site.manager.set_nonpersistent_facts("three", {"celery_app_name": "orders"})

    assert site.value("site_app_hosts", "one") == ["one", "three", "two"]


def test_archive_of_a_later_host_is_used_if_the_first_was_not_reached(site: Site) -> None:
    site.manager.set_nonpersistent_facts("one", {"__celery_app_pack": {}})
    assert site.value("site_app_packed is not defined", "two")

    site.manager.set_nonpersistent_facts("two", {"__celery_app_pack": {"id": "two"}})
    assert site.value("site_app_packed.id", "two") == "two"
