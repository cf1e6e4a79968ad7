"""Translate the results of modules into what they mean for an operator. A dry run and a real run share this translation."""

from __future__ import annotations

import os.path
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from ...module_utils.host.service_health import STOPPED

Values = Mapping[str, Any]

#: Each action, and the word for it in the modules' results and after a real run.
PAST = {
    "build": "built",
    "run": "ran",
    "switch": "switched",
    "add": "added",
    "change": "changed",
    "remove": "removed",
    "start": "started",
    "restart": "restarted",
    "reload": "reloaded",
    "resume": "resumed",
    "stop": "stopped",
    "stop and remove": "stopped and removed",
    "enable": "enabled",
}
_ACTIONS = {past: action for action, past in PAST.items()}
#: A file of an application's next revision. The switch names the secrets in it.
_IN_REVISION = re.compile(r"/etc/celery/[^/]+/next/")
_UNIT_FILE = re.compile(r"/etc/systemd/system/[^/@]+\.(service|timer)")


@dataclass(frozen=True)
class Effect:
    """Something that a deploy does on a host."""

    #: A key of PAST.
    action: str
    #: A unit, a command, or a phrase.
    subject: str
    detail: str = ""
    #: False if the dry run could not make the real run's decision.
    certain: bool = True


@dataclass(frozen=True)
class Call:
    """A successful run of a module."""

    arguments: Values
    result: Values
    is_dry: bool

    @property
    def service(self) -> str:
        """The unit of a Redis module's server."""
        return str(self.arguments["server"]["service"])


def _on_unit(unit: str, done: str, detail: str = "", certain: bool = True) -> Effect:
    return Effect("stop and remove" if done == "removed" else _ACTIONS[done], unit, detail, certain)


def _units(call: Call) -> Iterator[Effect]:
    for unit, done in call.result.get("done", {}).items():
        yield _on_unit(unit, done, certain=unit not in call.result.get("guessed", ()))


def _revision(call: Call) -> Iterator[Effect]:
    application, result = call.arguments.get("application"), call.result
    if result.get("migrates"):
        yield Effect("stop and remove", "the services of Celery Platform 0.1.0")
    if "done" in result and result.get("new_release"):
        yield Effect("switch", f"{application} to the release {result['release']}")
    for kind, names in result.get("differences", {}).items():
        for name, difference in sorted(names.items()):
            yield Effect(_ACTIONS[difference], f"the {kind.removesuffix('s')} {name} of {application}")
    yield from _units(call)


def _build(call: Call) -> Iterator[Effect]:
    if call.result.get("built"):
        is_monitor = call.arguments.get("link")
        yield Effect("build", "the monitors' environment" if is_monitor else f"the release {os.path.basename(call.result['path'])}")


def _build_commands(call: Call) -> Iterator[Effect]:
    # Not their text, which no other output shows either.
    if count := call.result.get("commands"):
        yield Effect("run", f"{count} build command{'s' if count > 1 else ''} of {call.arguments['application']}")


def _acl(call: Call) -> Iterator[Effect]:
    if call.result.get("users_changed") and call.result.get("configured"):
        yield Effect("change", f"the users or passwords of {call.service}")


def _redis_live(call: Call) -> Iterator[Effect]:
    if done := call.result.get("done"):
        yield _on_unit(call.service, done)
    if call.result.get("changed") and not call.result.get("role"):
        yield Effect("restart", call.service, "its settings could not be compared", certain=False)
    names = [name for name in call.result.get("settings", ()) if name not in (done, "started", "enabled", "takeover", "TLS")]
    if settings := [name for name in names if not name.startswith("user ")]:
        yield Effect("change", f"the running {call.service}", ", ".join(settings))


def _redis_restart(call: Call) -> Iterator[Effect]:
    state = call.arguments.get("state", "restarted")
    if not call.result.get("changed") or state == "handed_over":
        return
    detail = "after a failover" if call.result.get("handed_over") else ""
    if call.is_dry and call.arguments.get("sentinels"):
        detail = "after a failover, if it is the master"
    yield _on_unit(call.service, state, detail)


def _redis_repair(call: Call) -> Iterator[Effect]:
    fault, done = call.arguments["fault"], call.result.get("done")
    if not call.result.get("changed"):
        return
    if call.is_dry:
        yield Effect("restart", call.service, fault, certain=False)
    else:
        yield _on_unit(call.service, "started" if (fault, done) == (STOPPED, "restarted") else str(done), fault)


