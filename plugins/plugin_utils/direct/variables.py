"""Finds the files that hold an application's variables, and edits them for `celery-stack variables`."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from ansible import context
from ansible.errors import AnsibleError
from ansible.parsing.vault import EncryptedString

from ..inventories import env_file, importing, inventory_layout, inventory_sources, lab_beat, vault_files
from ..inventories.application_environment import PLAIN, REFERENCE, SECRET, SETTINGS, URL_LISTS, ApplicationEnvironment, Storage
from ..inventories.variable_files import EditError, replace
from ..paths import ROLES, shown
from .inventory import Inventory
from .route import UnsupportedError

#: The exceptions of this module.
ERRORS = (AnsibleError, EditError, OSError, UnsupportedError)


@dataclass(frozen=True)
class Outcome:
    """The result of `Variables.change`."""

    is_changed: bool
    #: For each variable that was stored as a secret, whether it is encrypted.
    secrets: dict[str, bool]
    #: The vault's path, for messages.
    vault: str


def _shown_value(name: str, value: object) -> str:
    if not isinstance(value, str | int):
        # Do not show the value, because YAML may have changed its text, as from 1.10 to 1.1.
        return "(not a string: put the value in quotes)"
    if REFERENCE.fullmatch(str(value)):
        return "(in the vault)"
    return "(looks like a secret, but is not in the vault)" if env_file.is_secret(name, str(value)) else str(value)


class Variables:
    """The variables of an application, or of the only one. `arguments` are options of ansible-playbook."""

    def __init__(self, arguments: Sequence[str], application: str) -> None:
        """Load the inventory."""
        self._inventory = inventory = Inventory(arguments)
        hosts: dict[str, list[str]] = {}
        for host in (host for group in ("celery_worker", "celery_beat") for host in inventory.groups.get(group, ())):
            hosts.setdefault(str(inventory.templar(host).resolve_variable_expression("celery_app_name")), []).append(host)
        application = application or ", ".join(hosts)
        if application not in hosts:
            raise EditError(f"Choose one with --application: {', '.join(hosts)}." if hosts else "The inventory has no worker hosts.")
        self._hosts = hosts.pop(application)
        self._is_lab = any(host in inventory.groups.get("lab", ()) for host in self._hosts)
        self._other_hosts = [host for others in hosts.values() for host in others]

    def listing(self) -> dict[str, str]:
        """Return each variable's value as written, or a description in place of a secret."""
        host, found = self._hosts[0], {}
        for setting, description in {
            PLAIN: "",
            SECRET: "(secret)",
            URL_LISTS[0]: "(the broker's URL)",
            URL_LISTS[1]: "(the cache's URL)",
        }.items():
            values = self._inventory.variables_of(host)[setting]
            values = self._inventory.templar(host).template(values) if isinstance(values, str) else values
            for name in values:
                value = None if description else values[name]
                if isinstance(value, EncryptedString):
                    found[str(name)] = "(secret)"
                    continue
                found[str(name)] = description or _shown_value(name, value)
        return dict(sorted(found.items()))

    @staticmethod
    def validate(name: str, public_value: str = "") -> None:
        """Raise EditError for an unusable name, and for a secret on the command line."""
        if not env_file.NAME.fullmatch(name):
            raise EditError("A name consists of letters, digits and _, and does not start with a digit.")
        if env_file.RESERVED.fullmatch(name):
            raise EditError(f"The deployment sets {name} itself.")
        if env_file.is_secret(name, public_value):
            raise EditError(f"{name} looks like a secret. Leave out its value to be asked for it, or add --plain.")

    def read(self, path: str, *, with_servers: bool) -> tuple[dict[str, tuple[str, Storage]], list[str]]:
        """Return the variables of a .env file, each with its storage, and remarks."""
        settings = self._inventory.variables_of(self._hosts[0])
        secrets = settings[SECRET]
        current = {name: value for entries in (settings[PLAIN], secrets) if isinstance(entries, dict) for name, value in entries.items()}
        supplied = importing.lab_database_variables(current, settings.get("lab_postgresql_password"))
        found, remarks = importing.read(Path(path), with_servers=with_servers or not self._is_lab, supplied=supplied, existing=current)
        stored = {name: (value, Storage.SECRET if name in secrets else env_file.storage_of(name, value)) for name, value in found.items()}
        return stored, remarks

    def turn_off_lab_beat(self) -> list[str]:
        """Take a lab's hosts out of the group celery_beat, unless the operator has put them back before. Return remarks."""
        remarks = []
        files = [file for source in self._sources() for file in inventory_sources.files_of(source)]
        for file in files if self._is_lab else ():
            if file.suffix not in (".yml", ".yaml"):
                continue
            before = file.read_text()
            after = lab_beat.turned_off(before)
            if after != before:
                replace(file, after.encode())
                remarks.append(lab_beat.REMARK.format(shown(file)))
        return remarks

    def change(self, changes: dict[str, tuple[str, Storage] | None]) -> Outcome:
        """Set each variable, or remove it for None."""
        with self._opened() as environment:
            for name, change in changes.items():
                if change:
                    environment.set(name, *change)
                elif name in environment:
                    environment.unset(name)
                else:
                    raise EditError(f"The inventory does not list the variable {name}.")
            sources = self._sources()
            for path, file in environment.files.items():
                if file.is_changed and (others := vault_files.sharers(path, inventory_layout.from_sources(tuple(sources)), sources)):
                    raise EditError(f"{shown(path)} also applies to {shown(others[0])}. Give this environment its own file.")
            secrets = {name: environment.is_encrypted(name) for name in changes if environment.is_in_vault(name)}
            return Outcome(environment.save(), secrets, shown(environment.vault.path))

    @staticmethod
    def _sources() -> list[Path]:
        return list(inventory_layout.existing(context.CLIARGS["inventory"]))

    def _files(self, setting: str, hosts: list[str]) -> set[Path]:
        files = (vault_files.file_of(self._inventory.variables_of(host).get(setting)) for host in hosts)
        return {file for file in files if file and not file.resolve().is_relative_to(ROLES.resolve())}

    @contextmanager
    def _opened(self) -> Iterator[ApplicationEnvironment]:
        loader, places = self._inventory.loader, {}
        target = vault_files.target(self._sources(), loader)
        for setting in SETTINGS:
            name = setting if self._files(setting, self._hosts) else "celery_app_name"
            files = self._files(name, self._hosts)
            if len(files) != 1 or not files <= {target.vault, *target.others} or files & self._files(name, self._other_hosts):
                raise EditError(f"Define {setting} in one file of group_vars that applies only to this application.")
            (places[setting],) = files
        # Take a lock, because two concurrent commands would overwrite each other's changes to the vault.
        lock = os.open(self._sources()[0], os.O_RDONLY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            # Include the hosts files, because they can also refer to secrets and hold encrypted values.
            others = [*target.others, *(file for source in self._sources() for file in inventory_sources.files_of(source))]
            yield ApplicationEnvironment(places, target.vault, others, loader._vault.secrets or ())
        finally:
            os.close(lock)
