"""The inventory that `init` creates or continues.

A hidden file records the last proposal. A setting that differs from it is the operator's, and is never changed unless an option asks.
"""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleError
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar, trust_as_template

from .. import paths
from ..inventories import env_file, importing
from ..inventories.addresses import PLACEHOLDERS
from ..inventories.application_environment import PLAIN, SECRET, SETTINGS, URL_LISTS, ApplicationEnvironment, Storage
from ..inventories.variable_files import VariableFile, replace
from . import inventory
from .inventory import MAIN
from .questions import InspectionError, listed
from .result import Proposal

VAULT, EXAMPLE, RECORD = "group_vars/all/vault.yml", "group_vars/all/vault.yml.example", ".init.json"
#: The settings that describe an environment's own hosts, servers or data.
OWN = re.compile(
    r"(ansible|site|lab|migrate)_.*|celery_broker|rabbitmq_minimum_nodes|celery_app_(broker_url|result_backend)"
    r"|.*_(bind|address|directory|tls|webhook|watchdog_url|upload_command)"
)
#: The inspection uses the operator's values of these settings, as the deploy will.
HONOURED = (
    *(f"celery_app_{name}" for name in ("requirements", "lock_extras", "lock_groups", "install", "exclude", "include", "python_path")),
    *(f"celery_app_{name}" for name in ("build_environment", "build_packages", "packages", "writable_paths", "broker_url")),
    *("celery_app_python", "celery_app_python_download"),
    *("celery_app_sandbox_allow", "celery_app_runtime", "celery_broker", "lab_release", "lab_postgresql_extensions"),
    *("lab_postgresql_password", "celery_app_deploy_commands"),
)


@dataclass
class Record:
    """The state of the last run: its options, its proposed settings, and the variables that only the first environment has."""

    answers: dict[str, str] = field(default_factory=dict)
    #: The values of --worker and --beat, without secrets.
    commands: dict[str, list[str]] = field(default_factory=dict)
    settings: dict[str, Any] = field(default_factory=dict)
    #: Maps each variable that only the first environment has to whether it is a secret.
    awaited: dict[str, bool] = field(default_factory=dict)
    #: See `Answers.stand_ins`.
    stand_ins: dict[str, str] = field(default_factory=dict)
    system: str = ""
    #: The variables that were imported into a lab while the application did not load, so they may still lead to a real database. Each maps
    #: to its value, so that an edit can be detected, or to '' if it is a secret.
    unexamined: dict[str, str] = field(default_factory=dict)


def _record(folder: Path) -> Record:
    try:
        return Record(**json.loads((folder / RECORD).read_text())) if (folder / RECORD).exists() else Record()
    except (ValueError, TypeError):
        raise InspectionError(f"{paths.shown(folder / RECORD)} is damaged. Restore it from Git, or delete it.") from None


def copy_example(folder: Path) -> None:
    """Create the variable files of the example inventory."""
    (folder / MAIN).parent.mkdir(parents=True)
    for name in (MAIN, EXAMPLE):
        shutil.copyfile(paths.PLAYBOOKS / "files/project" / Path(name).name, folder / name)


def add_secrets(example: Path, names: Iterable[str]) -> None:
    """Add the missing names to the list of generated secrets. Raises EditError and OSError."""
    file = VariableFile(example)
    if new := [name for name in names if name not in file.values]:
        replace(example, (file.text.rstrip("\n") + "\n" + "".join(f"{name}:\n" for name in new)).encode())


def derive(first: Path, folder: Path, secrets: Sequence[tuple[str, Any]]) -> str:
    """Copy an environment's settings, without its hosts, secrets and servers. Return a remark."""
    (folder / MAIN).parent.mkdir(parents=True)
    for file in (first / MAIN, first / EXAMPLE, *first.glob("*-pins.txt")):
        shutil.copyfile(file, folder / file.relative_to(first))
    main, generated, record, dropped = VariableFile(folder / MAIN, secrets), VariableFile(folder / EXAMPLE).values, _record(first), []

    def is_private(value: object) -> bool:
        return "$ANSIBLE_VAULT" in str(value) or any(name not in generated for name in re.findall(r"\bvault_\w+", str(value)))

    record.awaited, record.system, record.unexamined = {}, "", {}
    for name, value in main.values.items():
        if name in (PLAIN, SECRET) and isinstance(value, dict):
            for key, text in value.items():
                is_placeholder = any(placeholder in str(text) for placeholder in PLACEHOLDERS)
                is_own = name == SECRET or is_private(text) or importing.names_server(key, str(text)) or is_placeholder
                if is_own and text != record.settings.get(name, {}).get(key):
                    main.set_entry(name, key, None)
                    record.awaited[key] = name == SECRET or is_private(text)
        elif value != record.settings.get(name) and (OWN.fullmatch(name) or is_private(value)):
            main.set(name, None)
            dropped.append(name)
    main.save()
    record.settings = {name: value for name, value in record.settings.items() if name not in dropped}
    record.settings["celery_app_source"] = main.values.get("celery_app_source")
    (folder / RECORD).write_text(json.dumps(asdict(record)))
    dropped += [str(file.relative_to(first)) for file in first.glob("*_vars/**/*.y*ml") if file not in (first / MAIN, first / VAULT)]
    return f"Settings: copied from {paths.shown(first)}{f', except for {listed(dropped)}' if dropped else ''}."


