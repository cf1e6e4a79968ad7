"""Selects the hosts of a play from groups that the inventory need not define."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

Hostvars = Mapping[str, Mapping[str, Any]]

#: The results of the check that make a host a better canary, most important first. A host whose test has not passed precedes the others,
#: so that a repeated deploy stops there again.
_SWITCHES_EARLIER = ("runs_workers", "current", "untested", "new_revision")
#: These count as queues, so that the limits also apply to all of an application's workers, and to its beats. Neither is a valid name.
_ALL_WORKERS, _BEAT = "<workers>", "<beat>"
_SWITCHING = "celery_worker:celery_beat"


def hosts_of(groups: Mapping[str, Sequence[str]], pattern: str) -> list[str]:
    """Return the hosts of a pattern such as `redis:rabbitmq:!celery_alias`, in Ansible's order.

    Ansible warns about a missing group, and selects a host that merely has a group's name. Here every term is a group, and a missing
    group is empty. Ansible refuses an empty list, so that result is `!all`.
    """
    terms = pattern.split(":")
    excluded = {host for term in terms if term.startswith("!") for host in groups.get(term[1:], ())}
    included = dict.fromkeys(host for term in terms if not term.startswith("!") for host in groups.get(term, ()))
    return [host for host in included if host not in excluded] or ["!all"]


def switch_order(groups: Mapping[str, Sequence[str]], hostvars: Hostvars | None) -> list[str]:
    """Return the worker and beat hosts whose next revision this run has checked, in the order in which they switch.

    Ansible forms its batches before it drops unreachable hosts. Without `hostvars`, as for --list-hosts, all hosts are returned.
    """
    if hostvars is None:
        return hosts_of(groups, _SWITCHING)
    return [host for batch in _batches(groups, hostvars) for host in batch] or ["!all"]


def batch_sizes(groups: Mapping[str, Sequence[str]], hostvars: Hostvars) -> list[Any]:
    """Return the `serial` of a play for `switch_order`: the hosts' `celery_app_deploy_serial`, or else the sizes of the default batches.

    If the hosts differ in that setting, they switch one at a time.
    """
    settings = [hostvars[host].get("celery_app_deploy_serial") for host in _checks(groups, hostvars)]
    if not any(settings):
        return [len(batch) for batch in _batches(groups, hostvars)] or [1]
    first: Any = settings[0]
    if any(setting != first for setting in settings):
        return [1]
    return list(first) if isinstance(first, list) else [first]


def _checks(groups: Mapping[str, Sequence[str]], hostvars: Hostvars) -> dict[str, Mapping[str, Any]]:
    found = {host: hostvars[host].get("__celery_app_checked") for host in hosts_of(groups, _SWITCHING) if host in hostvars}
    return {host: check for host, check in found.items() if check is not None}


def _batches(groups: Mapping[str, Sequence[str]], hostvars: Hostvars) -> Iterator[list[str]]:
    """Yield one host, and then batches with at most a quarter of all hosts and of each queue's hosts.

    A queue's second host waits for its first, because a release may fail only for one application or queue.
    """
    checks = _checks(groups, hostvars)
    beats = set(groups.get("celery_beat", ()))
    queues = {host: _served_queues(check, host in beats) for host, check in checks.items()}
    consumers = Counter(queue for served in queues.values() for queue in served)
    waiting = sorted(checks, key=lambda host: ([not checks[host].get(key) for key in _SWITCHES_EARLIER], host))
    size = 1
    tested: set[tuple[str, str]] = set()
    while waiting:
        batch: list[str] = []
        room = {queue: _quarter(count) if queue in tested else 1 for queue, count in consumers.items()}
        # Beat and new hosts wait until all workers have switched, although a batch may have room for them.
        for host in [host for host in waiting if checks[host].get("runs_workers")] or waiting:
            if len(batch) < size and all(room[queue] for queue in queues[host]):
                batch.append(host)
                room |= {queue: room[queue] - 1 for queue in queues[host]}
        yield batch
        tested.update(queue for host in batch for queue in queues[host])
        waiting = [host for host in waiting if host not in batch]
        size = _quarter(len(checks))


def _served_queues(check: Mapping[str, Any], has_beat: bool) -> set[tuple[str, str]]:
    """Return the application and the name of each queue or companion that a host serves. A new or drained host serves none."""
    names = [_ALL_WORKERS, *check.get("queues", ())] if check.get("runs_workers") else []
    names += check.get("companions", ())
    if has_beat:
        names.append(_BEAT)
    return {(check.get("application", ""), name) for name in names}


def _quarter(count: int) -> int:
    return max(count // 4, 1)
