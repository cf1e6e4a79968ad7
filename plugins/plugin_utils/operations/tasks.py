"""The operation `tasks`: merge the runs that the workers of all hosts have recorded."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from ...module_utils.formats.run_records import DIRECTORY, MALFORMED
from ...module_utils.releases.release_history import HISTORY_FILE
from . import tasks_figures, tasks_text
from .fleet import Call, Fleet, Host, Report, error_of, skipped
from .options import RefusedError


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Return the figures of each application of which a host has answered."""
    applications = {host: fleet.host(host).application for host in fleet.members("celery_worker")}
    selected = [host for host in fleet.selected("celery_worker") if options["application"] in (None, applications[host])]
    if not selected:
        raise RefusedError("This run includes no worker host of the application. Check the inventory and --limit.")

    def request(host: Host) -> Call:
        directory, history = (
            f"{host.model.celery_app.files.logs}/{DIRECTORY}",
            f"{host.settings.text('celery_app_home')}/releases/{HISTORY_FILE}",
        )
        return Call("runs", {"directory": directory, "period": options["period"], "task": options["task"], "history": history})

    results = fleet.call(selected, request)
    replies = {}
    for host in [host for host, result in results.items() if not result.get("failed")]:
        try:
            replies[host] = tasks_figures.Reply.from_json(results[host])
        except MALFORMED:
            results[host] = {"failed": True, "msg": "The reply is malformed."}
    data = {}
    problems: list[str] = []
    for application in dict.fromkeys(map(applications.__getitem__, selected)):
        hosts = [host for host in applications if applications[host] == application]
        problems += skipped({host: results[host] for host in hosts if host in results}).problems
        missing = {host: error_of(results[host]) if host in results else "excluded by --limit" for host in hosts if host not in replies}
        if own := {host: replies[host] for host in hosts if host in replies}:
            data[application] = tasks_figures.merged(options["period"], own, missing) | {"task": options["task"] or None}
    if options["format"] == "json":
        return Report(data, json.dumps(data, indent=2) if data else "", problems, skipped(results).warnings)
    output = "\n\n".join(tasks_text.formatted(application, figures) for application, figures in data.items())
    return Report(data, output, problems, skipped(results).warnings)
