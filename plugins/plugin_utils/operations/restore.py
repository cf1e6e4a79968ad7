"""The operation `restore`. It only adds data, so a run that has failed can be repeated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from ...module_utils.formats import recovery_rules as rules
from ...module_utils.formats.text import TASKS_LINE
from ...module_utils.host.text import duration
from ..commands import command
from .backup import application_hosts, rabbitmq_host
from .backup_reports import MOST_SHOWN, backup_time, manifest_lines, redis_masters
from .data_identity import live_ids
from .options import RefusedError

Facts = Mapping[str, Any]

#: The decrypted snapshot of Redis. An application's part of a RabbitMQ backup is `<application>.jsonl`.
REDIS_FILE = "redis.rdb"
ADDED = {rules.SET_ASIDE: "set aside", rules.SCHEDULED: "scheduled", rules.DEAD_LETTERS: "dead letters", "results": "results"}
SKIPPED = {
    rules.PRESENT: "already in the broker",
    rules.FINISHED: "finished since the backup",
    rules.REVOKED: "revoked",
    rules.PURGED: "purged (--dead-letters restores them)",
    "unreadable": "unreadable",
}


class History:
    """The operations since a backup, from the audit logs in the results of `_data_identity`."""

    def __init__(self, answers: Mapping[str, Facts], taken: float) -> None:
        since = datetime.fromtimestamp(taken, UTC).strftime("%Y-%m-%dT%H:%M:%S")
        logs = {host: answer.get("runs", ()) for host, answer in answers.items()}
        self._surviving = {host for host, runs in logs.items() if any(run["started"] < since for run in runs)}
        self._runs = [run for runs in logs.values() for run in runs if run["started"] >= since]

    def is_complete(self, hosts: Sequence[str]) -> bool:
        """Return whether the log of each of these hosts reaches back to the backup."""
        return self._surviving.issuperset(hosts)

    def _runs_of(self, operation: str, application: str) -> list[Facts]:
        return [run for run in self._runs if run["operation"] == operation and run["details"].startswith(f"{application}: ")]

    def targets(self, operation: str, application: str) -> list[str]:
        """Return the task IDs of `revoke`, or the queues of `resume`."""
        return [words[0] for words in map(_arguments, self._runs_of(operation, application)) if words]

    def purged(self, application: str) -> list[str]:
        """Return the IDs of the purged dead letters."""
        ids = []
        for run in self._runs_of("dead-letters purge", application):
            words = _arguments(run)
            if words == ["--all"]:
                return [rules.ALL]
            # The release of an earlier version does not report the IDs.
            ids += run.get("purged", [] if "--all" in words else words)
        return ids


def _arguments(run: Facts) -> list[str]:
    """Return the arguments of an on-call operation, as on_call.py records them. A failed or skipped run has none."""
    if run["outcome"] in ("failed", "skipped"):
        return []
    # The host appends the affected tasks when the command has ended.
    subject = run["details"].partition(f". {TASKS_LINE}")[0].partition(": ")[2]
    return [word for word in subject.split() if word != "--yes"]


def _refusals(manifest: Facts, on_rabbitmq: Sequence[str], chosen: str) -> dict[str, str]:
    """Return an error for each selected application that uses RabbitMQ now, and may have used Redis when the backup was taken."""
    refusals = {}
    for name in on_rabbitmq:
        saved_broker = manifest.get("applications", {}).get(name, {}).get("broker", "redis")
        if saved_broker == "redis" and chosen in ("", name):
            refusals[name] = (
                f"{name} now uses RabbitMQ, and its tasks in this backup can only be restored into Redis. Nothing was changed.\n"
                f"1. Set `celery_broker: redis` for {name}, with a host in the group redis, and run `{command('move-broker')}`.\n"
                f"2. Repeat the restore. Replay or delete all tasks that `{command('backlog list')}` shows.\n"
                f"3. Set `celery_broker: rabbitmq`, and run `{command('move-broker')}` again."
            )
    return refusals


def _may_have_tasks(manifest: Facts, name: str) -> bool:
    """Return whether a backup has an application's tasks or dead letters. Those of 0.9.0 have no manifest that could tell."""
    return not manifest or any(count for kind, count in manifest["saved"].get(name, {}).items() if kind != "results")


def _master(roles: Mapping[str, Facts]) -> str:
    masters = redis_masters(roles)
    if len(masters) == 1:
        return masters[0]
    cause = f"Several hosts claim to be the Redis master: {', '.join(masters)}" if masters else "No Redis master is reachable"
    lines = [f"{cause}. Nothing was restored. Run `{command('status')}`."]
    raise RefusedError("\n".join(lines + [f"{host}: {role['msg']}" for host, role in roles.items() if "msg" in role]))


