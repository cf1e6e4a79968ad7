"""Starts the direct path. This is the only module of the command line that loads Ansible, and only when it is called."""

from __future__ import annotations

import atexit
import functools
import gc
import importlib
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from ..operations.options import BOOLEANS
from . import runner
from .project import Site, UsageError
from .runner import Request

#: A password or a variables file in such a place can be read only once, so a playbook could not take over.
_READ_ONCE = re.compile(r"/dev/(fd/|stdin)|/proc/self/fd/|(^|=)-$")


class NeedsPlaybookError(Exception):
    """The direct path cannot serve a request, and has changed nothing. The message is the reason."""


@functools.cache
def _load_ansible() -> None:
    os.environ.update(runner.environment() | {"ANSIBLE_HOST_PATTERN_MISMATCH": "ignore"})
    # Imports create many objects, and no garbage.
    gc.set_threshold(50_000)
    # The collection at exit would only delay the prompt.
    atexit.register(gc.freeze)
    importlib.import_module("ansible.cli")
    importlib.import_module("ansible.plugins.loader").init_plugin_loader()


def _module(name: str, package: str = "direct") -> Any:
    _load_ansible()
    return importlib.import_module(f"ansible_collections.{runner.COLLECTION}.plugins.plugin_utils.{package}.{name}")


def _errors() -> tuple[type[Exception], ...]:
    return _module("route").UnsupportedError, importlib.import_module("ansible.errors").AnsibleError


@functools.cache
def _open(*arguments: str) -> Any:
    """Return the session, or the reason why there is none. A preview and its operation share either."""
    try:
        opened = _module("session").Session(_module("inventory").Inventory(arguments))
    # The playbook reports an error in the inventory with its file and line.
    except _errors() as error:
        return str(error)
    atexit.register(opened.close)
    return opened


def session(request: Request) -> Any:
    """Return the `direct.session.Session` for a request's inventory and options. Raises NeedsPlaybookError if there can be none."""
    os.environ.update(request.environment)
    if isinstance(opened := _open(*request.site.sources(), *request.arguments), str):
        raise NeedsPlaybookError(opened)
    return opened


def _session_before_playbook(request: Request) -> Any:
    if not BOOLEANS.get(os.environ.get("CELERY_STACK_DIRECT", "").lower(), True):
        raise NeedsPlaybookError("CELERY_STACK_DIRECT is off")
    if any(map(_READ_ONCE.search, [*request.arguments, *(value for name, value in os.environ.items() if name.startswith("ANSIBLE_"))])):
        raise NeedsPlaybookError("an option names a pipe")
    return session(request)


def log_in(request: Request) -> None:
    """Let the operator answer ssh's questions before a playbook starts, as far as the direct path can reach the hosts."""
    with suppress(NeedsPlaybookError):
        _session_before_playbook(request).log_in()


def run(request: Request) -> int:
    """Run an operation, and return its exit status. Raises NeedsPlaybookError if its playbook must run instead."""
    operation = request.operation
    if request.as_json and not operation.option("format"):
        raise NeedsPlaybookError("--json prints the summary of a playbook")
    opened = _session_before_playbook(request)
    given = {option.key: request.values[option.variable] for option in operation.options if option.variable in request.values}
    try:
        return int(_module("terminal").run(opened, operation.name, given, request.check, runner.call))
    except _module("route").UnsupportedError as error:
        raise NeedsPlaybookError(str(error)) from None


def console(request: Request, **options: Any) -> int:
    """Serve the console for a request's inventory, and return the exit status. Raises UsageError if it cannot start."""
    try:
        opened, server = session(request), _module("server", "console")
    except NeedsPlaybookError as reason:
        raise UsageError(f"The console needs direct SSH sessions, and cannot open them: {reason}") from None
    except ModuleNotFoundError as error:
        raise UsageError(
            f"The console needs the package {error.name}. Install it: {sys.executable} -m pip install flask waitress"
        ) from None
    return int(server.serve(opened, request.site.name, **options))


@contextmanager
def variables(site: Site, arguments: list[str], application: str) -> Iterator[Any]:
    """Yield the `direct.variables.Variables` of an application. Its errors become UsageError."""
    module = _module("variables")
    try:
        yield module.Variables([*site.sources(), *arguments], application)
    except module.ERRORS as error:
        hint = " Give the vault's password with --ask-vault-pass or --vault-password-file." if "vault secret" in str(error) else ""
        raise UsageError(f"{error}{hint}") from None


def vault_file(site: Site) -> str:
    """Return the path of an environment's vault."""
    files, loader = _module("vault_files", "inventories"), importlib.import_module("ansible.parsing.dataloader").DataLoader()
    return os.path.relpath(str(files.target([Path(os.path.abspath(site.inventory))], loader).vault))


def login(site: Site, host: str, arguments: list[str]) -> list[str]:
    """Return the command that opens a shell on a host, by default the first worker host; [] for an absent lab. Raises UsageError."""
    try:
        inventory, route = _module("inventory").Inventory([*site.sources(), *arguments]), _module("route")
        host = host or next((name for name in inventory.groups.get("celery_worker", ()) if name in inventory.selected), "")
        if host not in inventory.selected:
            raise UsageError(f"Name one of the hosts in {site.inventory}: {', '.join(inventory.selected)}")
        is_absent = host in inventory.groups.get("lab", ()) and "ansible_host" not in inventory.variables_of(host)
        return [] if is_absent else list(route.terminal_command(route.plugin_for(inventory.templar(host))))
    except _errors() as error:
        raise UsageError(str(error)) from None
