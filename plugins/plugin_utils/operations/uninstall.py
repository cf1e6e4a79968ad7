"""The operation `uninstall`: its guard for waiting tasks, and its report."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from ...module_utils.host.text import printable
from ...module_utils.storage.stored_items import DEAD_LETTER, RESULT, UNACKNOWLEDGED
from ..commands import command
from ..filters.stored_data import counted_items
from ..identity.decision import shown
from .options import RefusedError

Facts = Mapping[str, Any]


def plan(
    _: Facts,
    *,
    missing: Sequence[str],
    deployment: Facts,
    records: Mapping[str, Facts],
    deployed: Mapping[str, Collection[str]],
    applications: Sequence[Facts],
    elsewhere: Sequence[str],
) -> dict[str, Any]:
    """Return the `members` that have the deployment's ID, their `deployed` applications, and the `surveys` of external RabbitMQ servers.

    Args:
        missing: the deployment's hosts that the run lacks.
        deployment: the deployment's record.
        records: each machine's answer with its own `record`. A host that has left its groups has none, but is known to have the ID.
        deployed: the applications that have a revision, by machine.
        applications: the deployment's applications, each with its `name`, `hosts` and `queues`.
        elsewhere: the worker hosts that use a RabbitMQ that the inventory does not manage.
    """
    unread = [host for host, answer in records.items() if "record" not in answer and not answer.get("skipped")]
    if missing or unread:
        raise RefusedError(f"This operation needs all hosts, but these are excluded or unreachable: {', '.join([*missing, *unread])}.")
    ids = {host: answer["record"].get("id") if "record" in answer else deployment["id"] for host, answer in records.items()}
    members = [host for host, id_ in ids.items() if id_ in (deployment["id"], *deployment["former"])]
    # site_move_hosts lets a foreign host pass the check of the ID, and early versions wrote no ID.
    if unproven := [host for host in records if host not in members and (ids[host] or deployed[host])]:
        raise RefusedError(
            f"These hosts have services of Celery Platform, but not this deployment's ID: {', '.join(unproven)}. Nothing was changed.\n"
            f"If they belong to this deployment, run `{command('deploy --keep-release')}` first. Otherwise remove them from the groups."
        )
    surveys = []
    for application in applications:
        if hosts := [host for host in application["hosts"] if host in elsewhere][:1]:
            place = {"broker": "rabbitmq", "local": False, "data": "tasks", "database": "", "queues": list(application["queues"])}
            surveys.append({"id": f"the broker of {application['name']}", "hosts": hosts, "application": application["name"]} | place)
    departed = [host for host in deployment["departed"] if host not in records]
    return {
        "members": members,
        "deployed": sorted({name for names in deployed.values() for name in names}),
        "surveys": surveys,
        "warnings": [f"These former members are not included, and may still have services: {shown(departed)}"] if departed else [],
    }


def guard(options: Facts, *, surveys: Sequence[Facts], answers: Sequence[Facts], deployed: Sequence[str]) -> dict[str, Any]:
    """Refuse while tasks wait or cannot be counted. Return the `dead_letters` as text.

    Args:
        options: the validated options.
        surveys: the surveys of the brokers.
        answers: their answers.
        deployed: the applications that still have a revision on a host. Without any, an interrupted run may have stopped the brokers.
    """
    abandoned = set(options["abandon"] or ())
    rows = [row for answer in answers for row in answer.get("rows", ())]
    # Workers finish their running tasks before they are removed.
    waiting = [row for row in rows if row["kind"] not in (DEAD_LETTER, RESULT, UNACKNOWLEDGED) and row["application"] not in abandoned]
    names = sorted({row["application"] for row in waiting})
    problems = [f"{name} has {counted_items([row for row in waiting if row['application'] == name])}." for name in names]
    for survey in surveys if set(deployed) - abandoned else ():
        own = [answer for answer in answers if answer["id"] == survey["id"]]
        if not any("rows" in answer for answer in own):
            problems.append(f"{survey['id']} cannot be checked: {own[0]['error'] if own else 'no server answered'}")
            names = sorted({*names, *deployed})
    if problems:
        advice = f"Stop the producers and let the workers finish, or add --abandon {','.join(names)} (site_abandon_data)."
        raise RefusedError(
            printable("\n".join(["Tasks may still be waiting, so the brokers were left as they are.", *problems, advice]), keep="\n")
        )
    return {"dead_letters": counted_items([row for row in rows if row["kind"] == DEAD_LETTER])}


def report(
    options: Facts, *, applications: Mapping[str, Facts], results: Mapping[str, Facts], dead_letters: str, check: bool
) -> dict[str, str]:
    """Return the `text` that lists what was removed from each host, and what stays, from both results of the module `_uninstall`."""
    lines = []
    for host, result in results.items():
        if result.get("skipped"):
            lines += [f"{host} has no deployment ID, so it is left alone.", ""]
            continue
        lines.append(f"{host}:")
        for title, items in _sections(applications[host], result, check):
            lines += [f"  {title}:", *(f"    {item}" for item in items)] if items else []
        lines.append("")
    if dead_letters:
        lines.append(f"The brokers' data includes {dead_letters}.")
    lines.append("Debian packages, accounts and the audit log stay on the hosts.")
    if check and not options["purge"] and any("" in result.get("kept", {}).values() for result in results.values()):
        lines.append(f"To delete the data too, run `{command('uninstall --purge')}` instead. That is not possible afterwards.")
    return {"text": printable("\n".join(lines), keep="\n")}


def _sections(first: Facts, rest: Facts, check: bool) -> Iterator[tuple[str, Sequence[str]]]:
    removed = [f"the application {name}, with its services, settings and secrets" for name in first["applications"]]
    removed += [f"the producer settings of {name}, with a restart of the services that use them" for name in first["producers"]]
    removed += ["the firewall table celery_platform"] * first["firewall"]
    kept = [f"{path}, because {reason}" if reason else path for path, reason in rest["kept"].items()]
    kept += [f"{unit}, which was taken over: it keeps running with its current settings, users and data" for unit in rest["shared"]]
    yield "Would stop and disable" if check else "Stopped and disabled", rest["stopped"]
    yield f"{'Would restart' if check else 'Restarted'} with the host's own configuration", rest["returned"]
    yield "Would remove" if check else "Removed", removed + sorted(rest["removed"])
    yield "Would delete this data" if check else "Deleted this data", rest["deleted"]
    yield "Would keep" if check else "Kept", kept
