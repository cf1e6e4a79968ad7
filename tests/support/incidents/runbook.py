"""Reads commands from the runbooks, so that tests run the text that operators copy."""

from __future__ import annotations

import re

from support import REPOSITORY

RUNBOOKS = REPOSITORY / "docs/runbooks"
#: Distinguishes commands from the settings, paths and log messages that are also formatted as code.
COMMAND = re.compile(
    r"uptime$|date$|timedatectl|(celery-stack|celery-exec|rcli|systemctl|journalctl|rabbitmq(ctl|-\w+)|apt-get|openssl|nft|amtool|promtool"
    r"|df|du|find|free|grep|ls|mv|ps|ss|systemd-cgtop) "
)
#: The headings that runbooks of operations use instead.
OPERATION_HEADINGS = {"Diagnosis": "Status checks", "Resolution": "Procedure"}


def pages() -> list[str]:
    """Return the names of the runbooks that have steps. The others only refer to one of these."""
    return sorted(path.stem for path in RUNBOOKS.glob("*.md") if path.stem != "README" and "\n## " in path.read_text())


def code(page: str, section: str = "") -> list[str]:
    """Return the code spans and the lines of the code blocks in a runbook, or in one of its sections."""
    text = (RUNBOOKS / f"{page}.md").read_text()
    if section:
        heading = OPERATION_HEADINGS.get(section, section) if "\nSeverity: operation. " in text else section
        text = text.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    found = re.findall(r"```\w*\n(.*?)```|`([^`]+)`", text, re.DOTALL)
    return list(dict.fromkeys(" ".join(line.split()) for block, span in found for line in block.strip().splitlines() or [span]))


def commands(page: str, section: str = "") -> list[str]:
    """Return the commands in a runbook, or in one of its sections."""
    return list(filter(COMMAND.match, code(page, section)))


def remedy(page: str, pattern: str) -> str:
    """Return the only code in a runbook's Resolution that matches a regular expression."""
    found = [text for text in code(page, "Resolution") if re.search(pattern, text)]
    assert len(found) == 1, f"{pattern!r} must match one command in the Resolution of {page}.md, but matches {found}"
    return found[0]


def rcli_definition() -> str:
    """Return the shell function that the runbooks' index defines."""
    return (RUNBOOKS / "README.md").read_text().partition("## The rcli function")[2].split("```")[1]
