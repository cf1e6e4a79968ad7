"""The released filters of `status`. They convert registered module results, and the package status judges them."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import asdict
from typing import Any

from ....module_utils.health.applications import PAUSE_LABELS, Application, describe_pause  # noqa: F401 Released.
from ....module_utils.health.expected import Outcome
from ....module_utils.health.findings import BLOCKING, PROBLEM, Finding, Severity, distinct
from ....module_utils.health.rabbitmq import stalled_countdowns
from ...reports.text import aligned, plain, running_tasks  # noqa: F401 Released.
from ...status.applications import drained_queues, queue_readers
from ...status.hosts import HostState, check_releases, running_releases
from ...status.output import QUEUE_ROW, RED, ROW, queue_table, service_table  # noqa: F401 Released.

#: The key of each broker's line in the result of the module `broker_status`.
BROKERS = {"redis-server": "redis", "valkey-server": "redis", "rabbitmq-server": "rabbitmq"}
#: The faults of a broker, each with a pattern for that line.
BROKER_FAULTS = {
    "not responding": "^not responding",
    "disconnected": ", DISCONNECTED",
    "degraded": r", (\d+) of (?!\1 )\d+ nodes running",
    "blocking publishers": " ALARM",
}


def _texts(findings: Iterable[Finding], severity: Severity) -> list[str]:
    # These filters have always listed a queue without a consumer among the `problems`.
    return [one.text for one in distinct(findings) if (BLOCKING if one.name == "CeleryQueueStalled" else one.severity) is severity]


def _state(host: str, told: Mapping[str, Any]) -> HostState:
    services, brokers, outcome = told["__status_services"], told.get("__status_brokers") or {}, Outcome()
    units = {BROKERS.get(row["name"]): row["name"] for row in services.get("services", ())}
    for kind, name in (("redis", "RedisDown"), ("rabbitmq", "RabbitmqNodeDown")):
        if line := brokers.get(kind):
            outcome.rows[row := units.get(kind, f"{kind}-server")] = {"what": line}
            faults = [state for state, pattern in BROKER_FAULTS.items() if re.search(pattern, line)]
            if faults := ["refusing writes"] if brokers.get(f"{kind}_refuses") else faults:
                outcome.add_fault(name, host, row, faults[0])
            elif " STALLED" in line:
                outcome.rows[row] |= {"state": "stalled", "wrong": True}
                outcome.findings.append(stalled_countdowns(host, f"RabbitMQ on {host} does not forward its due tasks"))
    certificate = told.get("__pki_certificate") or {}
    both = [certificate, certificate.get("client") or {}]
    if refused := "; ".join(dict.fromkeys(text for one in both for text in one.get("problems", {}).values())):
        outcome.add_fault("CertificateInvalid", host, "certificate", "refused", refused)
    elif days := [one["days_left"] for one in both if one.get("days_left") is not None]:
        outcome.rows["certificate"] = {"state": "valid", "what": f"{min(days)} days left"}
    releases = (told.get("__status_releases") or {}).get("releases", [])
    return HostState(host, services, asdict(outcome), releases, told.get("celery_app_name", ""))


def services_of(host: str, told: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the rows of a host, from its registered results."""
    return _state(host, told).rows()


def queues_of(result: Mapping[str, Any], application: str = "", drained: Collection[str] = ()) -> tuple[list[dict[str, Any]], list[str]]:
    """Return the queues and their blocking problems, from the result of `celery-platform queues --json`."""
    rows, findings = Application(application, drained).check(result, time.time())
    return rows, _texts(findings, BLOCKING)


def site_status(
    hostvars: Mapping[str, Mapping[str, Any]], hosts: Sequence[str], answering: Sequence[str], readings: Sequence[Mapping[str, Any]] = ()
) -> dict[str, Any]:
    """Return the services, queues and problems from the results of 0.4.0's status playbook."""
    states = [_state(host, hostvars[host]) if host in answering else HostState(host, outage="") for host in hosts]
    findings, queues = [finding for state in states for finding in state.findings(time.time())], []
    duties = [hostvars[host]["__status_duties"] for host in answering if "__status_duties" in hostvars[host]]
    for reading in readings:
        name, result = reading["item"]["application"], reading if reading["item"]["host"] else {"msg": "no worker host is reachable"}
        rows, found = Application(name if len(readings) > 1 else "", drained_queues(duties, name)).check(result, time.time())
        queues += rows
        findings += found
    findings += check_releases(running_releases(states))
    problems = {"problems": _texts(findings, BLOCKING), "nonblocking_problems": _texts(findings, PROBLEM)}
    return {"services": [row for state in states for row in state.rows()], "queues": queues, **problems}


def status_table(status: Mapping[str, Any], coloured: bool = False) -> str:
    """Return the result of `site_status` as text."""
    return "\n".join([*service_table(status["services"], coloured), "", *queue_table(status["queues"], coloured)]).rstrip()


class FilterModule:
    """Names the filters for Ansible."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        filters = queue_readers, site_status, status_table
        return {filter_.__name__: filter_ for filter_ in filters}
