"""Inventories as editors save them: with CRLF, a byte order mark (BOM), UTF-16 or no-break spaces."""

from __future__ import annotations

import codecs
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible import constants
from ansible.errors import AnsibleActionFail, AnsibleError
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.parsing.vault import VaultLib, VaultSecret
from ansible.playbook.play_context import PlayContext
from ansible.playbook.task import Task
from ansible.plugins.loader import connection_loader, vars_loader
from ansible.template import Templar
from ansible.vars.manager import VariableManager
from ansible_collections.celery_platform.stack.plugins.action import generate_secrets
from ansible_collections.celery_platform.stack.plugins.plugin_utils.internals import scope

from support import REPOSITORY
from support.targets import slow_cases

PLUGINS = ["host_list", "script", "auto", "yaml", "celery_platform.stack.ini_with_bom", "ini", "toml"]
STYLES = {"crlf": ("\r\n", "utf-8"), "bom": ("\n", "utf-8-sig"), "both": ("\r\n", "utf-8-sig")}
HOSTS = {"hosts.yml": "redis:\n  hosts:\n    one:\nall:\n  vars: {a: b}\n", "hosts.ini": "[redis]\none\n[all:vars]\na=b\n"}
SECRETS = [("default", VaultSecret(b"password"))]
SECRET = "Zq8vT3nB6yH1kW5r"


def saved(text: str, style: str) -> bytes:
    newline, encoding = STYLES[style]
    return text.replace("\n", newline).encode(encoding)


def write(directory: Path, files: dict[str, bytes]) -> None:
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)


def new_loader() -> DataLoader:
    loader = DataLoader()
    loader.set_vault_secrets(SECRETS)
    return loader


def run_secrets(directory: Path, **arguments: Any) -> dict[str, Any]:
    task, loader = Task(), new_loader()
    task.args = {"inventory": str(directory), **arguments}
    connection = connection_loader.get("local", PlayContext())
    return dict(generate_secrets.ActionModule(task, connection, PlayContext(), loader, Templar(loader), None).run(task_vars={}))


@pytest.mark.parametrize("hosts", HOSTS)
@pytest.mark.parametrize("style", STYLES)
def test_inventory_has_the_same_hosts_and_variables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hosts: str, style: str) -> None:
    monkeypatch.setattr(constants, "INVENTORY_ENABLED", PLUGINS)
    vault = VaultLib(SECRETS).encrypt(saved("vault_a: x\nvault_b: y\n", style)).replace(b"\n", STYLES[style][0].encode())
    main = saved("first: 1\ntext: |\n  a\n  b\n", style)
    write(tmp_path, {hosts: saved(HOSTS[hosts], style), "group_vars/all/main.yml": main, "group_vars/all/vault.yml": vault})
    inventory = InventoryManager(loader := new_loader(), sources=[str(tmp_path)])
    variables = VariableManager(loader, inventory).get_vars(host=inventory.get_host("one"))

    assert variables["groups"] == {"all": ["one"], "ungrouped": [], "redis": ["one"]}
    assert [variables[name] for name in ("a", "first", "text", "vault_a", "vault_b")] == ["b", 1, "a\nb\n", "x", "y"]


@pytest.mark.parametrize("encrypted", [True, *slow_cases(False)])
@pytest.mark.parametrize("style", ["both", *slow_cases("crlf", "bom")])
def test_secrets_are_generated_and_rotated_in_the_style_of_the_file(tmp_path: Path, style: str, encrypted: bool) -> None:
    library, vault = VaultLib(SECRETS), tmp_path / "group_vars/all/vault.yml"
    content = saved("vault_a:\nvault_b: # second\nvault_c: kept\n", style)
    example = saved("vault_a:\nvault_b:\nvault_d:\n", style)
    write(vault.parent, {"vault.yml.example": example, "vault.yml": library.encrypt(content) if encrypted else content})

    def checked_values() -> dict[str, str]:
        content = library.decrypt(vault.read_bytes()) if encrypted else vault.read_bytes()
        values: dict[str, str] = yaml.safe_load(content)
        expected = "vault_a: {vault_a}\nvault_b: {vault_b} # second\nvault_c: kept\nvault_d: {vault_d}\n"
        assert content == saved(expected.format(**values), style)
        return values

    assert run_secrets(tmp_path)["missing"] == ["vault_a", "vault_b", "vault_d"]
    before = checked_values()
    run_secrets(tmp_path, rotation="begun", passwords=[before["vault_a"]], keys=[], names=["*"])
    run_secrets(tmp_path, rotation="ended")
    assert [name for name, value in checked_values().items() if value != before[name]] == ["vault_a"]


