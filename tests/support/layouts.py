"""A Git repository with the environments production and staging, in each common inventory layout."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar, trust_as_template
from ansible.vars.hostvars import HostVars
from ansible.vars.manager import VariableManager
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories.inventory_layout import from_sources

from support import REPOSITORY
from support.preflight import FACTS, of_roles


def hosts_file() -> str:
    return json.dumps({group: {"hosts": {"one": None, "two": None}} for group in ("celery_worker", "pki")})


SCRIPT = """#!/bin/sh\necho '{"celery_worker": ["one", "two"], "pki": ["one", "two"], "_meta": {"hostvars": {}}}'\n"""
#: The files of an environment. Each is a source, except that hosts.yml stands for its directory.
LAYOUTS = {
    "directories": {"inventories/NAME/hosts.yml": hosts_file()},
    "files": {"inventories/NAME.yml": hosts_file()},
    "ini": {"NAME": "[celery_worker]\n# Workers\none\ntwo\n[pki:children]\ncelery_worker\n"},
    "nested": {"NAME/inventory/hosts.yml": hosts_file()},
    "scripts": {"dynamic/NAME.sh": SCRIPT},
    "sources": {"cloud/hosts.yml": "cloud: {hosts: {database: , one: , two: }}", "NAME/hosts.yml": hosts_file()},
}


class Repository:
    def __init__(self, folder: Path) -> None:
        self.folder = folder / "repository"
        self.folder.mkdir()
        self.git("init")

    def git(self, *arguments: str) -> None:
        identity = ["-c", "user.name=CI", "-c", "user.email=ci@example.com"]
        subprocess.run(["git", *identity, *arguments], cwd=self.folder, check=True, capture_output=True)

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)
            (self.folder / name).chmod(0o755 if text.startswith("#!") else 0o644)

    def environments(self, layout: str) -> dict[str, list[str]]:
        """Write both environments, and return their sources."""
        sources = {}
        for name in ("production", "staging"):
            self.write(files := {path.replace("NAME", name): text for path, text in LAYOUTS[layout].items()})
            sources[name] = [path.removesuffix("/hosts.yml") for path in files]
        return sources

    def value(self, sources: list[str], expression: str, host: str = "one", facts: dict[str, Any] | None = None, **extra: Any) -> Any:
        """Evaluate an expression with the roles' variables. `facts` holds registered variables by host."""
        from_sources.cache_clear()
        loader, paths = DataLoader(), [str(self.folder / source) for source in sources]
        inventory = InventoryManager(loader, sources=paths)
        manager = VariableManager(loader, inventory)
        for name, values in (facts or {}).items():
            manager.set_nonpersistent_facts(name, values)
        variables = of_roles("defaults") | loader.load_from_file(f"{REPOSITORY}/roles/compose/defaults/main.yml", trusted_as_template=True)
        variables |= manager.get_vars(host=inventory.get_host(host)) | of_roles("vars")
        variables |= {"hostvars": HostVars(inventory, manager, loader), "ansible_inventory_sources": paths, "ansible_facts": FACTS}
        return Templar(loader, variables=variables | extra).evaluate_expression(trust_as_template(expression))
