"""Collects the Python sources that a call needs on a host. Ansible's packaging parses every file, which takes longer than most calls."""

from __future__ import annotations

import functools
import importlib.util
import re
from collections.abc import Iterator
from pathlib import Path

import ansible.module_utils

from ...module_utils.remote.agent import FUNCTIONS, LOADER, PLUGINS, PROFILE
from ..paths import ROOT

_ROOTS = {PLUGINS: ROOT / "plugins", "ansible.module_utils": Path(ansible.module_utils.__file__).parent}
_IMPORT = re.compile(r"^( *)(?:from ([\w.]+) import (\([^)]*\)|.*)|import ([\w.]+))", re.MULTILINE)
#: The agent and AnsibleModule import these by computed names.
_ALWAYS = [LOADER, *(f"ansible.module_utils._internal._json._profiles._module_{PROFILE}_{direction}" for direction in ("c2m", "m2c"))]


@functools.cache
def _source(name: str) -> tuple[str, bool] | None:
    """Return a module's text and whether it is a package; None if it is neither the collection's nor among Ansible's utilities."""
    for package, root in _ROOTS.items():
        if f"{package}.".startswith(f"{name}."):
            return "", True
        if name.startswith(f"{package}."):
            path = root.joinpath(*name.removeprefix(f"{package}.").split("."))
            file = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
            if file.exists() or path.is_dir():
                return file.read_text() if file.exists() else "", path.is_dir()
    return None


@functools.cache
def _imports(name: str, nested: bool) -> list[str]:
    text, is_package = _source(name) or ("", False)
    parent = name.rpartition(".")[0]

    def names() -> Iterator[str]:
        for indent, origin, members, plain in _IMPORT.findall(text):
            if nested or not indent:
                yield (base := plain or importlib.util.resolve_name(origin, name if is_package else parent))
                yield from (f"{base}.{member}" for member in re.findall(r"\w+", members))

    return [found for found in (parent, *names()) if _source(found)]


def needed_by(module: str) -> dict[str, tuple[str, bool]]:
    """Return the sources of a module and of all that it imports, by name."""
    is_ansible_module = module != FUNCTIONS
    found, waiting = {}, [module, *_ALWAYS * is_ansible_module]
    while waiting:
        if (name := waiting.pop()) not in found and (source := _source(name)):
            found[name] = source
            waiting += _imports(name, nested=is_ansible_module)
    return found
