"""Module `drill_report`: the figures for countdowns, retries and periodic tasks."""

from __future__ import annotations

from datetime import datetime
from typing import Any


def latency(task: dict[str, Any]) -> float:
    """Return the seconds for which a finished task waited longer than it was meant to."""
    return float(task["done"] - task["due"] - task.get("delay", 0))


def delayed_figures(tasks: list[dict[str, Any]]) -> dict[str, str]:
    """Return the report's rows for countdowns and retries, by label."""
    rows = {}
    for kind, name in (("countdown", "countdowns"), ("retry", "retries")):
        taken = [task for task in tasks if task.get("kind") == kind and not task["error"]]
        late = [latency(task) for task in taken if task["done"]]
        rows[f"{name} completed"] = f"{len(late)} of {len(taken)}" if taken else "none sent"
        rows[f"maximum latency of {name}"] = f"{max(late):.1f} s" if late else "-"
    return rows


def periodic_figure(report: dict[str, Any], begun: float) -> str:
    """Return how many of the application's entries that fell due after the fault began have succeeded since."""

    def is_recent(time: str | None) -> bool:
        return time is not None and datetime.fromisoformat(time).timestamp() > begun

    if not report:
        return "unknown"
    due = [entry for entry in report["entries"] if is_recent(entry["last_run"]) or entry["overdue_seconds"]]
    return f"{sum(is_recent(entry['last_success']) for entry in due)} of {len(due)}" if due else "none due"
