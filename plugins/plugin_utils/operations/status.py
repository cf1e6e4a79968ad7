"""The operation `status`: ask the hosts, and report. module_utils/health and the package status have the checks."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from ...module_utils.health.findings import Finding, distinct, failed
from ...module_utils.health.units import PATTERNS
from ...module_utils.host.text import counted, parse_answer
from ..commands import command
from ..model.section import as_data
from ..model.topology import is_placed_once
from ..status import causes, output
from ..status.applications import beats_first, queue_readers
from ..status.clusters import check_redundancy
from ..status.hosts import HostState, check_releases, running_releases
from ..status.unmigrated_tasks import unmigrated_tasks
from ..variables.queues import queue_list
from ..variables.role_variables import with_role_variables
from . import data_identity, history, list_releases
from .backup_reports import backup_health
from .fleet import Answers, Call, Fleet, Host, Report, error_of, outage
from .runtime_command import in_application
from .status_expectations import Expectations
from .stored_data import unread_data, unread_surveys

APPLICATION_GROUPS = ("celery_worker", "celery_beat")
NO_BACKUPS = "No backup is configured. To keep tasks and dead letters through a disaster, set redis_backup_recipients."


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Return the status. `extra` has the `duties` of the application hosts, for an upgrade, and the `health` for a deploy's summary."""
    first, groups = fleet.host(), fleet.groups
    names = {host: {"celery_app_name": fleet.host(host).application} for host in fleet.members(*APPLICATION_GROUPS)}
    answers = fleet.ask(fleet.hosts, lambda host: dict(_first_calls(fleet, host)))
    duties = {host: _duties(fleet.host(host), answers) for host in fleet.reachable if host in names}
    facts = names | {host: names.get(host, {}) | {"__stored_deployed": answers[host].get("revisions", {})} for host in fleet.reachable}

    # The deployed revisions decide where tasks may be stored, so the brokers are surveyed in a second round. All other slow calls are made
    # in that round too.
    surveys = unread_surveys(facts, groups, fleet.reachable, [user["name"] for user in first.settings.items("redis_users")])
    candidates = beats_first(names, fleet.members("celery_worker"), fleet.selected("celery_beat"))
    readers = queue_readers(names, candidates, fleet.hosts, fleet.reachable)
    reading = [reader["host"] for reader in readers if reader["host"]]
    second = fleet.ask([*fleet.hosts, *reading], lambda host: dict(_second_calls(fleet, host, host.name in reading, surveys, answers)))
    for host, results in second.items():
        answers.setdefault(host, {}).update(results)
    unread = unread_data(facts, groups, fleet.reachable, surveys, _all(answers, "stored tasks", "answers"))

    now, states = time.time(), [_state(fleet, host, answers.get(host, {})) for host in fleet.hosts]
    expectations, queues, backups = Expectations(fleet, {state.name: state for state in states}), [], _backups(fleet, answers)
    findings = [*(finding for state in states for finding in state.findings(now)), *expectations.brokers.findings()]
    for name, host in ((reader["application"], reader["host"]) for reader in readers):
        result = answers[host]["queues"] if host in second else outage(fleet.down.get(host, "no worker host is reachable"))
        # Read the deploy times from the audit log only if a task keeps failing.
        is_failing = '"last_success"' in (result.get("stdout") or "")
        deploys = history.deploy_times(fleet, host, _activations(fleet, name, answers), now) if is_failing else []
        rows, found = replace(expectations.application(name), deploys=deploys).check(result, now)
        queues += rows
        findings += [*found, *_misplaced_companions(fleet, name, answers)]
        if rows and _lacks_tasks(fleet, host, parse_answer(result["stdout"])):
            text = f"{name} has no tasks, so its workers store each task as a dead letter. Make the application import its task modules"
            findings.append(Finding("CeleryTasksMissing", "", text, name))
    parts = expectations.groups(queues)
    findings += [*check_releases(running_releases(states)), *_failures(answers), *check_redundancy(parts)]
    if first.settings.flag("site_previous_secrets"):
        findings.append(Finding("RotationInterrupted", "", f"A secret rotation was interrupted. Run `{command('rotate')}` to finish it."))
    findings += [Finding("RedisBackupOverdue", "", text) for text in backups["problems"]]
    findings += [Finding("DataLost", "", data_identity.loss_text(broker), broker) for broker in _lost_brokers(fleet, answers)]
    findings += [Finding("TasksStranded", "", one["text"], one["text"], unknown=one.get("unknown", False)) for one in unread]
    findings += [Finding("TasksStranded", "", text, text) for text in _unmigrated(fleet, answers)]
    findings = [finding for finding in distinct(findings) if not expectations.ignores(finding)]

    status = output.document(states, findings, parts, causes.attribute(findings, groups))
    status |= {"queues": queues, "backups": backups["files"], "deployment": fleet.deployment["id"]}
    notes = [backups["summary"]]
    # Recognise RabbitMQ by the missing number of scheduled tasks, which only this broker does not report.
    if not fleet.members("monitoring") and any(queue.get("scheduled", 0) is None for queue in queues):
        notes.append("Late queues are not detected: RabbitMQ does not report how long tasks have waited. A monitoring host estimates it.")
    health = {key: status[key] for key in ("summary", "problems", "nonblocking_problems")}
    return replace(_report(status, options, notes, fleet.coloured), extra={"duties": duties, "health": health})


