"""The operation `restore`. It only adds data, so a run that has failed can be repeated."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

from ...module_utils.formats import recovery_rules as rules
from ...module_utils.formats.layout import QUEUE_NAME
from ...module_utils.formats.plain_layout import queue_of_list
from ...module_utils.host.text import counted, duration, escaped_list, printable
from ..commands import command
from ..model.site import RESULTS_DATABASE
from .backup import application_hosts, rabbitmq_host
from .backup_reports import MOST_SHOWN, backup_time, manifest_lines, redis_masters
from .data_identity import is_intact, recorded_places
from .history_effects import History
from .options import RefusedError

Facts = Mapping[str, Any]

#: The decrypted snapshot of Redis. An application's part of a RabbitMQ backup is `<application>.jsonl`.
REDIS_FILE = "redis.rdb"
#: The effects in the history that prevent a task or a dead letter from being restored.
REMOVALS = ("revoked", "replayed", "purged")
ADDED = {rules.RESTORED: "tasks to review", rules.SCHEDULED: "scheduled", rules.DEAD_LETTERS: "dead letters", "results": "results"}
#: The counts that the report shows only if they are not zero.
ALSO_ADDED = {
    rules.SET_ASIDE: "set aside",
    "chords": "keys of groups and chords",
    "schedules": "RedBeat entries",
    "application_keys": "keys of the applications",
}
SKIPPED = {
    rules.PRESENT: "already in the broker",
    rules.FINISHED: "finished since the backup",
    rules.REVOKED: "revoked",
    rules.REPLAYED: "replayed since the backup",
    rules.PURGED: "purged (--dead-letters restores those that were dead letters in the backup)",
    "unreadable": "unreadable",
}


def _refusals(manifest: Facts, on_rabbitmq: Sequence[str], chosen: str) -> dict[str, str]:
    """Return an error for each selected application that uses RabbitMQ now, and may have used Redis when the backup was taken."""
    refusals = {}
    for name in on_rabbitmq:
        saved_broker = manifest.get("applications", {}).get(name, {}).get("broker", "redis")
        if saved_broker == "redis" and chosen in ("", name):
            refusals[name] = (
                f"{name} now uses RabbitMQ, and its tasks in this backup can only be restored into Redis. Nothing was changed.\n"
                f"1. Set `celery_broker: redis` for {name}, with a host in the group redis, and run `{command('move-broker')}`.\n"
                f"2. Repeat the restore. Replay or delete any tasks that `{command('backlog list')}` shows.\n"
                f"3. Set `celery_broker: rabbitmq`, and run `{command('move-broker')}` again."
            )
    return refusals


def _may_have_tasks(manifest: Facts, name: str) -> bool:
    """Return whether a backup has an application's tasks or dead letters.

    A backup of version 0.9.0 has no manifest, so it may have them.
    """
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
    now: float,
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
        now: seconds since the epoch.

    Returns:
        `redis` and `selection`: the master and the argument of `redis_load`.
        `rabbitmq`: the host that lists the waiting tasks.
        `jobs` and `files`: the arguments of `_restore_application`, and the files to copy, by host.
        `pauses`: the queues that are paused again, by application.
        `skipped_runs`: the periodic tasks that may have run since the backup, and are not made up.
        `without_history`: the applications that have lost all worker hosts since the backup, and so their later revokes.
        `omitted`: the parts that have no place in this deployment.
    """
    manifest, files, chosen = decrypted["manifest"], decrypted["files"], options["application"] or ""
    taken = manifest.get("time") or backup_time(file)
    history = History(answers, taken)
    beats, workers = groups.get("celery_beat", ()), groups.get("celery_worker", ())
    hosts = application_hosts(applications, beats, workers, answers)

    def has_lost_tasks(broker: str, application: str = "") -> bool:
        # Check only the place that holds the tasks: Redis's first database, or the application's vhost. Lost results, or another lost
        # vhost, do not count.
        return not is_intact(answers, broker, manifest.get("data", {}).get(broker, ""), application if broker == "rabbitmq" else "")

    only_letters = bool(options["dead_letters"])
    result: dict[str, Any] = {"redis": "", "rabbitmq": "", "jobs": {}, "files": {}, "pauses": {}, "without_history": []}
    result["skipped_runs"] = []
    # A beat that was drained for a replacement has sent nothing since the backup, so only its overdue runs are known to be missing.
    drained_beats = () if history.has_run("undrain") else manifest.get("drained_beats", ())
    result["omitted"] = [] if chosen else [name for name in files if name != REDIS_FILE and name.removesuffix(".jsonl") not in hosts]
    refusals = _refusals(manifest, on_rabbitmq, chosen)
    has_lost_results = False
    if REDIS_FILE in files and groups.get("redis"):
        result["redis"] = _master(roles)
        result["files"][result["redis"]] = [REDIS_FILE]
        result["selection"] = {"application": chosen, "only_dead_letters": only_letters, "reschedule": has_lost_tasks("redis")}
        result["selection"]["refusals"] = refusals
        result["selection"]["applications"] = sorted({*hosts, *manifest.get("applications", {})})
        result["selection"]["running_beats"] = [name for name in result["selection"]["applications"] if name not in drained_beats]
        saved_id, databases = manifest.get("data", {}).get("redis", ""), recorded_places(answers, "redis")
        result["selection"]["lost_databases"] = {number: not is_intact(answers, "redis", saved_id, number) for number in databases}
        has_lost_results = not is_intact(answers, "redis", saved_id, RESULTS_DATABASE)
        result["selection"]["has_lost_results"] = has_lost_results
        for effect in (*REMOVALS, "resumed"):
            result["selection"][effect] = {name: history.targets(effect, name) for name in hosts}
    elif REDIS_FILE in files:
        if errors := [error for name, error in refusals.items() if _may_have_tasks(manifest, name)]:
            raise RefusedError("\n".join(errors))
        result["omitted"].append(REDIS_FILE)
    for application in (one for one in applications if chosen in ("", one["name"])):
        name = application["name"]
        if not history.has_survivor([host for host in workers if host in application["hosts"]]):
            result["without_history"].append(name)
        saved, part = manifest.get("applications", {}).get(name), f"{name}.jsonl"
        if not hosts[name]:
            if part in files:
                raise RefusedError(f"Nothing was restored, because no host of {name} is reachable. Run `{command('status')}`.")
            continue
        first, jobs = hosts[name][0], {}
        if saved:
            jobs[first] = {"application": name}
        if saved and not only_letters and has_lost_tasks(saved["broker"], name):
            runs = {entry: (last, due) for entry, (last, due) in saved["runs"].items() if due > now or name in drained_beats}
            result["skipped_runs"] += [entry for entry in saved["runs"] if entry not in runs]
            jobs |= {host: {"application": name, "runs": runs} for host in hosts[name] if host in beats}
            pauses = history.pauses(name, saved["pauses"])
            jobs[first]["pauses"] = {queue: pause for queue, pause in pauses.items() if queue in application["queues"]}
            result["pauses"][name] = list(jobs[first]["pauses"])
        if part in files:
            situation = {"taken": taken, "is_lost": has_lost_tasks("rabbitmq", name), "only_dead_letters": only_letters}
            situation |= {effect: history.targets(effect, name) for effect in REMOVALS}
            jobs.setdefault(first, {"application": name})["request"] = {"situation": situation, "has_lost_results": has_lost_results}
            result["files"].setdefault(first, []).append(part)
            result["rabbitmq"] = rabbitmq_host(answers)
            if groups.get("rabbitmq") and not result["rabbitmq"]:
                raise RefusedError(f"Nothing was restored, because no RabbitMQ node answers. Run `{command('status')}`.")
        result["jobs"] |= jobs
    return result


