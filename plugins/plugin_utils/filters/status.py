"""Filters for playbooks/operations: what hosts and brokers told, as people read it, and what of it is wrong."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from ...module_utils.host.text import printable, table
from ..commands import command

ROW = "{:<{width}} {:<{names}} {:<10} {}"
QUEUE_ROW = "{:<34} {:>8} {:>9} {:>10}  {}"
#: How a terminal shows what is wrong.
RED = "\x1b[31m{}\x1b[0m"
#: Services that tell more of themselves by the module `broker_status` than by systemd, and its results.
BROKERS = {"redis-server": "redis", "valkey-server": "redis", "rabbitmq-server": "rabbitmq"}
#: States of a broker that are problems, each with a pattern for the line that `broker_status` returns.
BROKER_FAULTS = {
    "not responding": "^not responding",
    "disconnected": ", DISCONNECTED",
    "degraded": r", (\d+) of (?!\1 )\d+ nodes running",
    "blocking publishers": " ALARM",
    "stalled": " STALLED",
}
#: States of a service that do not block an upgrade, whose restarts may cure them.
NONBLOCKING = ("outdated", "stalled")
STALLED, STALL_ADVICE = "STALLED", "Countdowns and retries are late. See the runbook CeleryCountdownsStalled."
#: The fields of a queue's pause, each with the words that precede it.
PAUSE_LABELS = {"since": " since ", "by": " by ", "reason": ": "}


def queues_of(result: Mapping[str, Any], application: str = "", drained: Collection[str] = ()) -> tuple[list[dict[str, Any]], list[str]]:
    """Return the queues and what is wrong with them, from the result of `celery-platform queues --json`.

    With the name of an application, of a site that has several, it stands before those of its queues. Tasks may wait in the
    `drained` queues, and in paused queues, without a consumer.
    """
    prefix = f"{application}: " if application else ""
    try:
        told = json.loads(result.get("stdout") or "")
    except ValueError:
        lines = str(result.get("stderr") or result.get("msg") or "no response").strip().splitlines()
        return [], [f"{prefix}the queues cannot be read: {printable(lines[-1], replacement='')}"]
    chosen = f" --application {application}" if application else ""
    hint = f"celery-exec{chosen} celery-platform dead-letters list" if told["dead_letters"] else ""
    found, wrong = [], []
    for queue in told["queues"]:
        stalled = queue["waiting"] and not queue["consumers"]
        what = "" if not stalled else f"waiting for `{command('undrain')}`" if queue["name"] in drained else "NO CONSUMER"
        if queue.get("paused"):
            what = describe_pause(queue["paused"], queue["consumers"])
        found.append(queue | {"name": f"{prefix}{queue['name']}", "what": what})
        if what == "NO CONSUMER":
            wrong.append(f"{prefix}queue {queue['name']} has {queue['waiting']} tasks and no consumer")
    if delays := told.get("delays"):
        found.append({"name": f"{prefix}delayed tasks", "waiting": 0, "scheduled": delays["tasks"], "what": _delivery(delays["stalled"])})
    return [*found, {"name": f"{prefix}dead letters", "waiting": told["dead_letters"], "what": hint}], wrong


def _delivery(stalled: Sequence[str] | None) -> str:
    if stalled is None:
        return "delivery not checked"
    return f"{STALLED} in {plain(', '.join(stalled))}" if stalled else ""


def describe_pause(pause: Mapping[str, Any], consumers: int) -> str:
    """Return since when, by whom and why a queue is paused. Its `consumers` are workers that ignore the pause."""
    details = "".join(f"{label}{plain(pause[key], 200)}" for key, label in PAUSE_LABELS.items() if pause.get(key))
    return f"paused{details}{' (its consumers ignore the pause)' if consumers else ''}"


def drained_queues(duties: Sequence[Mapping[str, Any]], application: str) -> set[str]:
    """Return the queues of an application whose workers are all drained, from the `__status_duties` of the hosts."""
    own = [duty for duty in duties if duty["application"] == application]
    served = {queue for duty in own if not duty["drained"] for queue in duty["queues"]}
    return {queue for duty in own for queue in duty["queues"]} - served


def queue_readers(
    hostvars: Mapping[str, Mapping[str, Any]], workers: Sequence[str], hosts: Sequence[str], answering: Sequence[str]
) -> list[dict[str, str]]:
    """Return each `application` with the worker `host` that is to read its queues, which is '' if all are unreachable.

    A host that `--limit` excludes is chosen only if the run has no reachable worker host of the application.

    Args:
        hostvars: each host's variables.
        workers: the hosts of the group celery_worker.
        hosts: the hosts of this run.
        answering: the hosts of this run that are reachable.
    """
    candidates = [host for host in workers if host in answering] + [host for host in workers if host not in hosts]
    names = {host: hostvars[host].get("celery_app_name", "") for host in workers}
    return [
        {"application": name, "host": next((host for host in candidates if names[host] == name), "")}
        for name in dict.fromkeys(names.values())
    ]


def running_tasks(told: str, now: float) -> list[str]:
    """Return a line for each task that runs, the longest-running first, from what `celery inspect active --json` prints.

    Args:
        told: what it printed; what is none of it counts as nothing.
        now: seconds since 1970.
    """
    try:
        workers = json.loads(told)
    except ValueError:
        return []
    tasks = [(now - float(task["time_start"] or now), task["name"], worker) for worker, tasks in workers.items() for task in tasks]
    # Names come from messages.
    return [f"{plain(name)} for {seconds:.0f} s ({plain(worker)})" for seconds, name, worker in sorted(tasks, reverse=True)]


def plain(text: str, length: int = 100) -> str:
    """Return a text as a terminal may show it: in one line of at most `length` characters, without control characters."""
    return printable(text, length)


def aligned(text: str) -> str:
    """Align the columns of lines whose cells have tabs between them."""
    return table([line.split("\t") for line in text.splitlines()])


def services_of(host: str, told: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return what a host has: its services, its application's release and its certificate, from what the playbook registered."""
    brokers = told.get("__status_brokers") or {}
    services = [dict(service) for service in told["__status_services"].get("services", [])]
    # A stopped and disabled broker, or an outdated helper such as epmd, has no row yet.
    outdated = told["__status_services"].get("outdated", {})
    kinds = {BROKERS.get(service["name"]) for service in services}
    unlisted = [f"{kind}-server" for kind in ("redis", "rabbitmq") if brokers.get(kind) and kind not in kinds]
    unlisted += sorted(outdated.keys() - {*unlisted, *(service["name"] for service in services)})
    services += [{"name": name, "state": "running", "what": "", "wrong": False} for name in unlisted]
    for service in services:
        if not service["wrong"]:
            line = brokers.get(BROKERS.get(service["name"], "")) or ""
            service["what"] = line or service["what"]
            if fault := next((state for state, pattern in BROKER_FAULTS.items() if re.search(pattern, line)), None):
                service |= {"state": fault, "wrong": True}
            if BROKERS.get(service["name"]) == "redis" and brokers.get("redis_refuses"):
                service |= {"state": "refusing writes", "wrong": True}
        if not service["wrong"] and (files := outdated.get(service["name"])):
            more = f" and {len(files) - 2} more" if len(files) > 2 else ""
            service |= {"state": "outdated", "wrong": True, "what": f"uses replaced {', '.join(files[:2])}{more}"}
    for release in (told.get("__status_releases") or {}).get("releases", []):
        if release["state"] == "current":
            what = f"{release['name']} from {plain(release['source'])}, built {release['built']} UTC"
            services.append({"name": f"release of {told.get('celery_app_name', '')}", "state": "current", "what": what, "wrong": False})
    # The one of its services, and that of programs that are only clients.
    certificate = told.get("__pki_certificate") or {}
    both = [certificate, certificate.get("client") or {}]
    refused = "; ".join(dict.fromkeys(text for one in both for text in one.get("problems", {}).values()))
    days = [one["days_left"] for one in both if one.get("days_left") is not None]
    if refused or days:
        what = refused or f"{min(days)} days left"
        services.append({"name": "certificate", "state": "refused" if refused else "valid", "what": what, "wrong": bool(refused)})
    return [{"host": host, **service} for service in services]