def _rabbitmq_restart(call: Call) -> Iterator[Effect]:
    if done := call.result.get("done"):
        fault = call.arguments.get("fault") or ""
        # The real run first tries a repair that needs no restart.
        is_open = call.is_dry and done == "restarted" and bool(fault) and not call.result.get("because")
        yield _on_unit(call.arguments["service"], done, fault, certain=not is_open)


def _rabbitmq_retire(call: Call) -> Iterator[Effect]:
    if call.result.get("changed"):
        yield Effect("stop and remove", "rabbitmq-server.service")
    elif call.is_dry:
        yield Effect("stop and remove", "rabbitmq-server.service", "once its cluster has forgotten it", certain=False)


def _change_of(subject: str) -> Callable[[Call], Iterator[Effect]]:
    def effects(call: Call) -> Iterator[Effect]:
        if call.result.get("changed"):
            yield Effect("change", subject)

    return effects


#: The modules that start, stop or reconfigure something that runs. A new one must be added here, or the plan omits it.
OF_MODULES: dict[str, Callable[[Call], Iterator[Effect]]] = {
    "systemd_units": _units,
    "celery_revision": _revision,
    "celery_build": _build,
    "_build_commands": _build_commands,
    "redis_prepare": _acl,
    "redis_live": _redis_live,
    "redis_restart": _redis_restart,
    "_redis_repair": _redis_repair,
    "rabbitmq_restart": _rabbitmq_restart,
    "rabbitmq_retire": _rabbitmq_retire,
    "rabbitmq_join": _change_of("the members of RabbitMQ's cluster"),
    "rabbitmq_forget": _change_of("the members of RabbitMQ's cluster"),
    "rabbitmq_definitions": _change_of("the users, queues or policies of RabbitMQ"),
    "firewall_table": _change_of("the firewall's rules"),
}


def of_module(module: str, call: Call) -> list[Effect]:
    """Return the effects of a module, which is given by its short name."""
    return list(OF_MODULES[module](call)) if module in OF_MODULES else []


def of_files(entries: list[dict[str, Any]], paths: Mapping[str, str], is_dry: bool) -> Iterator[Effect]:
    """Yield the effects of `config_files` that its diff does not show. `paths` is its result."""
    for entry in entries:
        path = entry["path"]
        if entry["secret"] and entry["state"] == "file" and paths.get(path) == "changed" and not _IN_REVISION.match(path):
            yield Effect("change", f"the secret file {path}")
        # The task that starts a new unit may be one that a dry run skips.
        if is_dry and paths.get(path) == "created" and _UNIT_FILE.fullmatch(path):
            yield Effect("start", os.path.basename(path), "it is new", certain=False)


def of_service_task(result: Values) -> Iterator[Effect]:
    """Yield the effect of a task of ansible.builtin.systemd_service. Its `status` is the one before the task."""
    was_active = result.get("status", {}).get("ActiveState") in ("active", "activating")
    if result.get("changed") and result.get("state") == ("stopped" if was_active else "started"):
        yield _on_unit(result["name"], result["state"])


def application_facts(module: str, call: Call) -> dict[str, Any]:
    """Return what a module has learned about an application; {} if nothing."""
    arguments, result = call.arguments, call.result
    if module != "celery_revision" or "release" not in result:
        return {}
    facts = {"name": arguments["application"], "new_revision": result["new_revision"]}
    if result["new_release"] and arguments.get("commit"):
        facts["commit"] = arguments["commit"]
    if "services" in result:
        facts |= {"release": result["current"], "services": result["services"]}
    return facts


def without_repeats(effects: list[Effect]) -> list[Effect]:
    """Return a host's effects in their order, without those that another one implies or settles."""
    settled = {effect.subject for effect in effects if effect.certain and effect.action in ("start", "restart", "stop and remove")}
    kept: dict[tuple[str, str], Effect] = {}
    for effect in effects:
        if effect.subject in settled and (not effect.certain or effect.action == "enable"):
            continue
        # The same command may be due twice, and the settings of a Sentinel change in two steps.
        distinction = f"{len(kept)}" if effect.action == "run" else effect.detail if effect.action == "change" else ""
        kept.setdefault((effect.action, f"{effect.subject}\0{distinction}"), effect)
    return list(kept.values())