def undeclared_queues(saved: Mapping[str, Mapping[str, int]], applications: Sequence[Facts]) -> list[str]:
    """Name each queue that has saved tasks, but that the inventory lacks. `saved` has the numbers by application and queue."""
    declared = {application["name"]: application["queues"] for application in applications}
    return [
        f"{printable(queue, 80)} of {name}, with {counted(count, 'task')}"
        for name, queues in sorted(saved.items())
        for queue, count in sorted(queues.items())
        # QUEUE_NAME excludes the runtime's internal queues. Compare the name with and without the suffix of a priority.
        if QUEUE_NAME.fullmatch(queue) and {queue, queue_of_list(queue)}.isdisjoint(declared.get(name, ()))
    ]


def _queue_lines(saved: Mapping[str, Mapping[str, int]], applications: Sequence[Facts], chosen: str) -> Iterator[str]:
    selected = [one for one in applications if one["name"] in saved and chosen in ("", one["name"])]
    for queue in undeclared_queues({one["name"]: saved[one["name"]] for one in selected}, selected):
        yield f"WARNING: The inventory lacks the queue {queue} in this backup. Declare it and deploy before you replay them."


def _totals(results: Sequence[Facts], key: str) -> Counter[str]:
    return sum((Counter(result[key]) for result in results), Counter())


def _age_lines(file: str, taken: float, now: float) -> list[str]:
    age = f"{datetime.fromtimestamp(taken, UTC):%Y-%m-%d %H:%M} UTC, {duration(now - taken)} ago" if taken else "at an unknown time"
    return [f"Backup: {file}", f"Taken {age}. Tasks that were sent later are not in it, and are lost if the broker has lost them."]


def _outcome_lines(results: Sequence[Facts], check: bool) -> Iterator[str]:
    added, omitted = _totals(results, "added"), _totals(results, "omitted")
    added[rules.DEAD_LETTERS] += added[rules.DOUBTFUL]
    titles = ADDED | {kind: title for kind, title in ALSO_ADDED.items() if added[kind]}
    numbers = ", ".join(f"{added[kind]} {title}" for kind, title in titles.items())
    if not added.total():
        yield "Nothing was restored: the backup has nothing to add."
    elif check:
        yield f"Check mode: nothing was changed. A restore would add {numbers}."
    else:
        yield f"Restored {numbers}."
    if omitted:
        yield f"Skipped tasks and dead letters: {', '.join(f'{count} {SKIPPED[reason]}' for reason, count in omitted.items())}."


