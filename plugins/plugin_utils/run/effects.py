"""Translate the results of modules into the effects that an operator sees. A dry run and a real run share this translation."""

from __future__ import annotations

import os.path
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from ...module_utils.host.restart_reasons import NEW
from ...module_utils.host.service_health import STOPPED

Values = Mapping[str, Any]

#: Each action, and the word for it in the modules' results and after a real run.
PAST = {
    "build": "built",
    "run": "ran",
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
#: The words for each impact on the broker, and on a Redis that is not the broker.
IMPACTS = {
    "none": ("without a restart",) * 2,
    "replica": ("as a replica, without a pause of tasks",) * 2,
    "node": ("one node at a time, without a pause of tasks",) * 2,
    "failover": ("after a failover, with a pause of tasks for some seconds", "after a failover, without a pause of tasks"),
    "outage": ("with a pause of tasks until it is back", "without a pause of tasks, but with a pause of its results"),
    "no majority": ("with a pause of tasks until it is back",) * 2,
    "cache": ("with the loss of its cached values",) * 2,
}
_ACTIONS = {past: action for action, past in PAST.items()}
#: A file of an application's next revision. Its secrets are reported with the switch to that revision.
_IN_REVISION = re.compile(r"/etc/celery/[^/]+/next/")
_UNIT_FILE = re.compile(r"/etc/systemd/system/[^/@]+\.(service|timer)")
_DEFINITION = re.compile(r"(?P<action>add|change|remove) (?P<kind>vhost|user|queue|policy|permission) (?P<name>.+?)(: (?P<settings>.+))?")
#: The number of one of Celery's 28 delay queues, which the plan lists on a single line.
_DELAY_LEVEL = re.compile(r"(?<=/celery_delayed_)\d+$")
#: With fewer nodes, a quorum queue has no majority while one of them restarts.
LEAST_REDUNDANT_NODES = 3


@dataclass(frozen=True)
class Effect:
    """An action that a deploy performs on a host."""

    #: A key of PAST.
    action: str
    #: A unit, a command, or a phrase.
    subject: str
    #: The causes of a unit's action, or the names of the settings that change.
    reasons: tuple[str, ...] = ()
    #: False if the dry run could not make the real run's decision.
    certain: bool = True
    #: The impact on a broker's clients; a key of IMPACTS.
    impact: str = ""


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


def _on_unit(unit: str, done: str, *reasons: str, certain: bool = True, impact: str = "") -> Effect:
    action = "stop and remove" if done == "removed" else _ACTIONS[done]
    return Effect(action, unit, tuple(filter(None, reasons)), certain, impact)


def _units(call: Call) -> Iterator[Effect]:
    for unit, done in call.result.get("done", {}).items():
        reasons = call.result.get("because", {}).get(unit, ())
        is_cache = done == "restarted" and unit.endswith("-server@cache.service")
        yield _on_unit(unit, done, *reasons, certain=unit not in call.result.get("guessed", ()), impact="cache" if is_cache else "")


def _named(kind: str, differences: Mapping[str, str], owner: str) -> Iterator[Effect]:
    for name, difference in sorted(differences.items()):
        yield Effect(_ACTIONS[difference], f"the {kind} {name} of {owner}")


def _revision(call: Call) -> Iterator[Effect]:
    application, result = call.arguments.get("application", ""), call.result
    if call.arguments.get("state") == "absent":
        yield from (Effect("remove", f"the application {name}") for name in result["removed"])
    if result.get("migrates"):
        yield Effect("stop and remove", "the services of Celery Platform 0.1.0")
    elif "because" in result and not result["running"]["release"]:
        yield Effect("add", f"the application {application}")
    for kind, names in result.get("differences", {}).items():
        yield from _named(kind.removesuffix("s"), names, application)
    yield from _units(call)


def _build(call: Call) -> Iterator[Effect]:
    if call.result.get("built"):
        is_monitor = call.arguments.get("link")
        yield Effect("build", "the monitors' environment" if is_monitor else f"the release {os.path.basename(call.result['path'])}")


def of_build_commands(count: int, application: str) -> Effect:
    """Return the effect of a release's build commands. It lacks their text, which no other output shows either."""
    return Effect("run", f"{count} build command{'s' if count > 1 else ''} of {application}")


def _build_commands(call: Call) -> Iterator[Effect]:
    if count := call.result.get("commands"):
        yield of_build_commands(count, call.arguments["application"])


def _acl(call: Call) -> Iterator[Effect]:
    # List the users only for a server that was already configured. A new server loads all its users when it starts.
    if call.result.get("configured"):
        yield from _named("user", call.result.get("users", {}), call.service)
    for number in call.result.get("emptied", ()):
        yield Effect("change", f"the owner of database {number} of {call.service}", impact="cache")


def _redis_live(call: Call) -> Iterator[Effect]:
    result, changes = call.result, call.result.get("settings", ())
    if done := result.get("done"):
        is_restart = done == "restarted"
        reason = "TLS, or a takeover" if is_restart else call.arguments.get("fault", "")
        yield _on_unit(call.service, done, reason, impact="outage" if is_restart and "sentinel" not in call.arguments else "")
    if result.get("changed") and not result.get("role"):
        yield Effect("restart", call.service, ("its settings could not be compared",), certain=False)
    names = [name for name in changes if name not in (done, "started", "enabled", "takeover", "TLS")]
    if settings := tuple(name for name in names if not name.startswith("user ")):
        yield Effect("change", f"the settings of {call.service}", settings, impact="none")
    # Predict the restart that `redis_restart` will perform for these reasons.
    if reasons := [reason.partition(": ")[0].removesuffix(" is newer") for reason in result.get("restart", ())]:
        yield _on_unit(call.service, "restarted", *reasons, impact="replica" if result["role"] == "slave" else "")


def _redis_restart(call: Call) -> Iterator[Effect]:
    state = call.arguments.get("state", "restarted")
    if not call.result.get("changed") or state == "handed_over":
        return
    impact = ""
    if state == "restarted" and not call.arguments.get("is_sentinel"):
        fails_over = call.arguments.get("sentinels") if call.is_dry else call.result.get("handed_over")
        impact = "failover" if fails_over else "outage"
    yield _on_unit(call.service, state, impact=impact)


def _redis_repair(call: Call) -> Iterator[Effect]:
    fault, done = call.arguments["fault"], call.result.get("done")
    if not call.result.get("changed"):
        return
    if call.is_dry:
        yield Effect("restart", call.service, (fault,), certain=False)
    else:
        yield _on_unit(call.service, "started" if (fault, done) == (STOPPED, "restarted") else str(done), fault)


def _rabbitmq_restart(call: Call) -> Iterator[Effect]:
    if not (done := call.result.get("done")):
        return
    fault = call.arguments.get("fault") or ""
    files = call.result.get("because", ()) if done == "restarted" else ()
    # In a dry run, mark a restart for a fault as uncertain, because the real run first tries a repair that needs no restart.
    is_open = call.is_dry and done == "restarted" and bool(fault) and not files
    impact = ""
    if done == "restarted":
        impact = "node" if len(call.arguments.get("cluster", ())) >= LEAST_REDUNDANT_NODES else "no majority"
    yield _on_unit(call.arguments["service"], done, fault, *files, certain=not is_open, impact=impact)


def _rabbitmq_definitions(call: Call) -> Iterator[Effect]:
    """Name the vhosts, users, queues and policies. Exchanges and bindings follow from the queues, and `--diff` has them."""
    changes = [_DEFINITION.fullmatch(change) for change in call.result.get("changes", ())]
    for change in filter(None, changes):
        settings = tuple(change["settings"].split(", ")) if change["settings"] else ()
        name = _DELAY_LEVEL.sub("*", change["name"])
        yield Effect(change["action"], f"the {change['kind']} {name} of RabbitMQ", settings, impact="none" if settings else "")
    if changes and not any(changes):
        yield Effect("change", "the exchanges, bindings or limits of RabbitMQ", impact="none")


def _rabbitmq_retire(call: Call) -> Iterator[Effect]:
    if call.result.get("changed"):
        yield Effect("stop and remove", "rabbitmq-server.service")
    elif call.is_dry:
        yield Effect("stop and remove", "rabbitmq-server.service", ("once its cluster has forgotten it",), certain=False)


def _change_of(subject: str) -> Callable[[Call], Iterator[Effect]]:
    def effects(call: Call) -> Iterator[Effect]:
        if call.result.get("changed"):
            yield Effect("change", subject)

    return effects


#: The modules that start, stop or reconfigure something that runs. A new module of this kind must be added here, or the plan omits it.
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
    "rabbitmq_definitions": _rabbitmq_definitions,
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
        # Predict the start of a new unit here, because a dry run may skip the task that starts it.
        has_timer = path.endswith(".service") and f"{path.removesuffix('.service')}.timer" in paths
        if is_dry and paths.get(path) == "created" and _UNIT_FILE.fullmatch(path) and not has_timer:
            yield Effect("start", os.path.basename(path), (NEW,), certain=False)


def of_service_task(result: Values) -> Iterator[Effect]:
    """Yield the effect of a task of ansible.builtin.systemd_service. Its `status` describes the unit before the task."""
    was_active = result.get("status", {}).get("ActiveState") in ("active", "activating")
    if result.get("changed") and result.get("state") == ("stopped" if was_active else "started"):
        yield _on_unit(result["name"], result["state"])


def application_facts(module: str, call: Call) -> dict[str, Any]:
    """Return the fields of an `outcome.Application` that a module has learned; {} if none."""
    arguments, result = call.arguments, call.result
    if module != "celery_revision" or "running" not in result:
        return {}
    facts = {"name": arguments["application"], "release": result["release"], "is_new_revision": result["new_revision"]}
    facts |= {"earlier_release": result["running"]["release"], "earlier_commit": result["running"]["commit"]}
    # An existing release keeps its first clean commit, so the argument applies only to a new release.
    if commit := result["commit"] or (result["new_release"] and arguments.get("commit")):
        facts["commit"] = commit
    if "because" in result:
        facts["is_switched"] = True
    if "services" in result:
        facts["finishing"] = sorted(unit for unit, state in result["services"].items() if state == "finishing")
    return facts


def without_repeats(effects: list[Effect]) -> list[Effect]:
    """Return a host's effects in their order. Reports of one action are merged, and a certain action replaces a possible one."""
    settled = {effect.subject for effect in effects if effect.certain and effect.action in ("start", "restart", "stop and remove")}
    kept: dict[object, Effect] = {}
    for number, effect in enumerate(effects):
        if effect.subject in settled and (not effect.certain or effect.action == "enable"):
            continue
        # Commands are not merged, because the same command may run twice.
        key = number if effect.action == "run" else (effect.action, effect.subject)
        first = kept.get(key, effect)
        reasons = tuple(dict.fromkeys((*first.reasons, *effect.reasons)))
        kept[key] = replace(first, reasons=reasons, impact=first.impact or effect.impact)
    return list(kept.values())
