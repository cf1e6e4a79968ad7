"""The Ansible interface: variables, groups, tags, playbooks, roles, plugins and alerts."""

from __future__ import annotations

import functools
import json
import re
import runpy
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.playbook.play_context import PlayContext
from ansible.playbook.task import Task
from ansible.plugins import loader
from ansible.template import Templar
from ansible.vars.hostvars import HostVars
from ansible.vars.manager import VariableManager

#: Plugins that are named after their file, by directory. A task can name either a module or an action.
PLUGINS = {"modules": "module", "action": "module", "lookup": "lookup", "callback": "callback"}


def _files(*patterns: str) -> list[Path]:
    return [path for pattern in patterns for path in sorted(Path().glob(pattern)) if path.is_file()]


@functools.cache
def _load(path: Path) -> Any:
    # The base loader ignores tags such as !unsafe.
    return yaml.load(path.read_text(), Loader=yaml.CBaseLoader) or {}


def _playbooks() -> list[Path]:
    return _files("site.yml", "playbooks/*.yml", "playbooks/operations/*.yml")


@functools.cache
def _source() -> str:
    """Return the text of all roles, playbooks and plugins, without comment lines."""
    files = _files("site.yml", "playbooks/**/*.yml", "roles/**/*.yml", "roles/**/*.j2", "plugins/**/*.py", "celery_stack/*.py")
    return re.sub(r"(?m)^\s*#.*", "", "\n".join(file.read_text() for file in files if "tests" not in file.parts))


@functools.cache
def _words() -> set[str]:
    return set(re.findall(r"\w+", _source()))


# --- Variables ---


def _specs() -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the role, name and options of each entry point."""
    for file in _files("roles/*/meta/argument_specs.yml"):
        for entry_point, spec in _load(file)["argument_specs"].items():
            yield file.parts[1], entry_point, spec.get("options") or {}


def _flatten(options: dict[str, Any], prefix: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    for name, option in options.items():
        for alias in (name, *option.get("aliases", ())):
            yield prefix + alias, option
            yield from _flatten(option.get("options") or {}, f"{prefix}{alias}.")


@functools.cache
def _options() -> dict[str, dict[str, Any]]:
    """Return the options of all roles. A key within a variable is named `variable.key`."""
    return {name: option for _, _, options in _specs() for name, option in _flatten(options)}


def _preflight(name: str, value: Any) -> dict[str, Any]:
    """Return the result of preflight's check of a host that sets only this variable."""
    files = DataLoader()
    inventory = InventoryManager(files, sources=["host1,"])
    host = inventory.get_host("host1")
    host.set_variable(name, value)
    manager = VariableManager(files, inventory)
    variables = manager.get_vars(host=host) | {"hostvars": HostVars(inventory, manager, files), "check_settings_collect": True}
    variables |= {"check_settings_without_hosts": True, "inventory_dir": "inventory", "inventory_file": "inventory/hosts.yml"}
    task = Task.load({"check_settings": {"roles": []}}, loader=files)
    connection = loader.connection_loader.get("local", PlayContext())
    action = loader.action_loader.get("check_settings", task, connection, PlayContext(), files, Templar(files, variables))
    return dict(action.run(task_vars=variables))


def _mentions(name: str, messages: list[str]) -> bool:
    return any(re.search(rf"\b{re.escape(name)}\b", message.partition("\n")[0]) for message in messages)


def has_variable(entry: str) -> bool:
    """Return whether a role declares the variable in `NAME [= JSON]`, or preflight accepts it as deprecated.

    Preflight ignores names that do not resemble the project's, so only a warning shows that it knows an undeclared name.
    """
    name, _, default = entry.partition(" = ")
    if name in _options():
        return True
    variable = name.partition(".")[0]
    if variable in _options():
        # A mapping that declares no keys accepts any. The keys of celery_app_settings are checked as settings.
        parent = _options().get(name.rpartition(".")[0], {})
        return parent.get("type") == "dict" and "options" not in parent
    result = _preflight(variable, json.loads(default or '"value"'))
    return _mentions(variable, result.get("warnings", [])) and not _mentions(variable, result["ansible_facts"]["settings_problems"])