def site_status(
    hostvars: Mapping[str, Mapping[str, Any]], hosts: Sequence[str], answering: Sequence[str], readings: Sequence[Mapping[str, Any]] = ()
) -> dict[str, Any]:
    """Return a site's `services` and `queues`, the `problems` that block an upgrade, and the `nonblocking_problems`.

    Args:
        hostvars: of each host, with what the playbook registered.
        hosts: all hosts that were asked.
        answering: those that answered.
        readings: the results of `celery-platform queues --json`, each with its `item` from `queue_readers`.
    """
    services: list[dict[str, Any]] = []
    queues: list[dict[str, Any]] = []
    problems: list[str] = []
    nonblocking: list[str] = []
    releases: dict[str, dict[str, list[str]]] = {}
    for host in hosts:
        if host not in answering:
            services.append({"host": host, "name": "", "state": "unreachable", "what": "", "wrong": True})
            problems.append(f"{host} is unreachable")
            continue
        told = hostvars[host]
        found = services_of(host, told)
        services += found
        problems += [
            f"{service['name']} on {host} is {service['state']}"
            for service in found
            if service["wrong"] and service["state"] not in NONBLOCKING
        ]
        if any(service["state"] == "stalled" for service in found):
            nonblocking.append(f"RabbitMQ on {host} does not forward its due tasks. {STALL_ADVICE}")
        if outdated := [service["name"] for service in found if service["state"] == "outdated"]:
            remedy = f"Run `{command('upgrade')}` to restart them."
            nonblocking.append(f"Services on {host} use replaced libraries: {', '.join(outdated)}. {remedy}")
        if note := told["__status_services"].get("drained_for"):
            nonblocking.append(f"{host} is drained {note}. If that operation was interrupted, run it again.")
        for release in (told.get("__status_releases") or {}).get("releases", []):
            if release["state"] == "current":
                releases.setdefault(told.get("celery_app_name", ""), {}).setdefault(release["id"], []).append(host)
    duties = [hostvars[host]["__status_duties"] for host in answering if "__status_duties" in hostvars[host]]
    for reading in readings:
        application = reading["item"]["application"]
        result = reading if reading["item"]["host"] else {"msg": "no worker host is reachable"}
        read, wrong = queues_of(result, application if len(readings) > 1 else "", drained_queues(duties, application))
        queues += read
        problems += wrong
        nonblocking += [f"{queue['name']} are {queue['what']}. {STALL_ADVICE}" for queue in read if queue["what"].startswith(STALLED)]
    for name, runs in releases.items():
        if len(runs) > 1:
            told = "; ".join(f"{release} on {', '.join(on)}" for release, on in runs.items())
            problems.append(f"hosts run different releases of {name}: {told}")
    return {"services": services, "queues": queues, "problems": problems, "nonblocking_problems": nonblocking}


