"""The operation `backup`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.backups.archive import REDIS_PART
from ...module_utils.backups.data_identity import TITLES
from ..commands import command
from ..identity.backups import file_name
from .backup_reports import UPLOADED, backup_location, backup_source, manifest_lines
from .options import RefusedError

Facts = Mapping[str, Any]


def require_broker(_: Facts, *, groups: Mapping[str, Sequence[str]], hosts: Sequence[str]) -> dict[str, Any]:
    """Refuse a backup or restore without a host of each broker. Ansible would skip their tasks and report success."""
    if not any(groups.values()):
        raise RefusedError(
            "Nothing was done, because the groups redis and rabbitmq have no hosts. For an external broker, use its provider's backups."
        )
    for name, members in groups.items():
        if members and set(members).isdisjoint(hosts):
            raise RefusedError(f"Nothing was done, because --limit excludes every host in the group {name}.")
    return {}


def application_hosts(
    applications: Sequence[Facts], beats: Sequence[str], workers: Sequence[str], answers: Mapping[str, Facts]
) -> dict[str, list[str]]:
    """Return the hosts of each application that have answered, its beats first.

    A host that a rollback has drained comes last, because it has the rejected release.
    """
    usable = [host for host in dict.fromkeys([*beats, *workers]) if "live" in answers.get(host, {})]
    usable.sort(key=lambda host: bool(answers[host].get("is_left_behind")))
    return {application["name"]: [host for host in usable if host in application["hosts"]] for application in applications}


def rabbitmq_host(answers: Mapping[str, Facts]) -> str:
    """Return a host whose RabbitMQ node has answered, or an empty string."""
    return next((host for host, answer in answers.items() if "rabbitmq" in answer.get("live", {})), "")


def _has_drained_beats(application: Facts, groups: Mapping[str, Sequence[str]], answers: Mapping[str, Facts]) -> bool:
    """Return whether all beat hosts of an application are drained. Without such hosts, its beat may run anywhere."""
    beats = [host for host in groups.get("celery_beat", ()) if host in application["hosts"]]
    return bool(beats) and all(answers.get(host, {}).get("drained") for host in beats)


def plan(
    _: Facts,
    *,
    roles: Mapping[str, Facts],
    answers: Mapping[str, Facts],
    losses: Sequence[str],
    groups: Mapping[str, Sequence[str]],
    applications: Sequence[Facts],
    now: float,
    deployment: str,
    folder: str,
    persistent: bool,
    uploads: bool,
    is_automatic: bool = False,
) -> dict[str, Any]:
    """Decide which hosts to back up, and whether the backup counts.

    Args:
        roles: the result of `redis_dump` by host.
        answers: the result of `_data_identity` by host.
        losses: the brokers' losses that are neither restored nor accepted.
        groups: the inventory's groups.
        applications: the deployment's applications.
        now: seconds since the epoch.
        deployment: the deployment's ID.
        folder: the backup directory on the controller.
        persistent: whether the directory outlives the run, which the workspace of a CI job does not.
        uploads: whether `redis_backup_upload_command` is set.
        is_automatic: whether `recover` or `maintain` takes the backup. A drain is then no sign that hosts are about to be replaced.

    Returns:
        `redis`, `rabbitmq`: the host that saves each broker; empty if the deployment has no such broker.
        `applications`: each application by the host that describes it.
        `drained_beats`: the applications whose beat hosts are all drained.
        `left_behind`: the hosts whose release a rollback has rejected, so that the backup must not name it.
        `time`, `deployment` and `path`: the identity of the backup.
        `location`: its place for the hosts' record; empty if it must not be recorded, and `warning` then says why.
        `check_text`: the report in check mode.
    """
    if losses:
        raise RefusedError("\n".join(losses))
    sources = {"redis": backup_source(roles) if roles else "", "rabbitmq": rabbitmq_host(answers)}
    for broker, host in sources.items():
        if groups.get(broker) and not host:
            raise RefusedError(f"No backup was created, because no host of {TITLES[broker]} answers. Run `{command('status')}`.")
    hosts = application_hosts(applications, groups.get("celery_beat", ()), groups.get("celery_worker", ()), answers)
    drained_beats = [one["name"] for one in applications if _has_drained_beats(one, groups, answers)]
    location = ""
    if persistent:
        location = backup_location(folder)
    elif uploads:
        location = UPLOADED
    vanishes = (
        f"WARNING: {folder} is deleted when this job ends, so the status and the alert do not count this backup. "
        "Set redis_backup_upload_command, or set redis_backup_directory to a persistent volume."
    )
    return sources | {
        "applications": {found[0]: name for name, found in hosts.items() if found},
        "drained_beats": [] if is_automatic else drained_beats,
        "left_behind": [host for host, answer in answers.items() if answer.get("is_left_behind")],
        "time": int(now),
        "deployment": deployment,
        "path": f"{folder}/{file_name(int(now), deployment)}",
        "location": location,
        "warning": "" if location else vanishes,
        "check_text": f"Check mode: no backup was created. The data on {', '.join(filter(None, sources.values()))} would go to {folder}.",
    }


def combine(
    _: Facts,
    *,
    planned: Facts,
    data: Mapping[str, str],
    applications: Sequence[Facts],
    redis_path: str,
    redis: Mapping[str, Facts],
    rabbitmq: Mapping[str, Facts],
    described: Mapping[str, Facts],
) -> dict[str, Any]:
    """Return the `manifest`, the paths of the `parts` by host and name, the `text` of the report, and any `problems`.

    Args:
        planned: the result of `plan`.
        data: the IDs of the brokers' data.
        applications: the deployment's applications.
        redis_path: where `redis_dump` has written its part.
        redis: the results of `redis_dump` by host.
        rabbitmq: those of `_save_rabbitmq`.
        described: those of `_save_application`.
    """
    results: list[tuple[str, Facts]] = []
    # Check in the playbook's order, because a host that fails to save RabbitMQ does not attempt to save Redis.
    for broker, by_host in (("rabbitmq", rabbitmq), ("redis", redis)):
        if host := planned[broker]:
            if "saved" not in by_host.get(host, {}):
                raise RefusedError(f"No backup was created, because {TITLES[broker]} on {host} could not be saved.")
            results.append((host, {"parts": {REDIS_PART: redis_path}, **by_host[host]}))
    manifest: dict[str, Any] = {"time": planned["time"], "data": dict(data), "applications": {}, "saved": {}, "omitted": []}
    hosts, problems = {name: host for host, name in planned["applications"].items()}, []
    for name in (application["name"] for application in applications if application["hosts"]):
        result = described.get(hosts.get(name, ""), {})
        if "described" not in result:
            problems.append(f"the commit, the pauses and any dead letters in RabbitMQ of {name}: {result.get('msg', 'no host answered')}")
            continue
        results.append((hosts[name], result))
        problems += result["problems"]
        if result["described"]:
            manifest["applications"][name] = dict(result["described"])
            if hosts[name] in planned["left_behind"]:
                manifest["applications"][name] |= {"commit": "", "release": ""}
            if not planned[broker := result["described"]["broker"]]:
                manifest["omitted"].append(f"the tasks of {name}, because others run its {TITLES[broker]}")
    parts: dict[str, dict[str, str]] = {}
    for host, result in results:
        parts.setdefault(host, {}).update(result["parts"])
        manifest["omitted"] += result.get("omitted", ())
        for name, counts in result["saved"].items():
            total = manifest["saved"].setdefault(name, {})
            total |= {kind: total.get(kind, 0) + count for kind, count in counts.items()}
    manifest["omitted"] += problems
    manifest["drained_beats"] = list(planned["drained_beats"])
    manifest["is_incomplete"] = bool(problems)
    # Record the queue lengths, because only Redis could read them from its dump. Other key prefixes may belong to other programs.
    in_redis = redis.get(planned["redis"], {}).get("queues", {})
    manifest["queues"] = {name: queues for name, queues in in_redis.items() if name in manifest["applications"]}
    manifest["parts"] = sorted(name for names in parts.values() for name in names)
    text = "\n".join([f"Saved the backup {planned['path']}", *manifest_lines(manifest)])
    return {"manifest": manifest, "parts": parts, "text": text, "problems": problems}