class Environment:
    """An inventory in the layout of `init`. Methods raise EditError, InspectionError and OSError."""

    def __init__(self, folder: Path, secrets: Sequence[tuple[str, Any]]) -> None:
        """Read the files."""
        self.folder, self.record = folder, _record(folder)
        others = sorted(folder.glob("*_vars/**/*.y*ml"))
        self.variables = ApplicationEnvironment(dict.fromkeys(SETTINGS, folder / MAIN), folder / VAULT, others, secrets)
        self.main = self.variables.files[folder / MAIN]

    def _rendered(self, *keys: str) -> Any:
        """Return a setting or one of its entries with its templates evaluated; None if that needs a host."""
        value: Any = self._known
        try:
            for key in keys:
                value = value[key]
            return Templar(DataLoader(), self._known).template(value)
        except (AnsibleError, KeyError):
            return None

    @cached_property
    def _known(self) -> dict[str, Any]:
        known = {"inventory_dir": str(self.folder)}
        for file in self.variables.files.values():
            known |= DataLoader().load(trust_as_template(file.text)) or {}
        return known

    def given(self, deployed: Mapping[str, str]) -> dict[str, str]:
        """Return the `deployed` variables, except those that `init` proposed.

        If `deployed` is empty, read them from the inventory's files.
        """
        base = self.record.settings
        written = {name: (setting, value) for setting in SETTINGS for name, value in self.variables.entries(setting).items()}
        proposed = {
            name for name, (one, value) in written.items() if name in base.get(one, ()) and (one in URL_LISTS or base[one][name] == value)
        }
        values = deployed or {name: self._rendered(setting, name) for name, (setting, _) in written.items() if setting not in URL_LISTS}
        return {name: str(value) for name, value in values.items() if name not in proposed and value is not None}

    def edited(self) -> dict[str, Any]:
        """Return the settings of HONOURED that the operator has set or changed, as far as their values are known without a host."""
        names = (name for name in HONOURED if name in self._known and self._known[name] != self.record.settings.get(name))
        return {name: value for name in names if (value := self._rendered(name)) is not None}

    def merge(self, proposal: Proposal, forced: Collection[str], *, is_complete: bool, outdated: Collection[str] = ()) -> None:
        """Apply the changes since the last proposal, and all settings and variables in `forced`.

        An incomplete proposal only adds, and removes the earlier proposals for the `outdated` variables.
        """
        base, new = self.record.settings, proposal.settings
        # Without a record, as after version 0.5.0, assume that the operator may have chosen any setting.
        has_record = bool(base)

        def applies(name: str, was: object, now: object, value: object) -> bool:
            return name in forced or (has_record and now == was != value and (is_complete or was is None or name in outdated))

        own = {name for one in SETTINGS for name in self.variables.entries(one) if name not in base.get(one, ())}
        for name in base | new:
            was, now, value = base.get(name), self.main.values.get(name), new.get(name)
            if isinstance(value or was, dict) and isinstance(now or {}, dict):
                was, now, value = was or {}, now or {}, value or {}
                for key in was | value:
                    if (key in forced or key not in own) and applies(key, was.get(key), now.get(key), value.get(key)):
                        self.main.set_entry(name, key, value.get(key))
                        base[name] = was = was | {key: value.get(key)}
                if name in base:
                    base[name] = {key: text for key, text in was.items() if text is not None}
            elif applies(name, was, now, value):
                base[name] = ([one for one in value if one not in own] or None) if name in URL_LISTS and value else value
                self.main.set(name, base[name])
        self.record.settings = {name: value for name, value in base.items() if value is not None} if has_record else {}

    def add(self, variables: Mapping[str, str], accepted: Iterable[str]) -> None:
        """Import variables, and accept differences from plain Celery."""
        for name, value in variables.items():
            is_secret = name in self.variables.entries(SECRET)
            self.variables.set(name, value, Storage.SECRET if is_secret else env_file.storage_of(name, value))
        for name in accepted:
            before = (self.main.values.get("celery_app_settings") or {}).get("accept_overrides", [])
            self.main.set_entry("celery_app_settings", "accept_overrides", list(dict.fromkeys((*before, name))))

    def save(self, proposal: Proposal) -> None:
        """Write the files."""
        add_secrets(self.folder / EXAMPLE, [name for name in proposal.secrets if name in self.main.text])
        self.variables.save()
        self.record.awaited = {name: kind for name, kind in self.record.awaited.items() if name not in self.variables.names()}
        if self.record.settings:
            inventory.write_pins(proposal, self.folder)
            replace(self.folder / RECORD, (json.dumps(asdict(self.record), indent=2) + "\n").encode())