def has_choice(entry: str) -> bool:
    """Return whether the variable in `NAME VALUE` accepts the value."""
    name, _, value = entry.partition(" ")
    return value in _options()[name].get("choices", [value]) if name in _options() else has_variable(f"{name} = {json.dumps(value)}")


@functools.cache
def _shared_variables() -> set[str]:
    """Return the variables that are not settings, but that an inventory or a user's play can read."""
    files = _files("roles/*/vars/**/*.yml", "roles/site/defaults/main/aliases.yml")
    return {name for file in files for name in _load(file) if not name.startswith("_")}


def _variables() -> Iterator[tuple[str, str]]:
    defaults: dict[str, Any] = {}
    for file in _files("roles/*/defaults/**/*.yml"):
        defaults |= yaml.safe_load(file.read_text()) or {}
    yield from (("shared-variable", name) for name in _shared_variables())
    declared = {name for name in (*_options(), *defaults) if not name.startswith("_")} - _shared_variables()
    for name in declared:
        default = defaults.get(name)
        plain = isinstance(default, str | int | float) and re.fullmatch(r"[\w./-]+", str(default))
        yield "variable", f"{name} = {json.dumps(default)}" if plain else name
        yield from (("choice", f"{name} {value}") for value in _options().get(name, {}).get("choices", ()))

    # Playbooks have no argument specs, so their variables are found where users meet them.
    manual = _files("Makefile", "README.md", "docs/**/*.md", "roles/*/README.md") + _playbooks()
    others = {name for file in manual for name in re.findall(r"(?:-e +|--extra-vars +|call extra,)([a-z]\w+)[=,]", file.read_text())}
    others |= {name for file in _files("inventories/*/group_vars/**/*.yml*") for name in _load(file)}
    others |= {name for name in _words() if name.startswith("check_settings_")}
    # Only the inventory itself refers to its vault_ names.
    yield from (("playbook-variable", name) for name in (others - declared) & _words() if not name.startswith(("ansible_", "vault_")))
    yield from (("environment", name) for file in _files("plugins/**/*.py", "celery_stack/*.py") for name in _controller_environment(file))


def _controller_environment(file: Path) -> list[str]:
    return [] if "tests" in file.parts else re.findall(r"(?:name: |environ\S*\")(CELERY_PLATFORM_\w+)", file.read_text())


def is_read(name: str) -> bool:
    """Return whether a playbook, role or plugin uses the name."""
    return name in _words()


# --- Plays and tasks ---


@functools.cache
def _host_patterns() -> set[str]:
    given = {play["hosts"] for file in _playbooks() for play in _load(file) if "hosts" in play}
    filtered = {pattern for hosts in given for pattern in re.findall(r"\._hosts\(\s*'([^']+)'", hosts)}
    return filtered | {hosts for hosts in given if "{{" not in hosts}


def has_group(name: str) -> bool:
    """Return whether some play treats a member of the group differently from a host without groups."""
    inventory = InventoryManager(DataLoader(), parse=False)
    inventory.add_group(name)
    inventory.add_host("member", name)
    inventory.add_host("outsider", "ungrouped")
    # Plays exclude some groups from this one.
    inventory.add_group("celery_platform")
    for host in ("member", "outsider"):
        inventory.add_host(host, "celery_platform")
    inventory.reconcile_inventory()
    return any(len({"member", "outsider"} & {host.name for host in inventory.get_hosts(pattern)}) == 1 for pattern in _host_patterns())


