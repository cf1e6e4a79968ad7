"""The operation `history`."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from ..reports.history import history_table, merged_history
from .fleet import Call, Fleet, Report, skipped


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Merge the audit logs of all hosts."""
    results = fleet.call(fleet.hosts, lambda host: Call("history", {"directory": host.audit_directory, "count": options["count"]}))
    logs = {host: result["runs"] for host, result in results.items() if "runs" in result}
    runs = merged_history(logs, options["count"])
    output = json.dumps(runs, indent=4, sort_keys=True) if options["format"] == "json" else history_table(runs)
    return replace(skipped(results), data=runs, output=output if logs else "")
