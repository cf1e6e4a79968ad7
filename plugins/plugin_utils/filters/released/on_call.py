"""The released filters around operations/on_call.py."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ...operations import on_call
from ...operations.options import BOOLEANS, SPLIT_OPTION, RefusedError
from ...operations.registry import OPERATIONS
from ...run.run_record import user


def on_call_plan(request: Mapping[str, Any], applications: Sequence[Mapping[str, Any]], hosts: Sequence[str]) -> dict[str, Any]:
    """Return the command for an operation and the hosts that could run it, or the `problem` with the request."""
    operation = OPERATIONS[request["operation"]]
    try:
        if request.get("stray"):
            raise RefusedError(SPLIT_OPTION)
        options = operation.validated({option.variable: request.get(option.name) for option in operation.options})
        facts = {"group": request["group"], "check": BOOLEANS.get(str(request.get("check")).lower(), False), "user": user(request)}
        return on_call.plan(options, operation=operation.name, applications=applications, hosts=hosts, **facts) | {"problem": ""}
    except RefusedError as error:
        return {"problem": str(error)}


on_call_changed = on_call.changed
on_call_hosts = on_call.usable_hosts
on_call_report = on_call.report
# Released names.
InvalidRequestError = RefusedError
Result = on_call.Result
ERROR_LENGTH, PLAIN_WORD, PROGRESS = on_call.ERROR_LENGTH, on_call.PLAIN_WORD, on_call.PROGRESS


class FilterModule:
    """The filters of this file."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filters by name."""
        return {
            "on_call_changed": on_call_changed,
            "on_call_hosts": on_call_hosts,
            "on_call_plan": on_call_plan,
            "on_call_report": on_call_report,
        }
