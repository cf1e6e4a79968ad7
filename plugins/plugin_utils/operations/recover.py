"""The operation `recover`: the checks before a host changes, and the code that each application gets."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ...module_utils.host.systemd_units import RECOVERY_DRAIN
from ...module_utils.host.text import duration
from ...module_utils.sources import repository
from .. import paths
from ..application.sources import application_source
from .backup_reports import backup_time, manifest_lines
from .history_effects import History
from .options import RefusedError
from .restore import undeclared_queues

Facts = Mapping[str, Any]

UNCHANGED = "Nothing was changed."
FROM_SOURCE = "Make celery_app_source name the code that {} should run, and repeat the command with --from-source."


def require_all_hosts(_: Facts, *, members: Sequence[str], listings: Mapping[str, Facts]) -> dict[str, Any]:
    """Refuse unless every host has answered. An unreachable host may still have the running release, or the data."""
    silent = [host for host in members if "applications" not in listings.get(host, {})]
    if silent:
        reasons = [f"  {host}: {listings.get(host, {}).get('msg', 'It is outside this run.')}".rstrip() for host in silent]
        advice = "Replace a lost host under its name in the inventory, or remove it from there. Do not use --limit."
        raise RefusedError("\n".join(["A recovery needs all hosts, but these did not answer:", *reasons, advice, UNCHANGED]))
    return {}


def _version_of(source: str, commit: str) -> dict[str, str]:
    """Return the parts of `application_source` that select a commit of a source.

    Raises:
        OSError: if the source's repository cannot provide the commit.
    """
    found = application_source(source)
    parts = {"version": commit}
    if not found["is_url"]:
        top, subdirectory = repository.git(paths.find(source), "rev-parse", "--show-toplevel", "--show-prefix")[0].split("\n")[:2]
        parts |= {"repository": f"file://{quote(top)}", "subdirectory": subdirectory.removesuffix("/")}
        # Only a full hash can be fetched if no local branch has the commit, as in a fresh clone or with a detached HEAD.
        try:
            parts["version"] = repository.full_commit(Path(top), commit)
        except OSError:
            raise OSError(f"{top} does not have it. If another clone does, run git fetch, in a shallow clone with --unshallow") from None
    with tempfile.TemporaryDirectory(prefix="celery-platform-") as folder:
        repository.fetch(parts.get("repository", found["repository"]), parts["version"], Path(folder))
        repository.subdirectory_of(Path(folder), parts.get("subdirectory", found["subdirectory"]))
    return parts


def _saved_version(name: str, source: str, manifest: Facts) -> dict[str, str]:
    """Return the result of `_version_of` for the commit that an application ran at the backup. Raises RefusedError."""
    commit = manifest.get("applications", {}).get(name, {}).get("commit", "")
    if not commit:
        cause = "the backup names no commit"
    elif commit.endswith("-dirty"):
        cause = f"it was built from files that differed from the commit {commit.removesuffix('-dirty')}"
    else:
        try:
            return _version_of(source, commit)
        except OSError as error:
            cause = f"the commit {commit} is not available: {str(error).splitlines()[0]}"
    raise RefusedError(f"The release of {name} cannot be built again, because {cause}.\n{FROM_SOURCE.format(name)} {UNCHANGED}")


def _check_queues(options: Facts, decrypted: Facts, applications: Sequence[Facts]) -> Iterator[str]:
    """Yield warnings about saved tasks that may have no queue. Raises RefusedError if some have none, unless the operator accepts that."""
    if not decrypted["has_all_queues"]:
        yield "WARNING: An earlier version took this backup, so its queues are compared with the inventory only during the restore."
    missing = undeclared_queues(decrypted["queues"], applications)
    if missing and not options["accept_removed_queues"]:
        advice = (
            "Add them to the inventory. If they were removed on purpose, repeat the command with --accept-removed-queues, which still "
            "returns the tasks of a remaining application for review."
        )
        lines = ["The backup has tasks for queues that the inventory lacks:", *(f"  {queue}" for queue in missing)]
        raise RefusedError("\n".join([*lines, advice, UNCHANGED]))
    yield from (f"WARNING: The inventory lacks the queue {queue}." for queue in missing)


def _check_newest(options: Facts, file: str, recorded: Sequence[Facts], now: float) -> None:
    """Refuse a backup that the operator has not named if the hosts know of a newer backup."""
    last = max((record["last"] for record in recorded), default=0)
    if not options["file"] and last > backup_time(file):
        raise RefusedError(
            f"The last backup was taken {duration(now - last)} ago, but this controller has only the older {file}.\n"
            "Copy the last backup to that directory. To use another, repeat the command with --file, which restores it even if no broker "
            f"has lost data. {UNCHANGED}"
        )


def _check_complete(options: Facts, file: str, manifest: Facts) -> None:
    """Refuse an incomplete backup, unless the operator has named it or the code."""
    if manifest.get("is_incomplete") and not (options["file"] or options["from_source"]):
        raise RefusedError(
            f"The newest backup, {file}, is incomplete. It lacks {'; '.join(manifest['omitted'])}\n"
            "If a broker has lost its data, name an earlier backup or this one with --file. Otherwise make celery_app_source name the "
            f"code that should run, and repeat the command with --from-source. {UNCHANGED}"
        )


def plan(
    options: Facts,
    *,
    file: str,
    decrypted: Facts,
    applications: Sequence[Facts],
    workers: Sequence[str],
    listings: Mapping[str, Facts],
    sources: Mapping[str, str],
    histories: Mapping[str, Facts],
    recorded: Sequence[Facts],
    now: float,
    check: bool,
) -> dict[str, Any]:
    """Decide which code each application gets, and which hosts wait for the restore.

    Args:
        options: the validated options.
        file: the backup.
        decrypted: the result of `redis_backup_decrypt`.
        applications: the deployment's applications.
        workers: the hosts of workers and beat.
        listings: the result of `_running_releases` by host.
        sources: `celery_app_source` by host.
        histories: the result of `_data_identity` by host, with the history.
        recorded: the hosts' records of the last backup.
        now: seconds since the epoch.
        check: whether the run is a rehearsal, which needs the backup's commit even if a host has survived.

    Returns:
        `built`: the applications without a surviving release, and in a rehearsal those that have lost no host. The others keep theirs.
        `versions`: for those of them that get the backup's commit, the parts that replace those of `application_source`.
        `held`, `note`: the hosts that are drained until the restore has ended, and the note of that drain.
        `text`: the report.
    """
    manifest = decrypted["manifest"]
    _check_newest(options, file, recorded, now)
    _check_complete(options, file, manifest)
    taken = manifest.get("time") or backup_time(file)
    usable: dict[str, Facts] = {
        host: {} if listing.get("is_left_behind") else listing["applications"] for host, listing in listings.items()
    }
    running = {found["current"] for releases in usable.values() for found in releases.values()}
    saved = {described.get("release") for described in manifest.get("applications", {}).values()}
    newer_release = ", ".join(sorted(History(histories, taken).last_releases(len(applications)) - saved - running))
    age = f", taken {duration(now - taken)} ago" if taken else ""
    lines = [f"The key opens the backup {file}{age}.", *(manifest_lines(manifest) if manifest else ())]
    lines += _check_queues(options, decrypted, applications)
    built, versions = [], {}
    for application in applications:
        name, hosts = application["name"], [host for host in application["hosts"] if host in workers]
        survivors = [host for host in hosts if name in usable[host]]
        version = {}
        if hosts and newer_release and not (survivors or options["from_source"]):
            # Do not choose the backup's commit silently, because the waiting tasks and the database may need the newer code.
            problem = (
                f"{name} has no host with a usable release, and a run after the backup has deployed or tried the release {newer_release}."
            )
            if commit := manifest.get("applications", {}).get(name, {}).get("commit"):
                problem += f" That may be other code than the backup's commit {commit}."
            raise RefusedError(f"{problem}\n{FROM_SOURCE.format(name)} {UNCHANGED}")
        if hosts and not options["from_source"] and (check or not survivors):
            version = _saved_version(name, sources[hosts[0]], manifest)
        # On intact hosts, the preflight of a rehearsal checks the build that a total loss would need.
        is_intact = all(name in listings[host]["applications"] for host in hosts)
        if hosts and (not survivors or (check and is_intact)):
            built.append(name)
            versions[name] = version
        code = f"the backup's commit {version['version'][:12]}" if version else "the code in celery_app_source"
        if survivors:
            lines.append(f"{name} keeps the release that runs on {', '.join(survivors)}.")
            if check:
                lines.append(f"After the loss of these hosts, it would get {code}.")
        elif hosts:
            lines.append(f"{name} has no host with a usable release, and gets {code}.")
    held = [host for host in workers if not listings[host]["applications"]]
    return {"built": built, "versions": versions, "held": held, "note": RECOVERY_DRAIN, "text": "\n".join(lines)}