def _report(status: Mapping[str, Any], options: Mapping[str, Any], notes: Sequence[str], coloured: bool) -> Report:
    failing = [text for text in status["problems"] if options["strict"] or text not in status["nonblocking_problems"]]
    count = f"{counted(len(failing), 'problem')} found"
    error = "\n- ".join([f"{count}:", *failing])
    if options["format"] == "json":
        text = json.dumps(status, indent=4, sort_keys=True)
    else:
        text = output.text(status, [*notes, status["deployment"] and f"Deployment ID: {status['deployment']}"], options["all"], coloured)
        # The text already lists the findings, so a strict run repeats only the summary.
        error = status["summary"] if options["strict"] else error
    return Report(status, text, [error] if failing else [])


def _module(name: str, /, **arguments: Any) -> Call:
    return Call(name, as_data(arguments), is_module=True)


def _redis(host: Host) -> dict[str, Any]:
    return {"redis": host.model.redis.server} if host.settings.in_group("redis") else {}


def _brokers(host: Host) -> dict[str, Any]:
    return _redis(host) | ({"rabbitmq": host.model.rabbitmq.node} if host.settings.in_group("rabbitmq") else {})


def _identity_call(host: Host, brokers: Mapping[str, Any]) -> Call:
    return _module("_data_identity", directory=host.settings.text("__lock_directory", default=""), **brokers)


def _lost_brokers(fleet: Fleet, answers: Answers) -> list[str]:
    """Return the brokers that have lost their data. A broker is asked even if --limit or `deploy --application` excludes all its hosts."""
    identities: dict[str, Mapping[str, Any]] = dict(_identities(answers))
    record = fleet.deployment["record"]
    excluded = [broker for broker in data_identity.expected_data(identities, record) if not fleet.selected(broker)]
    if hosts := fleet.members(*excluded):
        identities |= fleet.call(hosts, lambda host: _identity_call(host, _brokers(host)))
    return data_identity.lost_brokers(identities, record)


def _first_calls(fleet: Fleet, host: Host) -> Iterator[tuple[str, Call]]:
    model, settings = host.model, host.settings
    if not settings.in_group("celery_alias"):
        of_aliases = [unit for name in model.site.machine_names[1:] for unit in fleet.host(name).model.host_checks.application_units]
        yield "services", _module("service_status", units=PATTERNS, expected=model.host_checks.units + of_aliases)
        yield "revisions", _module("celery_deployed")
    if any(map(settings.in_group, APPLICATION_GROUPS)):
        yield "releases", list_releases.request(host)
    if host.name in model.redis.backup_hosts and settings.flag("redis_backup_recipients"):
        path = with_role_variables(host.variables, ["redis"])["__site_backup_record"]
        yield "backup record", _module("redis_backup_record", path=path, deployed_files=model.redis.backup_record_files)
    if settings.in_group("redis"):
        queues = [queue for application in model.site.applications for queue in application.queues]
        yield "unprefixed tasks", _module("unprefixed_tasks", server=model.redis.server, queues=queues)
        if settings.is_defined("migrate_broker_url"):
            yield "addresses", Call("run", {"argv": ["hostname", "--all-ip-addresses"]})


