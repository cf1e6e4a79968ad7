"""The released filters for machines, addresses and applications. They apply the model's logic to Ansible's `groups` and `hostvars`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ..inventories.hostvars import Groups, Hostvars, first_set, inventory_of, variable_of
from ..inventories.hostvars import variables_of as variables_of  # A released name.
from ..model import accounts, redis_acl, topology
from ..model.section import as_data

ALIASES, ALL_GROUPS, GROUPS = topology.ALIASES, topology.ALL_GROUPS, topology.GROUPS
DEFAULT_QUEUES, DEFAULT_WORKERS, PURPOSES = topology.DEFAULT_QUEUES, topology.DEFAULT_WORKERS, accounts.PURPOSES
longest_beat_interval, queue_names, redis_acl_rule = topology.longest_beat_interval, topology.queue_names, redis_acl.filled


def assigned_hosts(groups: Groups) -> list[str]:
    """Return the hosts that are in any group of the deployment, in the order of the inventory."""
    members = set(inventory_of(groups, {}).assigned_hosts())
    return [host for host in groups.get("all", ()) if host in members]


def address(host: str, hostvars: Hostvars) -> tuple[str, str]:
    """See `Inventory.address`."""
    return inventory_of({}, hostvars).address(host)


def machine_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> dict[str, list[str]]:
    """See `Inventory.machine_names`."""
    return inventory_of(groups, hostvars).machine_names(hosts)


def names_of_machine(host: str, groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return all names of a host's machine in the order of the inventory, with aliases last."""
    return machine_names([*assigned_hosts(groups), host], groups, hostvars)[host]


def machine_of(host: str, groups: Groups, hostvars: Hostvars) -> str:
    """See `Inventory.machine_of`."""
    return inventory_of(groups, hostvars).machine_of(host)


def machines(names: Iterable[str], groups: Groups) -> list[str]:
    """See `Inventory.machines`."""
    return inventory_of(groups, {}).machines(names)


def worker_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> list[str]:
    """See `Inventory.worker_names`."""
    return inventory_of(groups, hostvars).worker_names(hosts)


def addresses_of_group(group: str, variable: str, groups: Groups, hostvars: Hostvars) -> list[str]:
    """See `Inventory.addresses`."""
    return inventory_of(groups, hostvars).addresses(group, variable)


def ports_of_group(group: str, variable: str, default: int, groups: Groups, hostvars: Hostvars) -> list[int]:
    """See `Inventory.ports`."""
    return inventory_of(groups, hostvars).ports(group, variable, default)


def hosts_of_application(hosts: Iterable[str], application: str, hostvars: Hostvars) -> list[str]:
    """Return the hosts among these whose `celery_app_name` is `application`."""
    return inventory_of({}, hostvars).by_application(hosts).get(application, [])


def topology_index(application_hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> dict[str, dict[str, list[str]]]:
    """Return `hosts_of_application` for each application of these hosts, and `names_of_machine` for each host of the deployment."""
    inventory = inventory_of(groups, hostvars)
    return {"applications": inventory.by_application(application_hosts), "machines": inventory.machine_names(assigned_hosts(groups))}


def applications(groups: Groups, hostvars: Hostvars, host: str) -> list[dict[str, Any]]:
    """Return the deployment's applications with their passwords, including the application on `host`."""
    inventory = inventory_of(groups, hostvars)
    hosts = inventory.members(GROUPS)
    return [
        {
            "name": application,
            "hosts": [name for name in names if name in hosts],
            "queues": queue_names(first_set(names, "celery_app_queues", hostvars) or DEFAULT_QUEUES),
            **{f"{broker}_users": users(application, broker, names, hostvars) for broker in PURPOSES},
        }
        for application, names in inventory.by_application(dict.fromkeys([*hosts, host])).items()
    ]


def users(application: str, broker: str, hosts: Sequence[str], hostvars: Hostvars) -> list[dict[str, str]]:
    """Return the users of an application's workers and producers in a broker. A password that is not set is ''."""
    return [
        {"name": name, "purpose": purpose, "application": application, "password": first_set(hosts, variable, hostvars)}
        for name, purpose, variable in accounts.application_users(application, broker, first_set(hosts, "celery_producer_user", hostvars))
    ]


def shared_passwords(known: Iterable[Mapping[str, Any]], application: str) -> list[str]:
    """Return the variables of an application's passwords that another one has too. `known` is the result of `applications`."""
    found = list(known)
    logins = {broker: [{**user, "application": one["name"]} for one in found for user in one[f"{broker}_users"]] for broker in PURPOSES}
    return accounts.shared_passwords(logins, application)


def redis_scopes(user: Mapping[str, Any], every: Sequence[Mapping[str, Any]], known: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """See `redis_acl.scopes`. `known` is the result of `applications`."""
    return list(map(as_data, redis_acl.scopes(user, every, {application["name"]: application["queues"] for application in known})))


class FilterModule:
    """What Ansible looks for in this file."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        return {
            "addresses_of_group": addresses_of_group,
            "applications": applications,
            "assigned_hosts": assigned_hosts,
            "hosts_of_application": hosts_of_application,
            "longest_beat_interval": longest_beat_interval,
            "machine_of": machine_of,
            "machines": machines,
            "names_of_machine": names_of_machine,
            "ports_of_group": ports_of_group,
            "redis_acl_rule": redis_acl_rule,
            "redis_scopes": redis_scopes,
            "setting_of": variable_of,
            "shared_passwords": shared_passwords,
            "topology_index": topology_index,
            "worker_names": worker_names,
        }
