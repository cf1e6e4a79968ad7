"""Provides the lab of the incident suite, and prints the table of results.

INCIDENTS_LAB=<directory> keeps the lab's snapshot for the next run. The playbooks and runbooks are always those of HEAD, but the host keeps
its deployed files unless INCIDENTS_REDEPLOY=yes. To remove the lab, run `make destroy ENV=production` in <directory>/site.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.incidents.lab import Lab

COLUMNS = ["Incident", "Broker", "Runbook", "Seconds to recovery", "Tasks", "Lost", "Duplicated"]


@pytest.fixture(scope="session")
def lab_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    kept = os.environ.get("INCIDENTS_LAB")
    folder = Path(kept).resolve() if kept else tmp_path_factory.mktemp("incidents")
    try:
        Lab(folder).prepare(redeploy=os.environ.get("INCIDENTS_REDEPLOY") == "yes")
        yield folder
    finally:
        if not kept:
            Lab(folder).type("make destroy ENV=production")


@pytest.fixture
def lab(lab_folder: Path) -> Lab:
    """A healthy deployment that has run no task."""
    site = Lab(lab_folder)
    site.restore()
    return site


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    reports = terminalreporter.getreports("passed") + terminalreporter.getreports("failed")
    if rows := [row for report in reports for name, row in report.user_properties if name == "incident"]:
        terminalreporter.section("incidents")
        for row in [COLUMNS, ["---"] * len(COLUMNS), *rows]:
            terminalreporter.line(f"| {' | '.join(map(str, row))} |")
