"""`celery-stack secrets` generates the secrets that the preflight reports as missing, but no secret that a third party issues."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible.errors import AnsibleActionFail
from ansible.parsing.dataloader import DataLoader
from ansible.playbook.play_context import PlayContext
from ansible.playbook.task import Task
from ansible.plugins.loader import connection_loader
from ansible.plugins.vars import host_group_vars
from ansible.template import Templar
from ansible_collections.celery_platform.stack.plugins.action import generate_secrets

from support.preflight import MAIN, ONE_HOST, SECRET, VAULT, Site, site

RABBITMQ = ONE_HOST | {"rabbitmq": ["one"]}
ON_RABBITMQ = {"celery_broker": "rabbitmq", "rabbitmq_minimum_nodes": 1}
WITHOUT_SECRETS = {name: value for name, value in MAIN.items() if "vault_" not in value}


@pytest.fixture
def inventory(tmp_path: Path) -> Path:
    """Return a directory that is nested deeply enough that no other test's inventory is its sibling."""
    return tmp_path / "project/inventories/shop"


def generate(inventory: Path, *, check_mode: bool = False) -> dict[str, Any]:
    task, loader = Task(), DataLoader()
    task.args = {"inventory": str(inventory), "survey": True}
    task.check_mode = check_mode
    connection = connection_loader.get("local", PlayContext())
    return dict(generate_secrets.ActionModule(task, connection, PlayContext(), loader, Templar(loader), None).run(task_vars={}))


def contents(folder: Path) -> dict[Path, str]:
    return {path: path.read_text() for path in folder.rglob("*.yml")}


def unset(inventory: Path, groups: dict[str, list[str]]) -> list[str]:
    # Ansible caches directory listings, and the vault may be new.
    host_group_vars.FOUND.clear()
    return [problem for problem in Site(inventory, groups, {}).judge_hosts() if " is not set" in problem]


def variables(inventory: Path, file: str) -> dict[str, Any]:
    return dict(yaml.safe_load((inventory / "group_vars" / file).read_text()))


@pytest.mark.slow
def test_every_component_gets_its_secrets_once(inventory: Path) -> None:
    groups = RABBITMQ | {group: ["one", "two", "three"] for group in ("redis", "redis_sentinel", "pki")}
    groups |= {"celery_producer": ["two"], "celery_flower": ["three"], "monitoring": ["three"]}
    settings = (
        WITHOUT_SECRETS | ON_RABBITMQ | {"alertmanager_webhook": "", "celery_app_encryption_keys": "{{ vault_shop_encryption_keys }}"}
    )
    settings["monitoring_proxy_users"] = [{"name": "operator", "password": "{{ vault_proxy }}"}]
    Site(inventory, groups, {"group_vars/all/main.yml": settings})
    before = contents(inventory)

    assert generate(inventory, check_mode=True)["changed"]
    assert contents(inventory) == before
    generate(inventory)

    assert unset(inventory, groups) == []
    assert (inventory / "group_vars/all/vault.yml").stat().st_mode & 0o777 == 0o600
    after = contents(inventory)
    assert (generate(inventory)["remarks"], contents(inventory)) == (["There is no secret to generate."], after)


@pytest.mark.slow
@pytest.mark.parametrize("value", ["short", "", None])
def test_unusable_password_in_the_settings_is_replaced_as_advised(inventory: Path, value: str | None) -> None:
    problems = site(inventory, vault={"vault_celery_app_redis_password": SECRET}, redis_requirepass=value).judge_hosts()
    ((setting, reference),) = re.findall(r'To generate one, set (\w+) to "(.*)"', "\n".join(problems))
    site(inventory, vault={"vault_celery_app_redis_password": SECRET}, **{setting: reference})

    generate(inventory)

    assert Site(inventory, ONE_HOST, {}).judge_hosts() == []


def test_configured_administrator_gets_no_second_account(inventory: Path) -> None:
    site(inventory, RABBITMQ, rabbitmq_users=[{"name": "admin", "purpose": "administrator", "password": SECRET}], **ON_RABBITMQ)

    assert sorted(generate(inventory)["settings"]) == ["celery_app_rabbitmq_password", "rabbitmq_cookie"]


