"""Filters for machines, addresses and applications. They apply the model's logic to Ansible's `groups` and `hostvars`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from ..model import accounts, topology
from .hostvars import Groups, Hostvars, first_set, inventory_of


def assigned_hosts(groups: Groups) -> list[str]:
    """Return the hosts that are in any group of the deployment, in the order of the inventory."""
    members = set(inventory_of(groups, {}).assigned_hosts())
    return [host for host in groups.get("all", ()) if host in members]


def machine_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> dict[str, list[str]]:
    """See `Inventory.machine_names`."""
    return inventory_of(groups, hostvars).machine_names(hosts)


def names_of_machine(host: str, groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return all names of a host's machine in the order of the inventory, with aliases last."""
    return machine_names([*assigned_hosts(groups), host], groups, hostvars)[host]


def machines(names: Iterable[str], groups: Groups) -> list[str]:
    """See `Inventory.machines`."""
    return inventory_of(groups, {}).machines(names)


def worker_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> list[str]:
    """See `Inventory.worker_names`."""
    return inventory_of(groups, hostvars).worker_names(hosts)


def applications(groups: Groups, hostvars: Hostvars, host: str) -> list[dict[str, Any]]:
    """Return the deployment's applications with their passwords, including the application on `host`."""
    inventory = inventory_of(groups, hostvars)
    hosts = inventory.members(topology.GROUPS)
    return [
        {
            "name": application,
            "hosts": [name for name in names if name in hosts],
            "queues": topology.queue_names(first_set(names, "celery_app_queues", hostvars) or topology.DEFAULT_QUEUES),
            **{f"{broker}_users": users(application, broker, names, hostvars) for broker in accounts.PURPOSES},
        }
        for application, names in inventory.by_application(dict.fromkeys([*hosts, host])).items()
    ]


def users(application: str, broker: str, hosts: Sequence[str], hostvars: Hostvars) -> list[dict[str, str]]:
    """Return the users of an application's workers and producers in a broker. A password that is not set is ''."""
    return [
        {"name": name, "purpose": purpose, "application": application, "password": first_set(hosts, variable, hostvars)}
        for name, purpose, variable in accounts.application_users(application, broker, first_set(hosts, "celery_producer_user", hostvars))
    ]
