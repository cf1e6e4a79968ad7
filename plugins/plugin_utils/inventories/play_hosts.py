"""Selects the hosts of a play from groups that the inventory need not define."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

#: The results of the check that make a host a better canary, most important first. A host whose test has not passed precedes the others,
#: so that a repeated deploy stops there again.
_SWITCHES_EARLIER = ("runs_workers", "current", "untested", "new_revision")


def hosts_of(groups: Mapping[str, Sequence[str]], pattern: str) -> list[str]:
    """Return the hosts of a pattern such as `redis:rabbitmq:!celery_alias`, in Ansible's order.

    Ansible warns about a missing group, and selects a host that merely has a group's name. Here every term is a group, and a missing
    group is empty. Ansible refuses an empty list, so that result is `!all`.
    """
    terms = pattern.split(":")
    excluded = {host for term in terms if term.startswith("!") for host in groups.get(term[1:], ())}
    included = dict.fromkeys(host for term in terms if not term.startswith("!") for host in groups.get(term, ()))
    return [host for host in included if host not in excluded] or ["!all"]


def switch_order(groups: Mapping[str, Sequence[str]], hostvars: Mapping[str, Mapping[str, Any]] | None) -> list[str]:
    """Return the worker and beat hosts whose next revision this run has checked, in the order in which they switch.

    Ansible forms its batches before it drops unreachable hosts. Without `hostvars`, as for --list-hosts, all hosts are returned.
    """
    hosts = hosts_of(groups, "celery_worker:celery_beat")
    if hostvars is None:
        return hosts
    checks = {host: hostvars[host].get("__celery_app_checked") for host in hosts if host in hostvars}
    reached = {host: check for host, check in checks.items() if check is not None}
    return sorted(reached, key=lambda host: ([not reached[host].get(key) for key in _SWITCHES_EARLIER], host)) or ["!all"]