def _periodic_lines(skipped: Sequence[str]) -> Iterator[str]:
    if names := sorted(set(skipped)):
        listed = escaped_list(names, MOST_SHOWN)
        yield f"These periodic tasks may have run since the backup, so the restore does not make them up: {listed}."
        yield f"  See their last runs: {command('periodic list')}"
        yield f"  Send a missed run:   {command('periodic run NAME')}"


def _redis_lines(loaded: Facts) -> Iterator[str]:
    if (left_out := loaded.get("left_out")) and left_out["count"]:
        examples = ", ".join(left_out["examples"])
        yield (
            f"Skipped {left_out['count']} keys of the applications, such as {examples}, because no loss of their database is known. "
            "docs/runbooks/SaveAndRestore.md shows how to open the backup by hand."
        )


def _pause_lines(*sources: Mapping[str, Sequence[str]]) -> Iterator[str]:
    for name, queue in sorted({(name, queue) for pauses in sources for name, queues in pauses.items() for queue in queues}):
        yield f"The queue {queue} of {name} is paused again."


def _release_lines(manifest: Facts, jobs: Facts, restored: Mapping[str, Facts]) -> Iterator[str]:
    for host, job in jobs.items():
        name, result = job["application"], restored.get(host, {})
        commit = manifest.get("applications", {}).get(name, {}).get("commit")
        if commit and result.get("commit", commit) != commit:
            yield f"WARNING: {name} now runs the commit {result['commit'] or '(unknown)'}, not {commit}."
        if result.get("is_outdated"):
            yield f"WARNING: An earlier version built the release of {name}, which cannot list restored tasks. Run `{command('deploy')}`."


def _review_lines(added: Counter[str], omitted: Counter[str]) -> Iterator[str]:
    if added[rules.DOUBTFUL]:
        yield "The backup's dead letters may have been replayed since, so `replay --all` skips them unless --reason selects them."
    if added[rules.RESTORED]:
        yield "The tasks to review may have run since the backup, so they wait as dead letters with the reason `restored`."
        yield f"  List them:       {command('dead-letters list --reason restored')}"
        yield f"  Run some:        {command('dead-letters replay ID')}"
        yield f"  Delete some:     {command('dead-letters purge ID')}"
        yield f"  Run all of them: {command('dead-letters replay --all --reason restored')}"
    elif omitted[rules.PRESENT]:
        yield f"An earlier restore may have left tasks to review. List them: {command('dead-letters list --reason restored')}"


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
    queues: Mapping[str, Mapping[str, int]],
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
        queues: the result `queues` of `redis_backup_decrypt`.
    """
    redis = loaded.get(planned["redis"], {})
    results = [(host, restored.get(host, {})) for host in planned["jobs"]] + ([(planned["redis"], redis)] if planned["redis"] else [])
    errors = [f"{host}: {result.get('msg', 'The restore did not finish.')}" for host, result in results if "added" not in result]
    if errors and planned["rabbitmq"]:
        errors.append(f"If RabbitMQ has lost its vhost or users, `{command('deploy --keep-release')}` creates them again.")
    if errors:
        errors.append("Fix the cause, and run the same command again. It adds only what is missing.")
    done = [result for _, result in results if "added" in result]
    contents = manifest or {"saved": redis.get("saved", {})}
    taken = manifest.get("time") or redis.get("created") or backup_time(file)
    lines = [*_age_lines(file, taken, now), *manifest_lines(contents)]
    if not errors and not any(count for counts in contents["saved"].values() for kind, count in counts.items() if kind != "results"):
        earlier = [f"  {other}" for other in others if backup_time(other) < backup_time(file)][:MOST_SHOWN]
        lines.append("WARNING: This backup contains no tasks and no dead letters.")
        if earlier:
            lines += ["--file selects an earlier backup:", *earlier]
    added = _totals(done, "added")
    if added.total() or not errors:
        lines += _outcome_lines(done, check)
    if planned["without_history"] and added[rules.SCHEDULED]:
        lines.append(
            f"WARNING: No worker host of {', '.join(planned['without_history'])} has survived, so the restore cannot know "
            f"what was revoked since the backup. Run `{command('revoke ID')}` for such a countdown, or it will run."
        )
    lines += _periodic_lines([*planned["skipped_runs"], *redis.get("overdue", ())])
    lines += _redis_lines(redis)
    if not options["dead_letters"]:
        lines += _queue_lines({**redis.get("queues", {}), **queues}, applications, options["application"] or "")
    if not errors and not check:
        lines += _pause_lines(redis.get("pauses", {}), planned["pauses"])
    lines += dict.fromkeys(_release_lines(manifest, planned["jobs"], restored))
    lines += [f"WARNING: The part {name} was not restored, because the inventory has no hosts for it." for name in planned["omitted"]]
    if not check:
        lines += _review_lines(added, _totals(done, "omitted"))
    is_selective = options["dead_letters"] or (options["application"] and len(applications) > 1)
    ids = manifest.get("data") or {"redis": ""}
    return {"text": "\n".join(lines), "error": "\n".join(errors), "restored": {} if errors or is_selective else dict(ids)}
