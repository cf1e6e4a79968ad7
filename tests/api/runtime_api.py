"""The interface of the runtime package: settings, commands, metrics and Python names.

Importing all of its modules patches Celery, so this needs a process of its own.
"""

from __future__ import annotations

import ast
import contextlib
import functools
import importlib
import inspect
import json
import os
import pkgutil
import re
import tempfile
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import click
from celery import Celery
from prometheus_client import CollectorRegistry

PACKAGE = "celery_platform"
PREFIX = "CELERY_PLATFORM_"
REQUIRED = {"application": f"{__name__}:app", "broker_url": "memory://"}

#: The application that celery_platform.worker loads when it is imported.
app = Celery("snapshot")
os.environ |= {PREFIX + name.upper(): value for name, value in REQUIRED.items()}


def _resolve(name: str) -> Any:
    return pkgutil.resolve_name(f"{PACKAGE}.{name}")


# --- Settings ---


def _settings() -> Iterator[tuple[str, str]]:
    defaults = _resolve("settings:load_settings")()
    for name, kind in typing.get_type_hints(type(defaults)).items():
        if name.startswith(("_", "model_")) or name in ("given", "own"):
            continue
        if "SecretStr" in str(kind):
            yield "credential", name
            continue
        variable, default = PREFIX + name.upper(), getattr(defaults, name)
        plain = isinstance(default, str | int) and name not in REQUIRED
        yield "setting", f"{variable} = {json.dumps(default)}" if plain else variable
        if typing.get_origin(kind) is typing.Literal:
            yield from (("setting-choice", f"{variable} {value}") for value in typing.get_args(kind))


def has_setting(entry: str) -> bool:
    """Return whether the variable in `NAME [= JSON]` is a setting, or services still start with it."""
    variable, _, default = entry.partition(" = ")
    settings = importlib.import_module(f"{PACKAGE}.settings")
    if variable.removeprefix(PREFIX).lower() in settings.FIELDS:
        return True
    with mock.patch.dict(os.environ, {variable: str(json.loads(default or "1"))}), contextlib.suppress(settings.BadSettings):
        return bool(settings.load_settings())
    return False


def has_setting_choice(entry: str) -> bool:
    """Return whether the setting in `NAME VALUE` accepts the value."""
    variable, value = entry.split()
    settings = importlib.import_module(f"{PACKAGE}.settings")
    with contextlib.suppress(settings.BadSettings, TypeError):
        return bool(settings.Settings(**REQUIRED, **{variable.removeprefix(PREFIX).lower(): value}))
    return False


def has_credential(name: str) -> bool:
    """Return whether the settings read a systemd credential of this name."""
    settings = importlib.import_module(f"{PACKAGE}.settings")
    with tempfile.TemporaryDirectory() as directory, mock.patch.dict(os.environ, CREDENTIALS_DIRECTORY=directory):
        Path(directory, name).write_text("secret")
        try:
            return bool(settings.load_settings() != settings.Settings(**REQUIRED, given=frozenset(REQUIRED)))
        except settings.BadSettings:
            # It was read, but needs another form or a second setting.
            return True


# --- Command line ---


def _parameters(command: click.Command) -> Iterator[str]:
    """Yield each flag, each choice as `--flag=value`, and each positional argument as `<position>`."""
    arguments = [parameter for parameter in command.params if isinstance(parameter, click.Argument)]
    for parameter in command.params:
        flags = [f"<{arguments.index(parameter) + 1}>"] if parameter in arguments else parameter.opts + parameter.secondary_opts
        yield from flags
        if isinstance(parameter.type, click.Choice):
            yield from (f"{flags[0]}={choice}" for choice in parameter.type.choices)


def commands(command: click.Command, path: str) -> Iterator[tuple[str, str]]:
    yield "command", path
    yield from (("option", f"{path} {parameter}") for parameter in _parameters(command))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            if subcommand := command.get_command(context, name):
                yield from commands(subcommand, f"{path} {name}")


def _find_command(path: str) -> click.Command | None:
    command = _resolve("cli:main")
    for name in path.split()[1:]:
        command = command.get_command(click.Context(command), name) if isinstance(command, click.Group) else None
    return typing.cast("click.Command | None", command)


def has_option(entry: str) -> bool:
    """Return whether the command in `COMMAND PARAMETER` takes the parameter."""
    path, _, parameter = entry.rpartition(" ")
    command = _find_command(path)
    return command is not None and parameter in _parameters(command)


# --- Metrics ---


