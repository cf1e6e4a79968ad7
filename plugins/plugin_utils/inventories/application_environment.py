"""Edits an application's environment variables: plain values in the inventory, and secrets in the vault."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import count
from pathlib import Path
from typing import Any

from .variable_files import TEMPLATE, VariableFile
from .vault_files import EXAMPLE

PLAIN, SECRET = "celery_app_environment", "celery_app_secret_environment"
#: These list the variables that receive a URL from the deployment.
URL_LISTS = ("celery_app_broker_url_variables", "celery_app_cache_url_variables")
SETTINGS = (PLAIN, SECRET, *URL_LISTS)
REFERENCE = re.compile(r"\{\{ *(vault_\w+) *\}\}")


def escaped(value: str) -> str:
    """Return a template that evaluates to the value."""
    return TEMPLATE.sub(r"{{ '\g<0>' }}", value)


class ApplicationEnvironment:
    """The variables of one application. Nothing is written before `save`. Methods raise EditError and OSError."""

    def __init__(self, places: dict[str, Path], vault: Path, others: Iterable[Path], secrets: Sequence[tuple[str, Any]]) -> None:
        """Read the files. `places` has the file of each of SETTINGS, and `others` are the inventory's further variable files."""
        self.files = {path: VariableFile(path, secrets) for path in dict.fromkeys((vault, *places.values(), *others))}
        self.vault = self.files[vault]
        self._places = {setting: self.files[path] for setting, path in places.items()}
        self._generated = VariableFile(vault.with_name(EXAMPLE)).values
        self._unused: list[str] = []

    def entries(self, setting: str) -> dict[str, Any]:
        """Return the variables in one of SETTINGS, with their values as written."""
        found = self._places[setting].values.get(setting)
        return dict.fromkeys(found) if isinstance(found, list) else found if isinstance(found, dict) else {}

    def names(self) -> list[str]:
        """Return the names of all variables."""
        return [name for setting in SETTINGS for name in self.entries(setting)]

    def set(self, name: str, value: str, *, is_secret: bool) -> None:
        """Set a variable, and remove it from the other settings. An empty value is never a secret."""
        setting = SECRET if is_secret and value else PLAIN
        if setting == SECRET:
            # A generated secret is not overwritten, because a new vault would replace the operator's value with a random one.
            key = own if (own := self._own_key(name)) and own not in self._generated else self._new_key(name)
            self.vault.set_literal(key, value)
        self._places[setting].set_entry(setting, name, f"{{{{ {key} }}}}" if setting == SECRET else escaped(value))
        self.unset(name, [other for other in SETTINGS if other != setting])

    def unset(self, name: str, settings: Iterable[str] = SETTINGS) -> None:
        """Remove a variable, and its secret unless another setting refers to that."""
        for setting in (setting for setting in settings if name in self.entries(setting)):
            if setting == SECRET and (key := self._own_key(name)):
                self._unused.append(key)
            if setting in URL_LISTS:
                self._places[setting].set(setting, [other for other in self.entries(setting) if other != name])
            else:
                self._places[setting].set_entry(setting, name, None)

    def save(self) -> bool:
        """Write the files, and return whether any has changed. In this order, an interruption leaves no reference without its secret."""
        changed = [file.save() for file in self.files.values()]
        for key in self._unused:
            self.vault.set(key, None)
        return self.vault.save() or any(changed)

    def _mentions(self, key: str) -> int:
        return sum(len(re.findall(rf"\b{key}\b", re.sub(r"(?m)^ *#.*", "", file.text))) for file in self.files.values())

    def _own_key(self, name: str) -> str:
        """Return the vault's key for a variable, unless another setting uses it too."""
        found = REFERENCE.fullmatch(str(self.entries(SECRET).get(name)))
        return found[1] if found and found[1] in self.vault.values and self._mentions(found[1]) == 2 else ""

    def _new_key(self, name: str) -> str:
        keys = (f"vault_env_{name.lower()}{f'_{number}' if number > 1 else ''}" for number in count(1))
        return next(key for key in keys if not self._mentions(key))
