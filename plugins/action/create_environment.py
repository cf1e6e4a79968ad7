"""Action plugin `create_environment`: copy an inventory of this project for an environment of one's own. Runs on the controller.

What belongs to the other environment alone is not copied: its secrets, its CA, its addresses, and the hosts of a lab.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Container, Iterator
from itertools import count
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import inventory
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.result import Proposal

INVENTORIES = paths.ROOT / "inventories"

#: A name of an environment: also part of a certificate authority's name, and typed often.
NAME = re.compile(r"[a-z][a-z0-9_-]{0,30}")
#: What can be copied, and what it is.
SOURCES = {
    "production": "the recommended multi-host layout",
    "quickstart": "all services on one host",
    "compose": "containers on this machine",
}
#: What nobody but its owner knows, and must be looked at before the first run.
FILL_IN = {
    "ansible_user": "the SSH user",
    "ansible_host": "the host's address",
    "celery_app_name": "your application's name",
    "celery_app_source": "the location of its source",
    "celery_app_application": "the argument of `celery -A`",
    "celery_app_queues": "its queues",
    "celery_app_routes": "its task routes",
    "celery_worker_list": "its workers",
    "redis_backup_recipients": "the public keys to encrypt backups for, or [] for no backups",
    "monitoring_proxy_sources": "the networks that may open the monitoring pages",
}
#: What addresses begin with that are nobody's.
PLACEHOLDER = "203.0.113."
#: Variables of every host, where the other inventory has none.
ALL_VARS = "all:\n  vars:\n    ansible_user: admin\n"


def hosts_file(text: str, name: str, source: str) -> str:
    """Return the text of hosts.yml for hosts of one's own: no lab, and addresses that are nobody's (RFC 5737)."""
    if source == "compose":
        return text
    text = re.sub(r"(?m)(^    #.*\n)*^    lab:\n(^      .*\n)+", "", text)
    if source == "quickstart":
        text = re.sub(rf"\b{source}:", f"{name}1:", text).replace("all:\n", ALL_VARS, 1)
        text = text.replace(f"        {name}1:\n", f"        {name}1:\n          ansible_host:\n", 1)
    number = count(11)
    text = re.sub(r"(?m)^( +ansible_host:).*$", lambda match: f"{match[1]} {PLACEHOLDER}{next(number)}", text)
    return re.sub(r"(?m)\A(---\n# )Production\b", rf"\1{name}", text)


def places(folder: Path, top: Path, known: Container[str] = ()) -> Iterator[str]:
    """Yield the file, line, name and meaning of each setting to fill in, except the `known` ones."""
    for path in (folder / "hosts.yml", folder / "group_vars/all/main.yml"):
        for number, line in enumerate(path.read_text().splitlines(), 1):
            name = line.strip().partition(":")[0]
            # Those of containers are their names.
            if name in FILL_IN and name not in known and (name != "ansible_host" or PLACEHOLDER in line):
                yield f"{path.relative_to(top)}:{number}: {name}, {FILL_IN[name]}"


class ActionModule(ActionBase):
    """Arguments: `name` of the new environment, and `source`, the one that it is a copy of."""

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Create inventories/<name>."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        name, source = self._task.args["name"], self._task.args["source"]
        if paths.INSTALLED:
            raise AnsibleActionFail("This playbook needs a checkout. Run: celery-stack init --directory <path>")
        if not NAME.fullmatch(name):
            allowed = "up to 31 lower-case letters, digits, _ and -, beginning with a letter"
            raise AnsibleActionFail(f"ENV is {json.dumps(name)}. Use {allowed}.")
        if source not in SOURCES:
            allowed = ", ".join(f"{known} ({what})" for known, what in SOURCES.items())
            raise AnsibleActionFail(f"FROM is {json.dumps(source)}. Use one of: {allowed}.")
        new, old = INVENTORIES / name, INVENTORIES / source
        if new.exists():
            raise AnsibleActionFail(f"inventories/{name} already exists and was not changed. Choose a different ENV.")

        texts = {path: (old / path).read_text() for path in ("group_vars/all/main.yml", "group_vars/all/vault.yml.example")}
        # Hosts of one's own are not alone in their network, as a lab is.
        main = "group_vars/all/main.yml"
        texts[main] = texts[main].replace("# firewall_state: present\n", "firewall_state: present\n")
        texts["hosts.yml"] = hosts_file((old / "hosts.yml").read_text(), name, source)
        # All or nothing.
        partial = INVENTORIES / f".{name}.partial"
        shutil.rmtree(partial, ignore_errors=True)
        for path, text in texts.items():
            (partial / path).parent.mkdir(parents=True, exist_ok=True)
            (partial / path).write_text(text)
        proposal = Proposal(**json.loads(self._task.args.get("proposal") or "{}"))
        if proposal.settings:
            inventory.write(proposal, partial)
        partial.rename(new)
        return result | {"changed": True, "fill_in": list(places(new, INVENTORIES.parent, proposal.settings))}
