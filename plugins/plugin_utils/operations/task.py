"""The operation `task`: combine what `celery-platform task` reports with the task's log entries from all hosts."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from typing import Any

from ...module_utils.host.text import aligned, printable
from . import logs, on_call, runtime_command
from .fleet import Call, Fleet, Host, Report, outage

#: The log entries that are shown.
MOST_ENTRIES = 100
NOT_FOUND = ("unknown", "undetermined")


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Ask one host of each application for the task's state, and all hosts for its log entries."""
    selection = logs.plan(fleet, options)
    plan, applications = runtime_command.prepare(fleet, options)
    # The ID must not be part of a longer ID or of a number.
    search = {"count": MOST_ENTRIES + 1, "pattern": rf"(?<![\w-])(?<!\w\.){re.escape(options['id'])}(?![\w-]|[.:]\w)"}

    def requests(host: Host) -> dict[str, Call]:
        state = {"state": runtime_command.command(fleet, host, plan, "celery-platform")} if host.name in applications else {}
        return state | {"journal": Call("journal", selection[host.name] | search)}

    answers = fleet.ask(selection, requests)

    def result(host: str, call: str) -> on_call.Result:
        return answers[host][call] if host in answers else outage(fleet.down.get(host, "excluded by --limit"))

    journals = {host: result(host, "journal") for host in logs.hosts_of(fleet, options["application"])}
    return report(options, results={name: result(host, "state") for host, name in applications.items()}, plan=plan, journals=journals)


def report(
    options: Mapping[str, Any], *, results: Mapping[str, on_call.Result], plan: Mapping[str, Any], journals: Mapping[str, Any]
) -> Report:
    """Return the report from each application's result and each host's journal."""
    problems = on_call.report(results, {**plan, "json": True})["problems"]
    answers = {name: found for name, result in results.items() if isinstance(found := on_call.document(result), dict)}
    # Only one application has the task, and the others would report it as unknown.
    answers = {name: found for name, found in answers.items() if found["state"] not in NOT_FOUND} or answers
    entries, notes = logs.merged(journals, MOST_ENTRIES)
    if sum(len(journal.get("entries", ())) for journal in journals.values()) > MOST_ENTRIES:
        notes.append(f"Only the latest {MOST_ENTRIES} entries and their attempts are shown.")
    attempts = _attempts(options["id"], entries)
    data = {"applications": answers, "attempts": attempts, "log": [*map(logs.document, entries)], "notes": notes}
    if plan["json"]:
        return Report(data, json.dumps(data, indent=2), problems)
    parts = [_fields({"application": name} | found) for name, found in answers.items()]
    if attempts:
        rows = [f"{one['attempt']}\t{one['host']}\t{one['first']}\t{one['last']}" for one in attempts]
        parts.append(aligned("\n".join(["ATTEMPT\tHOST\tFIRST LOGGED\tLAST LOGGED", *rows])))
    period = f" in the last {options['since']}" if options["since"] else ""
    absent = "This ID was not found, but the search was incomplete." if notes else f"No host has logged this ID{period}."
    return Report(data, "\n\n".join([*parts, logs.formatted(entries) or absent, *notes]), problems)


def _fields(fields: Mapping[str, Any]) -> str:
    texts = {name.replace("_", " "): printable(" ".join(str(value).split())) for name, value in fields.items()}
    return aligned("\n".join(f"{name}:\t{text}" for name, text in texts.items()))


def _attempts(id: str, entries: Sequence[logs.Entry]) -> list[dict[str, Any]]:
    """Return each run of the task with its host and times. Only the log records them, in either of its formats."""
    number = re.compile(rf'^[^\[{{]*\[\S+ {re.escape(id)} #(\d+)|^\{{(?=.*"task_id": "{re.escape(id)}").*"attempt": (\d+)')
    boundary = re.compile(rf"Task \S+\[{re.escape(id)}\] (?:(received)|from queue \S+ was stored as a dead letter)")
    attempts: list[dict[str, Any]] = []
    # A replay counts from 1 again, so the number alone does not tell two runs apart.
    is_open, received = False, {}
    for entry in entries:
        host, time = entry["host"], logs.timestamp(entry["time"])
        if found := boundary.search(entry["message"].partition("\n")[0]):
            is_open, received = False, {host: time} if found[1] else {}
        elif found := number.match(entry["message"]):
            run = {"attempt": int(found[1] or found[2]), "host": host}
            if not is_open or not run.items() <= attempts[-1].items():
                attempts.append(run | {"first": received.pop(host, time)})
            is_open, attempts[-1]["last"] = True, time
    return attempts