def plan(
    options: Facts,
    *,
    file: str,
    decrypted: Facts,
    roles: Mapping[str, Facts],
    answers: Mapping[str, Facts],
    groups: Mapping[str, Sequence[str]],
    applications: Sequence[Facts],
    on_rabbitmq: Sequence[str],
) -> dict[str, Any]:
    """Decide what each host restores.

    Args:
        options: the validated options.
        file: the backup.
        decrypted: the result of `redis_backup_decrypt`.
        roles: the result of `redis_dump` by host.
        answers: the result of `_data_identity` by host, with the history.
        groups: the inventory's groups.
        applications: the deployment's applications.
        on_rabbitmq: the names of those that use RabbitMQ.

    Returns:
        `redis` and `selection`: the master and the argument of `redis_load`.
        `rabbitmq`: the host that lists the waiting tasks.
        `jobs` and `files`: the arguments of `_restore_application`, and the files to copy, by host.
        `pauses`: the queues that are paused again, by application.
        `without_history`: the applications whose history does not reach back to the backup.
        `omitted`: the parts that have no place in this deployment.
    """
    manifest, files, chosen = decrypted["manifest"], decrypted["files"], options["application"] or ""
    history = History(answers, manifest.get("time") or backup_time(file))
    beats, workers = groups.get("celery_beat", ()), groups.get("celery_worker", ())
    hosts = application_hosts(applications, beats, workers, answers)
    is_intact = {broker: id_ in live_ids(answers, broker) for broker, id_ in manifest.get("data", {}).items()}
    only_letters = bool(options["dead_letters"])
    revoked = {name: history.targets("revoke", name) for name in hosts}
    purged = {name: [] if only_letters else history.purged(name) for name in hosts}
    result: dict[str, Any] = {"redis": "", "rabbitmq": "", "jobs": {}, "files": {}, "pauses": {}, "without_history": []}
    result["omitted"] = [] if chosen else [name for name in files if name != REDIS_FILE and name.removesuffix(".jsonl") not in hosts]
    refusals = _refusals(manifest, on_rabbitmq, chosen)
    if REDIS_FILE in files and groups.get("redis"):
        result["redis"] = _master(roles)
        result["files"][result["redis"]] = [REDIS_FILE]
        result["selection"] = {"application": chosen, "only_dead_letters": only_letters, "reschedule": not is_intact.get("redis")}
        result["selection"] |= {"revoked": revoked, "purged": purged, "refusals": refusals}
    elif REDIS_FILE in files:
        if errors := [error for name, error in refusals.items() if _may_have_tasks(manifest, name)]:
            raise RefusedError("\n".join(errors))
        result["omitted"].append(REDIS_FILE)
    for application in (one for one in applications if chosen in ("", one["name"])):
        name = application["name"]
        if not history.is_complete([host for host in workers if host in application["hosts"]]):
            result["without_history"].append(name)
        saved, part = manifest.get("applications", {}).get(name), f"{name}.jsonl"
        if not hosts[name]:
            if part in files:
                raise RefusedError(f"Nothing was restored, because no host of {name} is reachable. Run `{command('status')}`.")
            continue
        first, jobs = hosts[name][0], {}
        if saved:
            jobs[first] = {"application": name}
        if saved and not only_letters and not is_intact.get(saved["broker"]):
            jobs |= {host: {"application": name, "runs": saved["runs"]} for host in hosts[name] if host in beats}
            if name not in result["without_history"]:
                ended = set(history.targets("resume", name)) | (saved["pauses"].keys() - set(application["queues"]))
                jobs[first]["pauses"] = {queue: pause for queue, pause in saved["pauses"].items() if queue not in ended}
                result["pauses"][name] = list(jobs[first]["pauses"])
        if part in files:
            request = {"only_dead_letters": only_letters, "reschedule": not is_intact.get("rabbitmq")}
            jobs.setdefault(first, {"application": name})["request"] = request | {"revoked": revoked[name], "purged": purged[name]}
            result["files"].setdefault(first, []).append(part)
            result["rabbitmq"] = rabbitmq_host(answers)
            if groups.get("rabbitmq") and not result["rabbitmq"]:
                raise RefusedError(f"Nothing was restored, because no RabbitMQ node answers. Run `{command('status')}`.")
        result["jobs"] |= jobs
    return result


def _totals(results: Sequence[Facts], key: str) -> Counter[str]:
    return sum((Counter(result[key]) for result in results), Counter())


