"""Attributes findings to the outage that probably caused them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ...module_utils.health.findings import Finding

_BROKER = ("CeleryBrokerDown", "CeleryWorkerUnresponsive", "CeleryCountdownsStalled", "unread")
#: The findings that the loss of a group's member explains.
CONSEQUENCES = {
    "redis": ("RedisWithoutMaster", "RedisReplicationBroken", "RedisRefusesWrites", *_BROKER),
    "redis_sentinel": ("RedisSentinelQuorumLost",),
    "rabbitmq": ("RabbitmqMajorityDown", "RabbitmqQuorumMemberMissing", "degraded", *_BROKER),
    "celery_worker": ("CeleryQueueStalled", "CeleryQueueLate", "CeleryLostTasksWait", "unread"),
    "celery_beat": ("CeleryBeatStale", "CeleryPeriodicTaskOverdue"),
}


def _kind(finding: Finding) -> str:
    if finding.name == "RabbitmqNodeDown" and finding.text.endswith("degraded"):
        return "degraded"
    return "unread" if finding.unknown and finding.name in ("CeleryBrokerDown", "TasksStranded") else finding.name


def _lost_groups(finding: Finding, groups: Mapping[str, Sequence[str]]) -> list[str]:
    match _kind(finding):
        case "HostDown":
            return [group for group in CONSEQUENCES if finding.host in groups.get(group, ())]
        case "RedisDown" if "cache" not in finding.subject:
            return ["redis_sentinel" if "sentinel" in finding.subject else "redis"]
        case "RabbitmqNodeDown":
            return ["rabbitmq"]
        case "CeleryWorkerDown":
            return ["celery_worker"]
    return []


def attribute(findings: Sequence[Finding], groups: Mapping[str, Sequence[str]]) -> dict[Finding, Finding]:
    """Return the cause of each consequence. No cause is itself a consequence."""
    causes: dict[Finding, Finding] = {}
    for cause in sorted(findings, key=lambda finding: finding.name != "HostDown"):
        explained = {kind for group in _lost_groups(cause, groups) for kind in (*CONSEQUENCES[group], "RedundancyLost")}
        for finding in findings:
            if _kind(finding) in explained or (cause.name == "HostDown" and finding.host == cause.host and finding != cause):
                causes.setdefault(finding, cause)
    return causes