def _second_calls(
    fleet: Fleet, host: Host, reads_queues: bool, surveys: Sequence[Mapping[str, Any]], answers: Answers
) -> Iterator[tuple[str, Call]]:
    model, settings = host.model, host.settings
    if reads_queues:
        yield "queues", Call("run", {"argv": ["timeout", "60", *in_application(host, "celery-platform", "queues", "--json")]})
    if host.name not in fleet.hosts:
        return
    if not settings.in_group("celery_alias"):
        expected, node = as_data(model.host_checks.expected), model.rabbitmq.node if settings.in_group("rabbitmq") else None
        # Omit an empty mapping: Ansible masks this argument's text in all later output, and masking {} would corrupt JSON.
        servers = json.dumps(found) if (found := expected.pop("servers")) else ""
        table = model.firewall.table if model.firewall.unit in expected["units"] else None
        purposes = model.pki.purposes if expected["pki"] else {}
        yield (
            "health",
            _module("_health", servers=servers, expected=expected, node=node, firewall=table, purposes=purposes, sent=time.time()),
        )
        yield "data identity", _identity_call(host, _redis(host))
    if own := [survey for survey in surveys if host.name in survey["hosts"]]:
        yield "stored tasks", _module("stored_data", surveys=own, mark=host.model.rabbitmq.mark, **_brokers(host))
    if host.settings.is_defined("migrate_broker_url") and host.model.migration.is_host:
        yield "old broker", _old_broker(host, answers)
    if _all(answers, "unprefixed tasks", "found") and _is_first_of_application(host):
        yield "task names", _module("registered_tasks", application=host.application)


def _identities(answers: Answers) -> dict[str, dict[str, Any]]:
    """Return each host's result of `_data_identity`. RabbitMQ's ID comes with the node's health, which saves starting an Erlang VM."""
    identities = {host: dict(results["data identity"]) for host, results in answers.items() if "data identity" in results}
    for host, identity in identities.items():
        node = answers[host]["health"].get("facts", {}).get("rabbitmq", {})
        if "data_ids" in node:
            identity["live"] = {**identity.get("live", {}), "rabbitmq": node["data_ids"]}
    return identities


def _activations(fleet: Fleet, application: str, answers: Answers) -> list[float]:
    own = {host: results for host, results in answers.items() if "releases" in results and fleet.host(host).application == application}
    return _all(own, "releases", "activations")


def _lacks_tasks(fleet: Fleet, host: str, answer: Mapping[str, Any]) -> bool:
    """Return whether an application has a schedule or dead letters, but its running workers have no task of its own."""
    health = answer.get("health") or {}
    is_expected = answer["dead_letters"] or health.get("schedule", {}).get("entries")
    # Skip the slow query if a task has succeeded recently.
    if not is_expected or health.get("work", {}).get("latest", {}).get("succeeded"):
        return False
    # Ask the workers, because their options, signal receivers and bootsteps may import further tasks.
    query = ("celery", "--app=celery_platform.worker:app", "inspect", "registered", "--json")
    result = fleet.call([host], lambda one: Call("run", {"argv": ["timeout", "60", *in_application(one, *query)]}))[host]
    try:
        replies = parse_answer(result.get("stdout", ""))
    except ValueError:
        # No worker has replied. Other findings report that.
        return False
    return all(name.startswith("celery_platform.") for names in replies.values() for name in names)


def _misplaced_companions(fleet: Fleet, name: str, answers: Answers) -> Iterator[Finding]:
    """Yield a finding for each scheduled companion that should run on exactly one host, but runs on no host or on several."""
    hosts = [host for host in map(fleet.host, fleet.members(*APPLICATION_GROUPS)) if host.application == name]
    for companion in filter(is_placed_once, hosts[0].settings.items("celery_app_companions") if len(hosts) > 1 else ()):
        timer = f"celery-{name}-timer@{companion['name']}.timer"
        revisions = {host.name: answers.get(host.model.site.machine, {}).get("revisions", {}).get("applications") for host in hosts}
        places = sorted(host for host, found in revisions.items() if found and timer in found.get(name, {}).get("timers", ()))
        if len(places) > 1 or (not places and None not in revisions.values()):
            yield Finding("ServiceMissing", "", f"{timer} should be on one host, but is on {', '.join(places) or 'none'}", timer)


