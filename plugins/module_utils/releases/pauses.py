"""Carries the pauses of queues from the current revision's broker to the next revision's, with commands that every release has."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..host.text import printable
from .application_script import TIMEOUT, ScriptError


def _ask(module: AnsibleModule, application: str, revision: str, *arguments: str) -> Any:
    """Return a command's JSON answer, whatever its exit status is. Raises ScriptError if there is none."""
    command = ["timeout", str(TIMEOUT), "celery-exec", "--application", application, "celery-platform", *arguments]
    code, out, errors = module.run_command(command, environ_update={"CELERY_REVISION": revision}, expand_user_and_vars=False)
    try:
        # The application may print before the answer.
        return json.JSONDecoder().raw_decode("{" + f"\n{out}".rpartition("\n{")[2])[0]
    except ValueError:
        last_line = (errors.strip().splitlines() or [f"exit status {code}"])[-1]
        raise ScriptError(printable(last_line, 300)) from None


def copy_pauses(module: AnsibleModule, application: str, queues: Collection[str]) -> list[str]:
    """Return the queues that this call has paused. `queues` are those of the next revision.

    Raises:
        ScriptError: if the new broker does not store a pause.
    """
    try:
        rows = _ask(module, application, "current", "queues", "--json")["queues"]
    except ScriptError as error:
        # The deploy may be the repair: the broker can be lost, or already have its new address.
        module.warn(f"The previous broker settings of {application} do not work, so no pause was copied: {error}")
        return []
    paused = []
    for row in rows:
        if not row.get("paused") or row["name"] not in queues:
            continue
        details = [f"--{name}={row['paused'][name]}" for name in ("reason", "by") if row["paused"].get(name)]
        try:
            answer = _ask(module, application, "next", "pause", "--json", *details, "--", row["name"])
        except ScriptError as error:
            raise ScriptError(f"The queue {row['name']} is paused, but cannot be paused in the new broker: {error}") from None
        if answer["changed"]:
            paused.append(row["name"])
    return paused
