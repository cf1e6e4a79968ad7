"""Filters for playbooks/operations: what hosts and brokers told, as people read it, and what of it is wrong."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any

ROW = "{:<{width}} {:<34} {:<10} {}"
QUEUE_ROW = "{:<34} {:>8} {:>9} {:>10}  {}"
#: How a terminal shows what is wrong.
RED = "\x1b[31m{}\x1b[0m"
#: Services that tell more of themselves by the module `broker_status` than by systemd, and its results.
BROKERS = {"redis-server": "redis", "valkey-server": "redis", "rabbitmq-server": "rabbitmq"}


def queues_of(result: Mapping[str, Any], application: str = "") -> tuple[list[dict[str, Any]], list[str]]:
    """Return the queues and what is wrong with them, from the result of `celery-platform queues --json`.

    With the name of an application, of a site that has several, it stands before those of its queues.
    """
    prefix = f"{application}: " if application else ""
    try:
        told = json.loads(result.get("stdout") or "")
    except ValueError:
        lines = str(result.get("stderr") or result.get("msg") or "no response").strip().splitlines()
        return [], [f"{prefix}the queues cannot be read: {''.join(c for c in lines[-1] if c.isprintable())}"]
    chosen = f" --application {application}" if application else ""
    hint = f"celery-exec{chosen} celery-platform dead-letters list" if told["dead_letters"] else ""
    found, wrong = [], []
    for queue in told["queues"]:
        stalled = queue["waiting"] and not queue["consumers"]
        found.append(queue | {"name": f"{prefix}{queue['name']}", "what": "NO CONSUMER" if stalled else ""})
        if stalled:
            wrong.append(f"{prefix}queue {queue['name']} has {queue['waiting']} tasks and no consumer")
    return [*found, {"name": f"{prefix}dead letters", "waiting": told["dead_letters"], "what": hint}], wrong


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


def plain(text: str) -> str:
    """Return a text as a terminal may show it: in one line of at most 100 characters, without control characters."""
    return "".join(character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in text[:100])


def release_table(releases: Sequence[Mapping[str, str]]) -> str:
    """Return what the module `celery_releases` lists, as a table."""
    width = max([7, *(len(release["name"]) for release in releases)])
    rows = [f"{'RELEASE':<{width}} {'BUILT (UTC)':<19} {'STATE':<8} SOURCE"]
    rows += [f"{one['name']:<{width}} {one['built']:<19} {one['state']:<8} {plain(one['source'])}".rstrip() for one in releases]
    return "\n".join(rows)


def aligned(text: str) -> str:
    """Align the columns of lines whose cells have tabs between them."""
    rows = [line.split("\t") for line in text.splitlines()]
    widths = [max(map(len, column)) for column in zip_longest(*(row for row in rows if len(row) > 1), fillvalue="")]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip_longest(row, widths[: len(row)], fillvalue=0)).rstrip() for row in rows
    )


def services_of(host: str, told: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return what a host has: its services, its application's release and its certificate, from what the playbook registered."""
    brokers = told.get("__status_brokers") or {}
    services = [dict(service) for service in told["__status_services"].get("services", [])]
    for service in services:
        if not service["wrong"]:
            service["what"] = brokers.get(BROKERS.get(service["name"], "")) or service["what"]
            if BROKERS.get(service["name"]) == "redis" and brokers.get("redis_refuses"):
                service |= {"state": "refusing writes", "wrong": True}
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


def site_status(hostvars: Mapping[str, Mapping[str, Any]], hosts: Sequence[str], answering: Sequence[str]) -> dict[str, Any]:
    """Return what a site has (`services`, `queues`), and what of it is wrong (`problems`), in words.

    Args:
        hostvars: of each host, with what the playbook registered.
        hosts: all hosts that were asked.
        answering: those that answered.
    """
    services: list[dict[str, Any]] = []
    queues: list[dict[str, Any]] = []
    problems: list[str] = []
    asked = [host for host in answering if "rc" in (found := hostvars[host].get("__status_queues") or {}) or found.get("failed")]
    releases: dict[str, dict[str, list[str]]] = {}
    for host in hosts:
        if host not in answering:
            services.append({"host": host, "name": "", "state": "unreachable", "what": "", "wrong": True})
            problems.append(f"{host} is unreachable")
            continue
        told = hostvars[host]
        found = services_of(host, told)
        services += found
        problems += [f"{service['name']} on {host} is {service['state']}" for service in found if service["wrong"]]
        for release in (told.get("__status_releases") or {}).get("releases", []):
            if release["state"] == "current":
                releases.setdefault(told.get("celery_app_name", ""), {}).setdefault(release["id"], []).append(host)
        if host in asked:
            read, wrong = queues_of(told["__status_queues"], told.get("celery_app_name", "") if len(asked) > 1 else "")
            queues += read
            problems += wrong
    for name, runs in releases.items():
        if len(runs) > 1:
            told = "; ".join(f"{release} on {', '.join(on)}" for release, on in runs.items())
            problems.append(f"hosts run different releases of {name}: {told}")
    return {"services": services, "queues": queues, "problems": problems}


def status_table(status: Mapping[str, Any], coloured: bool = False) -> str:
    """Return what `site_status` found as people read it; coloured, what is wrong is red."""

    def row(form: str, wrong: Any, *cells: Any, **options: int) -> str:
        text = form.format(*cells, **options).rstrip()
        return RED.format(text) if wrong and coloured else text

    width = max([14, *(len(service["host"]) for service in status["services"])])
    rows = [row(ROW, False, "HOST", "SERVICE", "STATE", "DETAILS", width=width)]
    for service in status["services"]:
        state = service["state"].upper() if service["wrong"] else service["state"]
        rows.append(row(ROW, service["wrong"], service["host"], service["name"], state, service["what"], width=width))
    if status["queues"]:
        rows += ["", row(QUEUE_ROW, False, "QUEUE", "WAITING", "SCHEDULED", "CONSUMERS", "")]
    for queue in status["queues"]:
        cells = ["-" if queue.get(name, "") is None else queue.get(name, "") for name in ("waiting", "scheduled", "consumers")]
        rows.append(row(QUEUE_ROW, queue["what"] == "NO CONSUMER", queue["name"], *cells, queue["what"]))
    return "\n".join(rows)


def rollback_target(kept: Sequence[Sequence[Mapping[str, str]]]) -> str:
    """Return what `celery_releases` is to choose where nobody names a release: the previous one.

    Where hosts run different ones, a deployment or a rollback was interrupted: then it is the oldest that one of them runs.

    Args:
        kept: of each host, its releases as `celery_releases` returns them.
    """
    current = {release["id"]: release for releases in kept for release in releases if release["state"] == "current"}
    return min(current.values(), key=lambda release: release["built"])["id"] if len(current) > 1 else "previous"


class FilterModule:
    """Names the filters for Ansible."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        filters = aligned, release_table, rollback_target, running_tasks, site_status, status_table
        return {filter_.__name__: filter_ for filter_ in filters}
