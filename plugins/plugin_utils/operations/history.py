"""The operation `history`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import zip_longest
from typing import Any

from ..reports.history import history_table, merged_history
from .fleet import Call, Fleet, Report, skipped
from .registry import OPERATIONS

#: The number of runs that are searched for deploys.
RECENT_RUNS = 200


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Merge the audit logs of all hosts."""
    results = fleet.call(fleet.hosts, lambda host: Call("history", {"directory": host.audit_directory, "count": options["count"]}))
    logs = {host: result["runs"] for host, result in results.items() if "runs" in result}
    runs = merged_history(logs, options["count"])
    output = json.dumps(runs, indent=4, sort_keys=True) if options["format"] == "json" else history_table(runs)
    return replace(skipped(results), data=runs, output=output if logs else "")


def deploy_times(fleet: Fleet, host: str, now: float) -> list[tuple[float, float]]:
    """Return the Unix times at which the deploys and rollbacks in a host's audit log started and ended. A team's own playbooks count."""
    result = fleet.call([host], lambda one: Call("history", {"directory": one.audit_directory, "count": RECENT_RUNS}))[host]
    runs, others, times = merged_history({host: result.get("runs", [])}, RECENT_RUNS), OPERATIONS.keys() - {"deploy", "rollback"}, []
    for run, following in zip_longest(runs, runs[1:], fillvalue={"started": ""}):
        # A run that was killed has no end.
        ended = run["ended"] or following["started"]
        if not others.issuperset(run["operation"].split(", ")):
            with suppress(ValueError):
                times.append((_seconds(run["started"]), _seconds(ended) if ended else now))
    return times


def _seconds(time: str) -> float:
    return datetime.fromisoformat(time).timestamp()
