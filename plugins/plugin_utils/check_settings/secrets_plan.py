"""Plans the secrets that an inventory needs but vault.yml.example does not list, and the settings that refer to them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleError

from ..inventories import vault_files
from ..inventories.inventory_layout import from_sources
from ..inventories.variable_files import EditError, VariableFile
from ..paths import shown
from .secrets_survey import Need, Survey, survey

_UNCHECKED = "The inventory may need more secrets than vault.yml.example lists. It was not checked, because"


def _reference(name: str) -> str:
    return f"{{{{ {name} }}}}"


class Plan:
    """The edits for these secrets. The caller writes the vault first, so that no setting refers to a secret that does not exist.

    Args:
        target: The environment's variable files.
        sources: The inventory sources.
        loader: Ansible's loader, with the vault passwords.
        listed: The names of vault.yml.example that the caller generates.
        existing: The variables that have a value.
        surveys: Whether to check the inventory. Otherwise the plan is empty.

    Raises:
        EditError: if a setting has no suitable file, or a file cannot be edited.
    """

    def __init__(
        self,
        target: vault_files.Target,
        sources: Sequence[Path],
        loader: Any,
        listed: Collection[str],
        existing: Collection[str],
        *,
        surveys: bool,
    ) -> None:
        self._target = target
        self._sources = sources
        self._loader = loader
        self._remarks: list[str] = []
        self._files: dict[Path, VariableFile] = {}
        self._settings: dict[Path, list[str]] = {}
        #: The settings that belong in the vault itself, with their values.
        self.in_vault: dict[str, str] = {}
        found = self._survey(listed) if surveys else Survey()
        self._needs = found.needs
        names = dict.fromkeys(need.name for need in found.needs)
        #: The further variables to generate.
        self.names = [name for name in names if name not in listed and name not in existing]
        self._check_vault_location()
        for need in found.needs:
            if need.setting:
                self._refer(need)
        # Evaluate `is_changed` now. It applies the edits in memory, so an impossible edit fails before the vault is changed.
        self._changed = [file for file in self._files.values() if file.is_changed]
        self._remarks += [f"Added to {shown(path)}: {', '.join(settings)}." for path, settings in self._settings.items()]
        # Do not generate a secret that some hosts already have: a second value in the vault could replace the value that they use.
        if partial := [need.name for need in found.needs if not need.setting and need.name in existing]:
            self._remarks.append(f"Set for only some hosts: {', '.join(partial)}. Move them to {shown(target.vault)}.")
        if found.partial:
            advice = "Give the other hosts the same value, for example in group_vars/all."
            self._remarks.append(f"Not generated, because some hosts already have them: {', '.join(found.partial)}. {advice}")
        if found.unknown:
            self._remarks.append(
                f"Not generated, because only you know them: {', '.join(found.unknown)}. Set them in {shown(target.vault)}."
            )
        if surveys and not (listed or self.names or self._remarks):
            self._remarks.append("There is no secret to generate.")

    def _survey(self, listed: Collection[str]) -> Survey:
        try:
            found = survey(self._sources, self._loader, listed)
        except AnsibleError as error:
            # Show only the error's type, because its text may quote a secret.
            self._remarks.append(f"{_UNCHECKED} Ansible cannot load it ({type(error).__name__}). A deploy shows the cause.")
            return Survey()
        if not found.has_hosts:
            self._remarks.append(f"{_UNCHECKED} it has no hosts in a group such as redis or celery_worker.")
        return found

    def _check_vault_location(self) -> None:
        vault = self._target.vault
        if self._needs and (hidden := vault_files.hidden_by(vault)):
            raise EditError(vault_files.hiding_problem(vault, hidden))
        if self.names and self._is_shared(vault):
            raise EditError(f"Other environments read {shown(vault)} too. Give this environment its own vault.")

    def _is_shared(self, path: Path) -> bool:
        return bool(vault_files.sharers(path, from_sources(tuple(self._sources)), self._sources))

    def _refer(self, need: Need) -> None:
        path = self._file_of_application(need) if need.application else self._main_file()
        self._settings.setdefault(path, []).append(need.setting)
        if path == self._target.vault:
            self.in_vault[need.setting] = _reference(need.name)
            return
        if path not in self._files:
            self._files[path] = VariableFile(path, self._loader._vault.secrets or ())
        self._files[path].set(need.setting, _reference(need.name))

    def _main_file(self) -> Path:
        main = self._target.vault.with_name("main.yml")
        # Do not put the reference into a shared file, because another environment that reads the file would lack the secret.
        return self._target.vault if self._is_shared(main) else main

    def _file_of_application(self, need: Need) -> Path:
        applications = {other.application for other in self._needs if other.application and other.file == need.file}
        is_own = len(applications) == 1
        if need.file and is_own and need.file in self._target.others and not self._is_shared(need.file):
            return need.file
        raise EditError(
            f'Each application needs its own password. Set {need.setting}: "{_reference(need.name)}" for the hosts of '
            f"{need.application}, and repeat the command."
        )

    def save(self) -> None:
        """Write the settings. Raises OSError."""
        for file in self._changed:
            file.save()

    def result(self) -> dict[str, list[str]]:
        """Return the `settings` that the plan adds, and `remarks` for the operator."""
        return {"settings": [need.setting for need in self._needs if need.setting], "remarks": self._remarks}