def _tags_in(tasks: Any) -> Iterator[str]:
    for task in tasks if isinstance(tasks, list) else ():
        if isinstance(task, dict):
            tags = task.get("tags", [])
            if "{{" in str(tags):
                # The quoted words of a template are its possible tags.
                tags = [word for tag in ([tags] if isinstance(tags, str) else tags) for word in re.findall(r"(?:^|')([\w-]+)(?:$|')", tag)]
            yield from re.findall(r"[\w-]+", tags) if isinstance(tags, str) else tags
            for section in ("pre_tasks", "roles", "tasks", "post_tasks", "block", "rescue", "always"):
                yield from _tags_in(task.get(section))


@functools.cache
def _tags() -> set[str]:
    # `ansible-playbook --list-tags` is slow, and omits the tags in dynamic includes.
    files = _files("site.yml", "playbooks/**/*.yml", "roles/*/tasks/**/*.yml")
    return {tag for file in files for tag in _tags_in(_load(file))} - {"always", "never"}


def has_playbook(path: str) -> bool:
    """Return whether the file exists and has a play."""
    return Path(path).is_file() and bool(_load(Path(path)))


def has_role(entry: str) -> bool:
    """Return whether the role in `ROLE [ENTRY_POINT]` exists, with that task file."""
    role, _, entry_point = entry.partition(" ")
    return bool(_files(f"roles/{role}/tasks/{entry_point}.yml" if entry_point else f"roles/{role}/*/main.yml"))


@functools.cache
def _alerts() -> set[str]:
    return set(re.findall(r"(?m)^\s*- alert: (\w+)", _source()))


def public_plugins() -> list[tuple[str, str]]:
    """Return the kind and name of each plugin. A name that starts with an underscore is private, and omitted."""
    found = [(kind, file.stem) for directory, kind in PLUGINS.items() for file in _files(f"plugins/{directory}/*.py")]
    for file in _files("plugins/filter/*.py"):
        found += [("filter", name) for name in runpy.run_path(str(file))["FilterModule"]().filters()]
    return [(kind, name) for kind, name in found if not name.startswith("_")]


def names() -> Iterator[tuple[str, str]]:
    """Yield the kind and name of each part of the interface of the tree in the current directory."""
    yield from _variables()
    groups = {word for pattern in _host_patterns() for word in re.findall(r"[a-z]\w+", pattern)}
    for file in _files("inventories/*/hosts.yml"):
        groups |= set(_load(file)["all"].get("children", ()))
    yield from (("group", name) for name in groups - {"all", "localhost"} if has_group(name))
    yield from (("tag", name) for name in _tags())
    yield from (("playbook", str(file)) for file in _playbooks() if not file.name.startswith("_"))
    yield from (("role", path.name) for path in Path("roles").iterdir())
    yield from (("role", f"{role} {name}") for role, name, _ in _specs() if has_role(f"{role} {name}"))
    yield from public_plugins()
    yield from (("alert", name) for name in _alerts())
    yield from (("host-metric", name) for name in _words() if name.startswith("celery_host_"))


def has_host_metric(name: str) -> bool:
    """Return whether a role or module writes the metric for the node exporter. An alert rule that reads it does not count."""
    return any(re.search(f"{name}[ {{]", file.read_text()) for file in _files("plugins/module*/**/*.py", "roles/*/tasks/*.yml"))


loader.init_plugin_loader()

CHECKS = {
    "variable": has_variable,
    "shared-variable": lambda name: name in _shared_variables() or name in _options(),
    "choice": has_choice,
    "playbook-variable": is_read,
    "environment": is_read,
    "group": has_group,
    "tag": lambda name: name in _tags(),
    "playbook": has_playbook,
    "role": has_role,
    "module": lambda name: loader.module_loader.has_plugin(name) or loader.action_loader.has_plugin(name),
    "lookup": loader.lookup_loader.has_plugin,
    "callback": loader.callback_loader.has_plugin,
    "filter": lambda name: loader.filter_loader.get(name) is not None,
    "alert": lambda name: name in _alerts(),
    "host-metric": has_host_metric,
}