def status_table(status: Mapping[str, Any], coloured: bool = False) -> str:
    """Return what `site_status` found as people read it; coloured, what is wrong is red."""

    def row(form: str, wrong: Any, *cells: Any, **options: int) -> str:
        text = form.format(*cells, **options).rstrip()
        return RED.format(text) if wrong and coloured else text

    width = max([14, *(len(service["host"]) for service in status["services"])])
    names = max([34, *(len(service["name"]) for service in status["services"])])
    rows = [row(ROW, False, "HOST", "SERVICE", "STATE", "DETAILS", width=width, names=names)]
    for service in status["services"]:
        state = service["state"].upper() if service["wrong"] else service["state"]
        details = service["what"] + (f" (release {service['release']})" if service.get("release") else "")
        rows.append(row(ROW, service["wrong"], service["host"], service["name"], state, details, width=width, names=names))
    if status["queues"]:
        rows += ["", row(QUEUE_ROW, False, "QUEUE", "WAITING", "SCHEDULED", "CONSUMERS", "")]
    for queue in status["queues"]:
        cells = ["-" if queue.get(name, "") is None else queue.get(name, "") for name in ("waiting", "scheduled", "consumers")]
        rows.append(row(QUEUE_ROW, queue["what"].startswith(("NO CONSUMER", STALLED)), queue["name"], *cells, queue["what"]))
    return "\n".join(rows)


class FilterModule:
    """Names the filters for Ansible."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        filters = aligned, queue_readers, running_tasks, site_status, status_table
        return {filter_.__name__: filter_ for filter_ in filters}
