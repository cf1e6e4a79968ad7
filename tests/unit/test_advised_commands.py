"""A printed command selects the inventory and the vault passwords of the run that prints it."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from ansible import context
from ansible.utils.context_objects import CLIArgs
from ansible_collections.celery_platform.stack.celery_stack.project import Site
from ansible_collections.celery_platform.stack.celery_stack.workflows import typed
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.commands import command, localized


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "my key").touch()
    os.mkfifo(tmp_path / "pipe")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(paths, "program", lambda: "celery-stack")


def run_with(monkeypatch: pytest.MonkeyPatch, **options: Any) -> None:
    monkeypatch.setattr(context, "CLIARGS", CLIArgs({"inventory": ["shop"], **options}))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"ask_vault_pass": True}, "--ask-vault-pass"),
        ({"vault_password_files": ["my key"]}, "--vault-password-file='my key'"),
        ({"vault_ids": ["prod@my key"]}, "--vault-id='prod@my key'"),
        ({"vault_ids": ["@pipe", "prod@pipe"]}, "--ask-vault-pass --vault-id=prod@prompt"),
        ({"vault_ids": ["prompt"], "vault_password_files": ["/dev/stdin"]}, "--ask-vault-pass"),
    ],
)
def test_vault_options_are_repeated(monkeypatch: pytest.MonkeyPatch, options: dict[str, Any], expected: str) -> None:
    run_with(monkeypatch, **options)

    assert command("deploy --keep-release") == f"celery-stack -i shop deploy --keep-release {expected}"
    assert command("exec celery-platform queues") == f"celery-stack -i shop exec {expected} celery-platform queues"
    assert command("vault") == "celery-stack -i shop vault"


def test_further_inventory_sources_keep_their_order(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("common").mkdir()
    Path("shop/lab.yml").write_text("# Written by `make deploy` for hosts that run on this machine\n")
    run_with(monkeypatch, inventory=["common", "shop", "shop/lab.yml"])

    assert command("secrets") == "celery-stack -i common secrets -i shop"


def test_command_from_a_host_is_completed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    run_with(monkeypatch)
    expected = "Run `celery-stack -i shop rollback`, not `celery-stack init`."

    assert localized("Run `celery-stack rollback`, not `celery-stack init`.") == expected
    assert localized(expected) == expected


def test_next_step_repeats_only_the_vault_options() -> None:
    site = Site("inventories/shop", ("-e", "shop"))
    arguments = ["-KJ", "--limit=app1", "--vault-password-file", "key"]

    assert typed("deploy", site, False, arguments) == "celery-stack -e shop deploy -J --vault-password-file=key"
    assert typed("deploy", site, True, arguments) == "make deploy ENV=shop 'ARGS=-J --vault-password-file=key'"
