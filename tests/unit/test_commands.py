"""Messages name a command that selects the run's inventory."""

import re

import pytest
from ansible import context
from ansible_collections.celery_platform.stack.plugins.plugin_utils import commands, paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.registry import OPERATIONS

from support import REPOSITORY


@pytest.mark.parametrize(("inventory", "option"), [("inventories/production", "-e production"), ("my site", "-i 'my site'")])
def test_command_selects_the_inventory_of_the_run(monkeypatch, tmp_path, inventory, option):
    (tmp_path / inventory).mkdir(parents=True)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(paths, "INSTALLED", True)
    monkeypatch.setattr(paths, "user_directory", lambda: tmp_path)
    monkeypatch.setattr(context, "CLIARGS", {"inventory": [str(tmp_path / inventory), "localhost,"]})

    assert commands.command("undrain app1") == f"celery-stack {option} undrain app1"


def test_clone_names_the_program_in_its_virtual_environment(monkeypatch):
    monkeypatch.chdir(REPOSITORY)
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(context, "CLIARGS", {})

    assert commands.command("status") == ".venv/bin/celery-stack status"


def test_suggested_commands_exist():
    files = [path for pattern in ("playbooks/**/*.yml", "roles/*/tasks/*.yml", "plugins/**/*.py") for path in REPOSITORY.glob(pattern)]
    text = "\n".join(path.read_text() for path in files)
    named = re.findall(r"'([\w-]+)[^']*'\s+\| celery_platform.stack._command", text) + re.findall(r"\bcommand\('([\w-]+)", text)

    assert len(named) > 20
    assert set(named) - set(OPERATIONS) == {"vault"}