@functools.cache
def _metrics() -> set[str]:
    """Return each metric of a scrape as `NAME`, and each of its labels as `NAME LABEL`."""
    exporter = importlib.import_module(f"{PACKAGE}.exporter")
    registry = CollectorRegistry()
    events = exporter.Events(_resolve("settings:load_settings")(), registry)
    # Only samples show labels, so every metric needs one.
    task = {"uuid": "1", "name": "task", "queue": "default", "hostname": "worker", "timestamp": 1, "runtime": 1, "reason": "failed"}
    for kind in ("task-sent", "task-started", "task-succeeded", "task-dead-lettered", "worker-heartbeat", "beat-tick"):
        events.take(task | {"type": kind})
    look = exporter.Look(lengths={("default", "0"): 1})
    vars(look).update({name: {"default": 1} for name, value in vars(look).items() if value == {}})
    look.unacknowledged = look.unacknowledged or 1
    registry.register(exporter.Collector(lambda: look, events))
    found = set()
    for metric in registry.collect():
        name = metric.name + ("_total" if metric.type == "counter" else "")
        found |= {name, *(f"{name} {label}" for sample in metric.samples for label in sample.labels)}
    # The other collectors are private. Their metrics are in this page, which is generated from a scrape.
    for page in Path("docs").rglob("metrics.md"):
        for name, labels in re.findall(r"(?m)^\| `(celery_\w+)` \| \w+ \|([^|]*)\|", page.read_text()):
            found |= {name, *(f"{name} {label}" for label in re.findall(r"\w+", labels))}
    return found


# --- Python names ---


def defined_names(body: list[ast.stmt]) -> Iterator[tuple[str, ast.stmt]]:
    """Yield the public names that statements define. Imported names belong to their own module."""
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found = [node.name]
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            found = [n.id for target in targets for n in ast.walk(target) if isinstance(n, ast.Name) and isinstance(n.ctx, ast.Store)]
        else:
            found = []
            if isinstance(node, ast.If | ast.Try | ast.With):
                yield from defined_names(node.body)
        yield from ((name, node) for name in found if not name.startswith("_") and name != "logger")


def _signature(value: Any) -> str:
    """Return the parameters of a function or class without types, and with `...` for each default."""
    if isinstance(value, click.Command) or not callable(value):
        return ""
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:
        return ""
    bare = [p.replace(annotation=p.empty, default=p.empty if p.default is p.empty else ...) for p in parameters]
    return str(inspect.Signature(bare)).replace("Ellipsis", "...")


def _python_names() -> Iterator[str]:
    package = importlib.import_module(PACKAGE)
    modules = [found.name for found in pkgutil.walk_packages(package.__path__, f"{PACKAGE}.") if "._" not in found.name]
    for module in (PACKAGE, *modules):
        loaded = importlib.import_module(module)
        yield module
        defined = dict(defined_names(ast.parse(inspect.getsource(loaded)).body))
        yield from (f"{module}:{name}" for name in getattr(loaded, "__all__", ()) if name not in defined)
        for name, node in defined.items():
            if not hasattr(loaded, name):
                continue
            value = getattr(loaded, name)
            own_constructor = isinstance(node, ast.ClassDef) and ("__init__" in vars(value) or hasattr(value, "_fields"))
            yield f"{module}:{name}{_signature(value) if own_constructor or isinstance(node, ast.FunctionDef) else ''}"
            for member, definition in dict(defined_names(node.body) if isinstance(node, ast.ClassDef) else ()).items():
                yield f"{module}:{name}.{member}{_signature(getattr(value, member)) if isinstance(definition, ast.FunctionDef) else ''}"


def _accepts(value: Any, parameters: str) -> bool:
    """Return whether calls that fitted the released parameters still fit: by position, by keyword, and with defaults left out."""
    old = typing.cast("ast.FunctionDef", ast.parse(f"def released({parameters}: ...").body[0]).args
    positional = [argument.arg for argument in old.posonlyargs + old.args]
    keywords = dict.fromkeys(argument.arg for argument in old.kwonlyargs)
    required = {argument.arg: None for argument, default in zip(old.kwonlyargs, old.kw_defaults, strict=True) if default is None}
    # Nobody passes `self` or an unused `_` by keyword.
    unnamed = max([len(old.posonlyargs), *(index + 1 for index, name in enumerate(positional) if name == "self" or name[0] == "_")])
    signature = inspect.signature(value)
    try:
        signature.bind(*positional[: len(positional) - len(old.defaults)], **required)
        signature.bind(*positional[:unnamed], **dict.fromkeys(positional[unnamed:]), **keywords)
        bound = signature.bind(*positional, **keywords).arguments
    except TypeError:
        return False
    return all(bound.get(name, name) == name for name in positional)


def has_python_name(entry: str) -> bool:
    """Return whether `MODULE[:NAME[.MEMBER]][(PARAMETERS)]` can be imported, and called with these parameters."""
    name, _, parameters = entry.partition("(")
    try:
        value = pkgutil.resolve_name(name if ":" in name else f"{name}:")
    except ImportError:
        return False
    except AttributeError:
        # A field without a default exists only on instances.
        owner, _, member = name.rpartition(".")
        if ":" not in owner or not has_python_name(owner):
            return False
        return any(member in inspect.get_annotations(base) for base in inspect.getmro(pkgutil.resolve_name(owner)))
    return not parameters or (callable(value) and _accepts(value, parameters))


def names() -> Iterator[tuple[str, str]]:
    """Yield the kind and name of each part of the interface of the importable package."""
    yield from _settings()
    yield from commands(_resolve("cli:main"), "celery-platform")
    yield from (("metric", name) for name in _metrics())
    yield from (("python", name) for name in _python_names())


CHECKS = {
    "setting": has_setting,
    "setting-choice": has_setting_choice,
    "credential": has_credential,
    "command": lambda path: _find_command(path) is not None,
    "option": has_option,
    "metric": lambda name: name in _metrics(),
    "python": has_python_name,
}