def _age_lines(file: str, taken: float, now: float) -> list[str]:
    age = f"{datetime.fromtimestamp(taken, UTC):%Y-%m-%d %H:%M} UTC, {duration(now - taken)} ago" if taken else "at an unknown time"
    return [f"Backup: {file}", f"Taken {age}. Tasks that were sent later are not in it, and are lost if the broker has lost them."]


def _outcome_lines(results: Sequence[Facts], check: bool) -> Iterator[str]:
    added, omitted = _totals(results, "added"), _totals(results, "omitted")
    numbers = ", ".join(f"{added[kind]} {title}" for kind, title in (ADDED | {"other": "other keys"}).items())
    if not added:
        yield "Nothing was restored: the backup has nothing to add."
    else:
        yield f"Check mode: nothing was changed. A restore would add {numbers}." if check else f"Restored {numbers}."
    if omitted:
        yield f"Skipped tasks and dead letters: {', '.join(f'{count} {SKIPPED[reason]}' for reason, count in omitted.items())}."
    if added[rules.SET_ASIDE]:
        yield f"The set-aside tasks may have run since the backup. Review them with `{command('backlog list')}`, and replay or delete them."


def _pause_lines(paused: Mapping[str, Sequence[str]], restored: Mapping[str, Sequence[str]]) -> Iterator[str]:
    for name, queues in paused.items():
        for queue in sorted(queues):
            if queue in restored.get(name, ()):
                yield f"The pause of the queue {queue} of {name} is restored."
            else:
                yield f"The queue {queue} of {name} was paused at the backup. That pause is not restored, because it may have been lifted."


def report(
    options: Facts,
    *,
    file: str,
    others: Sequence[str],
    manifest: Facts,
    planned: Facts,
    applications: Sequence[Facts],
    loaded: Mapping[str, Facts],
    restored: Mapping[str, Facts],
    now: float,
    check: bool,
) -> dict[str, Any]:
    """Return the `text` of the report, its `error`, and the IDs of the data that is completely `restored`, by broker.

    Args:
        options: the validated options.
        file: the backup.
        others: the deployment's backups, newest first.
        manifest: the backup's manifest.
        planned: the result of `plan`.
        applications: the deployment's applications.
        loaded: the result of `redis_load` by host.
        restored: the result of `_restore_application` by host.
        now: seconds since the epoch.
        check: whether the run is in check mode.
    """
    redis = loaded.get(planned["redis"], {})
    results = [(host, restored.get(host, {})) for host in planned["jobs"]] + ([(planned["redis"], redis)] if planned["redis"] else [])
    errors = [f"{host}: {result.get('msg', 'The restore did not finish.')}" for host, result in results if "added" not in result]
    if errors:
        errors.append("Fix the cause, and run the same command again. It adds only what is missing.")
    done = [result for _, result in results if "added" in result]
    contents = manifest or {"saved": redis.get("saved", {})}
    taken = manifest.get("time") or redis.get("created") or backup_time(file)
    lines = [*_age_lines(file, taken, now), *manifest_lines(contents)]
    if not errors and not any(count for counts in contents["saved"].values() for kind, count in counts.items() if kind != "results"):
        earlier = [f"  {other}" for other in others if backup_time(other) < backup_time(file)][:MOST_SHOWN]
        lines += ["WARNING: This backup contains no tasks and no dead letters.", *(["--file selects an earlier backup:"] * bool(earlier))]
        lines += earlier
    lines += _outcome_lines(done, check) if done or not errors else ()
    if planned["without_history"] and _totals(done, "added")[rules.SCHEDULED]:
        lines.append(
            f"WARNING: The history of {', '.join(planned['without_history'])} does not reach back to the backup. "
            f"If you revoked a countdown since, run `{command('revoke ID')}` again, or it will run."
        )
    paused, commits = dict(redis.get("pauses", {})), {}
    for host, job in planned["jobs"].items():
        name = job["application"]
        saved = manifest.get("applications", {}).get(name, {})
        paused[name] = [] if options["dead_letters"] else list(saved.get("pauses") or paused.get(name, ()))
        if saved.get("commit") and restored.get(host, {}).get("commit", saved["commit"]) != saved["commit"]:
            commits[name] = f"WARNING: {name} now runs the commit {restored[host]['commit'] or '(unknown)'}, not {saved['commit']}."
    lines += [*_pause_lines(paused, {} if errors else planned["pauses"]), *commits.values()]
    lines += [f"WARNING: The part {name} was not restored, because the inventory has no hosts for it." for name in planned["omitted"]]
    is_selective = options["dead_letters"] or (options["application"] and len(applications) > 1)
    ids = manifest.get("data") or {"redis": ""}
    return {"text": "\n".join(lines), "error": "\n".join(errors), "restored": {} if errors or is_selective else dict(ids)}