@pytest.mark.parametrize(
    ("groups", "settings", "name"),
    [
        ({"celery_worker": ["one"]}, {"celery_app_broker_url": "redis://shop@10.0.0.9/0"}, "vault_celery_app_redis_password"),
        (ONE_HOST, {"celery_app_secret_environment": {"DATABASE_PASSWORD": "{{ vault_database_password }}"}}, "vault_database_password"),
        (ONE_HOST, {"celery_app_broker_password": "{{ vault_provider_password }}"}, "vault_provider_password"),
    ],
)
def test_secret_of_another_party_is_named_but_not_generated(
    inventory: Path, groups: dict[str, list[str]], settings: dict[str, Any], name: str
) -> None:
    site(inventory, groups, vault={key: value for key, value in VAULT.items() if key != name}, **settings)

    result = generate(inventory)

    assert result["missing"] == []
    assert f"Not generated, because only you know them: {name}." in result["remarks"][0]


def test_passphrase_of_an_existing_ca_is_not_generated(inventory: Path) -> None:
    site(inventory, ONE_HOST | {"pki": ["one"]})
    (inventory / "pki").mkdir()
    (inventory / "pki/ca.key").touch()

    result = generate(inventory)

    assert (result["missing"], "only you know them: pki_ca_passphrase" in result["remarks"][0]) == ([], True)


def test_each_application_gets_its_own_password(inventory: Path) -> None:
    groups = {"redis": ["one"], "celery_worker": ["one", "two"], "shop": ["one"], "blog": ["two"]}
    common = {name: value for name, value in WITHOUT_SECRETS.items() if name != "celery_app_name"}
    files = {f"group_vars/{name}.yml": {"celery_app_name": name} for name in ("shop", "blog")}
    Site(inventory, groups, files | {"group_vars/all/main.yml": common})

    generate(inventory)

    for name in ("shop", "blog"):
        assert variables(inventory, f"{name}.yml")["celery_app_redis_password"] == f"{{{{ vault_{name}_redis_password }}}}"
    assert len(set(variables(inventory, "all/vault.yml").values())) == 3


@pytest.mark.slow
@pytest.mark.parametrize("file", ["host_vars/one.yml", "group_vars/celery_worker.yml"])
@pytest.mark.parametrize("prefix", ["", "celery_platform_"])
def test_password_is_not_generated_if_some_hosts_already_have_it(inventory: Path, file: str, prefix: str) -> None:
    groups = {"redis": ["one", "two", "three"], "celery_worker": ["one"], "celery_beat": ["two"], "legacy": ["other"]}
    passwords = {"celery_app_redis_password": SECRET, f"{prefix}redis_requirepass": SECRET[::-1]}
    Site(inventory, groups, {"group_vars/all/main.yml": WITHOUT_SECRETS, file: passwords})

    result = generate(inventory)

    assert [name for name in result["settings"] if name.endswith(("_app_redis_password", "requirepass"))] == []
    (remark,) = (remark for remark in result["remarks"] if "some hosts already have" in remark)
    assert ("celery_app_redis_password" in remark, "redis_requirepass" in remark) == (True, True)


def test_file_that_another_environment_reads_is_not_edited(inventory: Path) -> None:
    site(production := inventory.with_name("production"))
    site(inventory, RABBITMQ)
    (inventory / "group_vars/all/main.yml").unlink()
    (inventory / "group_vars/all/main.yml").symlink_to(production / "group_vars/all/main.yml")
    (inventory / "group_vars/all/overrides.yml").write_text(yaml.safe_dump(ON_RABBITMQ))
    before = contents(production)

    generate(inventory)

    assert (unset(inventory, RABBITMQ), contents(production)) == ([], before)


def test_hosts_of_other_roles_do_not_get_an_unprefixed_secret_name(inventory: Path) -> None:
    site(inventory, RABBITMQ | {"legacy": ["other"]}, **ON_RABBITMQ)

    generate(inventory)

    assert {"celery_platform_rabbitmq_cookie", "rabbitmq_cookie"} & variables(inventory, "all/main.yml").keys() == {
        "celery_platform_rabbitmq_cookie"
    }
    assert generate(inventory)["remarks"] == ["There is no secret to generate."]


def test_new_vault_does_not_hide_the_settings(inventory: Path) -> None:
    Site(inventory, ONE_HOST, {"group_vars/all.yml": WITHOUT_SECRETS})
    before = contents(inventory)

    with pytest.raises(AnsibleActionFail, match=r"would hide \S*group_vars/all.yml"):
        generate(inventory)

    assert contents(inventory) == before