def _old_broker(host: Host, answers: Answers) -> Call:
    migration, value = host.model.migration, host.settings.value
    # These values let the module recognise the inventory's own Redis in the old broker's URL.
    target = {
        "redis_addresses": [word for results in answers.values() for word in results.get("addresses", {}).get("stdout", "").split()],
        "redis_is_local": host.model.site.machine in host.settings.group("redis"),
        "redis_port": value("redis_port"),
    }
    return _module(
        "plain_celery_info",
        stage="migrated",
        broker=migration.broker,
        results=migration.results,
        queues=migration.application.queues,
        old_queues=value("migrate_queues"),
        ignore_queues=value("migrate_ignore_queues"),
        other_workers=value("migrate_other_workers"),
        target=target | {"application": host.application},
    )


def _is_first_of_application(host: Host) -> bool:
    return any(map(host.settings.in_group, APPLICATION_GROUPS)) and host.name == host.model.celery_app.first_host


def _all(answers: Answers, call: str, key: str) -> list[Any]:
    return [item for results in answers.values() for item in results.get(call, {}).get(key, ())]


def _duties(host: Host, answers: Answers) -> dict[str, Any]:
    workers = host.settings.items("celery_worker_list") if host.settings.in_group("celery_worker") else []
    return {
        "application": host.application,
        "queues": [queue for worker in workers for queue in queue_list(worker["queues"])],
        "beat": host.settings.in_group("celery_beat"),
        "drained": answers.get(host.model.site.machine, {}).get("services", {}).get("drained", False),
    }


def _state(fleet: Fleet, host: str, results: Mapping[str, Any]) -> HostState:
    if host in fleet.down:
        return HostState(host, outage=fleet.down[host])
    releases = results.get("releases", {}).get("releases", ())
    return HostState(
        host, results.get("services", {}), results.get("health", {}), releases, fleet.host(host).application if releases else ""
    )


def _failures(answers: Answers) -> Iterator[Finding]:
    for host, results in answers.items():
        for call, result in results.items():
            if result.get("failed") and call != "queues":
                yield failed(host, call, error_of(result))


def _backups(fleet: Fleet, answers: Answers) -> dict[str, Any]:
    """Return the `summary`, the `problems` and the names of the `files`."""
    found = {host: results["backup record"] for host, results in answers.items() if "backup record" in results}
    host = fleet.host(next(iter(found), ""))
    health: dict[str, Any] = {"summary": "", "problems": [], "files": []}
    if not host.settings.flag("redis_backup_recipients"):
        brokers = map(fleet.host, fleet.members("redis", "rabbitmq"))
        is_unset = [not broker.settings.flag("redis_backup_recipients") for broker in brokers]
        return health | {"summary": NO_BACKUPS if is_unset and all(is_unset) else ""}
    folder, records = host.model.redis.backup_folder, [result["record"] for result in found.values() if result.get("record")]
    catalog = host.evaluate("lookup('celery_platform.stack._backups', folder, recorded=records)", folder=folder, records=records)
    files = catalog["own"] if catalog["persistent"] else []
    if found:
        former = next((file for file in catalog["restorable"] if file not in catalog["own"]), "")
        health |= backup_health(catalog["recorded"], folder, host.settings.number("redis_backup_max_age"), time.time(), files, former)
    return health | {"files": [*map(os.path.basename, files)]}


def _unmigrated(fleet: Fleet, answers: Answers) -> Iterator[str]:
    unprefixed = _all(answers, "unprefixed tasks", "found")
    for name, results in answers.items():
        if "task names" in results or "old broker" in results:
            host = fleet.host(name)
            application = next(as_data(one) for one in host.model.site.applications if one.name == host.application)
            yield from unmigrated_tasks(unprefixed, application, results.get("task names", {}).get("tasks"), results.get("old broker", {}))
