"""Filters for the workers of an inventory (`celery_worker_list`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any


def worker_units(workers: Iterable[dict[str, Any]], prefix: str, unit_type: str) -> list[dict[str, Any]]:
    """Return the unit file of each worker as `config_files` takes it, with `worker` for its template.

    Args:
        workers: entries of `celery_worker_list`.
        prefix: what the files' paths begin with.
        unit_type: what they end with: service, or container for Quadlet.
    """
    return [
        {"path": f"{prefix}@{worker['name']}.{unit_type}", "template": "celery-worker.service.j2", "vars": {"worker": worker}}
        for worker in workers
    ]


def environment_of_workers(workers: Iterable[dict[str, Any]]) -> dict[str, Any]:
    """Return the variables of all workers for their preflight: of several with one name a value that is no text, if there is one."""
    variables = [variable for worker in workers for variable in (worker.get("environment") or {}).items()]
    return dict(sorted(variables, key=lambda variable: not isinstance(variable[1], str)))


def workers_without_grace(workers: Iterable[dict[str, Any]], soft: int, hard: int) -> list[str]:
    """Return the names of workers whose tasks would be asked to stop only when they are already killed, by limits of their own.

    Args:
        workers: entries of `celery_worker_list`.
        soft: the application's limits in seconds, which hold where a worker has none.
        hard: see soft.
    """
    return [
        worker.get("name", "")
        for worker in workers
        if {"soft_time_limit", "time_limit"} & worker.keys()
        and int(worker.get("soft_time_limit", soft)) >= int(worker.get("time_limit", hard))
    ]


def workers_that_cannot_grow(workers: Iterable[dict[str, Any]], concurrency: int, pool: str) -> list[str]:
    """Return the names of workers whose `concurrency_max` is not above their concurrency, or whose pool does not grow with the load.

    Args:
        workers: entries of `celery_worker_list` that have one.
        concurrency: what holds where a worker says none.
        pool: what holds where a worker says none.
    """
    return [
        worker.get("name", "")
        for worker in workers
        if worker.get("pool", pool) != "prefork" or int(worker["concurrency_max"]) <= int(worker.get("concurrency", concurrency))
    ]


def worker_options(worker: dict[str, Any], concurrency: int, pool: str) -> list[str]:
    """Return the options of `celery worker` that make it the worker of an inventory's entry, but for its name and its log.

    Args:
        worker: entry of `celery_worker_list`.
        concurrency: what holds where it says none.
        pool: what holds where it says none.
    """
    concurrency = worker.get("concurrency", concurrency)
    options = [f"--queues={','.join(worker['queues'])}", f"--pool={worker.get('pool', pool)}", f"--concurrency={concurrency}"]
    if "concurrency_max" in worker:
        options.append(f"--autoscale={worker['concurrency_max']},{concurrency}")
    options += [f"--{name.replace('_', '-')}={worker[name]}" for name in ("soft_time_limit", "time_limit") if name in worker]
    if "max_memory_per_child" in worker:
        options.append(f"--max-memory-per-child={worker['max_memory_per_child'] * 1024}")
    return options + list(worker.get("arguments") or [])


def queues_by_time_limit(workers: Iterable[dict[str, Any]], default: int, longest: int | None = None) -> dict[int, list[str]]:
    """Return which queues may hold a task for how many seconds: the longest time limit of the workers that consume them.

    Args:
        workers: entries of `celery_worker_list`, of all hosts.
        default: the limit of workers that have none of their own, in seconds.
        longest: what holds for all of them instead, if it is set.
    """
    limits: dict[str, int] = {}
    for worker in workers:
        for queue in worker["queues"]:
            limits[queue] = max(limits.get(queue, 0), int(longest or worker.get("time_limit", default)))
    return {limit: sorted(queue for queue in limits if limits[queue] == limit) for limit in sorted(set(limits.values()))}


def release_search_path(release: str) -> str:
    """Return the PATH of workers, beat and celery-exec: the programs of the release in this directory, then systemd's default."""
    return f"{release}/venv/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class FilterModule:
    """What Ansible looks for in this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        return {
            "environment_of_workers": environment_of_workers,
            "queues_by_time_limit": queues_by_time_limit,
            "release_search_path": release_search_path,
            "worker_options": worker_options,
            "worker_units": worker_units,
            "workers_without_grace": workers_without_grace,
            "workers_that_cannot_grow": workers_that_cannot_grow,
        }
