"""The operation `test-alert`."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any

from ...module_utils.host.text import printable, table
from ...module_utils.upgrades.runtime_versions import USAGE_ERROR
from .fleet import Call, Fleet, Host, Report, Result, error_of, outage
from .options import RefusedError
from .runtime_command import in_application


def _calls(host: Host, page: bool) -> Iterator[tuple[str, Call]]:
    settings, model = host.settings, host.model
    if "host_checks" in model.site.roles and (model.host_checks.service or model.host_checks.watchdog):
        yield "host checks", Call("_test_alert", {"page": page}, is_module=True)
    if "celery_app" in model.site.roles and settings.flag("celery_app_alert_webhook"):
        yield "workers", Call("run", {"argv": in_application(host, "celery-platform", "test-alert")})
    if "alertmanager" in model.site.roles:
        kinds = settings.mapping("alertmanager_receivers") if page else model.alertmanager.ticket_receivers
        names = {"slack": model.alertmanager.service} | {kind.removesuffix("_configs"): kind for kind in kinds}
        if integrations := {kind: name for kind, name in names.items() if name}:
            url, site = model.host_checks.expected.urls["alertmanager"], model.monitoring_proxy.site
            target = {"url": url, "site": site, "integrations": integrations}
            yield "Alertmanager", Call("_test_alert", {"page": page, "alertmanager": target}, is_module=True)


def _answers(result: Result) -> list[Mapping[str, Any]]:
    if result.get("rc") == 0 and "answers" not in result:
        return [json.loads(result["stdout"].splitlines()[-1])["celery-platform"]]
    reason = result.get("stderr") or result.get("msg")
    if not reason or result.get("rc") == USAGE_ERROR:
        reason = "Nothing was sent. Deploy first."
    return result.get("answers") or [{"receiver": "-", "accepted": False, "answer": error_of({"msg": reason})}]


def run(fleet: Fleet, options: Mapping[str, Any]) -> Report:
    """Send an alert from each sender on each host. Raises RefusedError if the inventory has no receiver."""
    calls = {host: own for host in fleet.hosts if (own := dict(_calls(fleet.host(host), options["page"])))}
    if not calls:
        raise RefusedError("No receiver gets this alert. Set alertmanager_webhook and deploy. To test a pager, add --page.")
    if fleet.check:
        return Report(output="\n".join(f"Would send from {host}: {', '.join(own)}" for host, own in calls.items()))
    results = fleet.ask(calls, lambda host: calls[host.name])
    rows = [
        {"host": host, "sender": sender, **answer}
        for host, own in calls.items()
        for sender in own
        for answer in _answers(results[host][sender] if host in results else outage(fleet.down[host]))
    ]
    cells = [(row["host"], row["sender"], row["receiver"], "accepted" if row["accepted"] else "FAILED", row["answer"]) for row in rows]
    text = table([("HOST", "SENDER", "RECEIVER", "RESULT", "ANSWER"), *([printable(cell, 300) for cell in line] for line in cells)])
    failures = sum(not row["accepted"] for row in rows)
    problems = [f"{failures} of {len(rows)} messages were not accepted."] if failures else []
    output = json.dumps(rows, indent=4) if options["format"] == "json" else text
    return Report(rows, output, problems, [*_untested(fleet, options["page"])], changed=True)


def _untested(fleet: Fleet, page: bool) -> Iterator[str]:
    for host in map(fleet.host, fleet.selected("monitoring")[:1]):
        if not page and (pagers := host.settings.mapping("alertmanager_receivers").keys() - host.model.alertmanager.ticket_receivers):
            yield f"{', '.join(sorted(pagers))} got no alert. Add --page to wake the person on call."
        if host.settings.flag("alertmanager_watchdog_url"):
            yield "The dead man's switch was not tested. Its own page should show a call from Alertmanager every minute."
