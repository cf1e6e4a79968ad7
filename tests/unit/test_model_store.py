"""Later tasks reuse the model's values, unless the variables behind them have changed."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import patch

import pytest
from ansible import constants
from ansible.errors import AnsibleUndefinedVariable
from ansible.template import Templar, trust_as_template
from ansible.vars.hostvars import HostVars
from ansible_collections.celery_platform.stack.plugins.plugin_utils import model_inputs, model_store

from support.preflight import MAIN, SECRET, VAULT, Site

GROUPS = {"redis": ["data"], "celery_worker": ["alias", "one", "three", "two"], "celery_alias": ["alias"]}
APPLICATIONS = {"alias": "billing", "one": "orders", "three": "billing", "two": "orders"}


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    """Return a deployment with two applications, in a process that stands in for the workers of one run."""
    monkeypatch.setattr(model_store, "is_active", lambda: True)
    monkeypatch.setattr(model_inputs, "_of_hosts", {})
    monkeypatch.setattr(constants, "DEFAULT_LOCAL_TMP", str(tmp_path))
    hosts = {host: {"celery_app_name": name} for host, name in APPLICATIONS.items()}
    for host in ("alias", "one"):
        hosts[host] |= {"ansible_host": "10.0.0.1", "__celery_app_pack": {"id": host}}
    files = {f"host_vars/{host}.yml": variables for host, variables in hosts.items()}
    return Site(tmp_path / "inventory", GROUPS, files | {"group_vars/all.yml": MAIN | VAULT})


def task(site: Site, expression: str, host: str = "one", **variables):
    """Evaluate an expression as a new worker does, and return its value and the number of hosts whose variables it collected."""
    model_inputs._of_hosts.clear()
    templar = Templar(site.loader, variables=site.variables(host) | variables)
    with patch.object(HostVars, "raw_get", autospec=True, side_effect=HostVars.raw_get) as raw_get:
        return templar.evaluate_expression(trust_as_template(expression)), raw_get.call_count


@pytest.mark.parametrize("expression", ["__celery_app.hosts", "__site.machine_names", "celery_app_broker_url"])
def test_only_the_first_task_on_any_host_searches_the_hosts(site: Site, expression: str) -> None:
    expected, searched = task(site, expression)

    assert searched > 0
    assert task(site, expression) == (expected, 0)
    assert task(site, expression, "three")[1] == 0


def test_role_parameter_applies_after_a_value_was_stored(site: Site) -> None:
    default = "rediss://orders@127.0.0.1:6379/0"
    assert task(site, "__celery_producer.broker_url")[0] == default.replace("orders", "orders-producer")

    # It reaches the URL through two public variables and two attributes.
    assert task(site, "__celery_producer.broker_url", redis_client_groups=[])[0] == "redis://orders-producer@127.0.0.1:6379/0"
    assert task(site, "__celery_producer.broker_url", celery_app_broker_url="amqp://shop@example")[0] == "amqp://shop@example"
    assert task(site, "celery_app_broker_url") == (default, 0)


def test_variable_behind_a_template_applies(site: Site) -> None:
    setting = {"redis_implementation": trust_as_template("{{ team_server | default('redis') }}")}

    assert task(site, "__redis.service", **setting)[0] == "redis-server.service"
    assert task(site, "__redis.service", **setting, team_server="valkey")[0] == "valkey-server.service"


def test_next_play_of_a_user_sees_changed_settings_of_other_hosts(site: Site) -> None:
    assert task(site, "__celery_app.hosts", ansible_play_name="first")[0] == ["one", "two"]
    site.manager.set_nonpersistent_facts("three", {"celery_app_name": "orders"})

    assert task(site, "__celery_app.hosts", ansible_play_name="second")[0] == ["one", "three", "two"]


def test_secrets_are_not_stored_and_can_be_rotated(site: Site, tmp_path: Path) -> None:
    expression = "[__redis.users[1].password, __celery_app.credentials.broker_password, __redis.server.passwords[0]]"
    assert task(site, expression)[0] == [SECRET[::-1], SECRET[::-1], SECRET]

    stored = b"".join(path.read_bytes() for path in (tmp_path / "celery-platform-model").iterdir())
    assert b"celery_app_redis_password" in stored
    assert SECRET.encode() not in stored
    assert SECRET[::-1].encode() not in stored

    site.manager.set_nonpersistent_facts("one", dict.fromkeys(VAULT, "rotated"))
    assert task(site, expression)[0] == ["rotated"] * 3


def test_results_of_other_hosts_are_read_again(site: Site) -> None:
    assert task(site, "__celery_app.packed.id", "two")[0] == "one"

    site.manager.set_nonpersistent_facts("one", {"__celery_app_pack": {}})
    assert task(site, "__celery_app.packed is defined", "two")[0] is False

    site.manager.set_nonpersistent_facts("two", {"__celery_app_pack": {"id": "two"}})
    assert task(site, "__celery_app.packed.id", "two")[0] == "two"


def test_missing_variable_is_named(site: Site) -> None:
    with pytest.raises(AnsibleUndefinedVariable, match="'celery_app_rabbitmq_password' is undefined"):
        task(site, "__celery_app.credentials", celery_broker="rabbitmq")