def test_new_vault_is_created_from_an_example_with_a_bom(tmp_path: Path) -> None:
    write(tmp_path, {"group_vars/all/vault.yml.example": saved("vault_a:\n", "both")})
    run_secrets(tmp_path)
    content = VaultLib(SECRETS).decrypt((tmp_path / "group_vars/all/vault.yml").read_bytes())

    assert content == saved(f"vault_a: {yaml.safe_load(content)['vault_a']}\n", "both")


UNREADABLE = {
    "is encoded as UTF-16": f"vault_a: {SECRET}\n".encode("utf-16"),
    "does not recognize it as encrypted": codecs.BOM_UTF8 + b"$ANSIBLE_VAULT;1.1;AES256\n6162\n",
}
SPACES = {
    "Line 1 has the character U.00A0": f"vault_a:\u00a0{SECRET}\n".encode(),
    "Line 2 has the character U.00A0": f"a: b\nvault_a:\u00a0{SECRET}\nc: d\n".encode(),
    "variable name has the character U.00A0": "\u00a0\u00a0redis_port: 6380\n".encode(),
}


@pytest.mark.parametrize("message", UNREADABLE)
def test_unreadable_vault_is_not_changed(tmp_path: Path, message: str) -> None:
    write(tmp_path / "group_vars/all", {"vault.yml.example": b"vault_b:\n", "vault.yml": UNREADABLE[message]})

    with pytest.raises(AnsibleActionFail, match=f"vault.yml .*{message}.* Save the file as UTF-8"):
        run_secrets(tmp_path)
    assert (tmp_path / "group_vars/all/vault.yml").read_bytes() == UNREADABLE[message]


@pytest.mark.parametrize("message", UNREADABLE | SPACES)
def test_invisible_mistake_in_variables_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, message: str) -> None:
    write(tmp_path, {"group_vars/all/vault.yml": (UNREADABLE | SPACES)[message]})
    group = InventoryManager(loader := new_loader(), sources=["one,"]).groups["all"]
    monkeypatch.setattr(scope, "runs_own_playbooks", lambda: True)
    plugin = type(vars_loader.get("celery_platform.stack.inventory_files"))()

    with pytest.raises(AnsibleError, match=message) as raised:
        plugin.get_vars(loader, str(tmp_path), [group])
    assert SECRET not in str(raised.value)


@pytest.mark.parametrize(
    ("name", "content", "has_plugin", "message"),
    [
        ("hosts.yml", b"", True, "The inventory has no hosts"),
        ("hosts.yml", "redis:\n  hosts:\u00a0{one: }\n  vars: {}\n".encode(), True, "Line 2 has the character U+00A0"),
        *slow_cases(
            ("hosts.yml", HOSTS["hosts.yml"].encode("utf-16"), True, "hosts.yml is encoded as UTF-16"),
            ("hosts.ini", saved(HOSTS["hosts.ini"], "bom"), False, "hosts.ini starts with a byte order mark"),
        ),
    ],
    ids=["empty", "no-break-space", "utf-16", "bom-without-plugin"],
)
def test_unusable_hosts_file_stops_the_run(tmp_path: Path, name: str, content: bytes, has_plugin: bool, message: str) -> None:
    write(tmp_path, {name: content})
    environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"}
    if has_plugin:
        environment |= {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_INVENTORY_ENABLED": ",".join(PLUGINS)}
    command = [Path(sys.executable).with_name("ansible-playbook"), "-i", name, REPOSITORY / "playbooks/preflight.yml"]
    run = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, stdin=subprocess.DEVNULL)

    assert run.returncode != 0
    assert message in " ".join((run.stdout + run.stderr).split())
