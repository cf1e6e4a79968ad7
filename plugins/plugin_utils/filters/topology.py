"""Filters for what an inventory says of a site: its machines, where the hosts of a group are, and its applications.

A host of the inventory stands for one application on one machine. A machine that serves several has a further name for each: an alias,
with the same address, in the group `celery_alias`.
"""

from __future__ import annotations

import multiprocessing
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ansible.errors import AnsibleError
from ansible_collections.celery_platform.stack.plugins.plugin_utils.queues import queue_list
from ansible_collections.celery_platform.stack.plugins.plugin_utils.variable_names import PREFIX, has_alias

#: Groups whose hosts have an application, and the one of further names.
GROUPS = ("celery_worker", "celery_beat", "celery_producer")
ALIASES = "celery_alias"
#: A host that is only in celery_platform gets the firewall and the package settings.
ALL_GROUPS = (*GROUPS, ALIASES, "redis", "redis_sentinel", "rabbitmq", "celery_flower", "monitoring", "pki", "celery_platform")
#: What the user of an application's workers is for, in the words of roles/redis and roles/rabbitmq.
PURPOSES = {"redis": "application", "rabbitmq": "worker"}
#: As roles/celery_app has them.
DEFAULT_QUEUES = ("default",)
#: As roles/celery_worker has them.
DEFAULT_WORKERS = ({"name": "default"},)

Hostvars = Mapping[str, Mapping[str, Any]]
Groups = Mapping[str, Sequence[str]]

_kept: dict[tuple[int, str], tuple[Hostvars, Mapping[str, Any]]] = {}


def variables_of(host: str, hostvars: Hostvars) -> Mapping[str, Any]:
    """Return the variables of a host.

    Ansible collects them anew for each lookup in `hostvars`, which takes milliseconds. A process that it forks for one task sees them as
    they are then until it ends, so it collects them once.
    """
    if multiprocessing.parent_process() is None:
        return hostvars[host]
    key = id(hostvars), host
    if key not in _kept:
        _kept[key] = hostvars, hostvars[host]
    return _kept[key][1]


def variable_of(host: str, name: str, hostvars: Hostvars) -> Any:
    """Return a variable that the inventory sets for a host; None if it does not, or if one that it names is missing."""
    try:
        variables = variables_of(host, hostvars)
        return variables.get(PREFIX + name if PREFIX + name in variables and has_alias(name) else name)
    except AnsibleError:
        return None


def first_set(hosts: Iterable[str], name: str, hostvars: Hostvars) -> Any:
    """Return a variable of the first of the hosts for which the inventory sets it; "" if it does for none."""
    return next((found for host in hosts if (found := variable_of(host, name, hostvars)) is not None), "")


def address(host: str, hostvars: Hostvars) -> tuple[str, str]:
    """Return the address and the port that Ansible connects to for a host."""
    return str(variable_of(host, "ansible_host", hostvars) or host), str(variable_of(host, "ansible_port", hostvars) or 22)


def assigned_hosts(groups: Groups) -> list[str]:
    """Return the hosts that are in any group of the deployment, in the order of the inventory."""
    members = {host for group in ALL_GROUPS for host in groups.get(group, [])}
    return [host for host in groups["all"] if host in members]


def machine_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> dict[str, list[str]]:
    """Return for each host the hosts among these that are on its machine, with aliases last."""
    # DNS names are case-insensitive.
    places = {host: tuple(map(str.lower, address(host, hostvars))) for host in hosts}
    names: dict[tuple[str, ...], list[str]] = {}
    for host in sorted(places, key=set(groups.get(ALIASES, [])).__contains__):
        names.setdefault(places[host], []).append(host)
    return {host: names[place] for host, place in places.items()}


def names_of_machine(host: str, groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return all names that the machine of a host has in the inventory, its own before its aliases."""
    return machine_names([*assigned_hosts(groups), host], groups, hostvars)[host]


def machine_of(host: str, groups: Groups, hostvars: Hostvars) -> str:
    """Return the name of a host's machine that is no alias; of an alias without one, its own."""
    return names_of_machine(host, groups, hostvars)[0] if host in groups.get(ALIASES, []) else host


def machines(names: Iterable[str], groups: Groups) -> list[str]:
    """Return the hosts of groups, of which some may not exist; each machine once."""
    hosts = dict.fromkeys(host for name in names for host in groups.get(name, []))
    return [host for host in hosts if host not in groups.get(ALIASES, [])]


def worker_names(hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return the names under which the workers of these hosts are known to Celery: `celery@<worker>.<machine>`."""
    return [
        f"celery@{worker['name']}.{machine_of(host, groups, hostvars)}"
        for host in hosts
        for worker in variable_of(host, "celery_worker_list", hostvars) or DEFAULT_WORKERS
    ]


def addresses_of_group(group: str, variable: str, groups: Groups, hostvars: Hostvars) -> list[str]:
    """Return where the hosts of a group are by the inventory, which knows of one that is down, too.

    It is said by this variable, or else it is where Ansible connects to.
    """
    return [str(variable_of(host, variable, hostvars) or address(host, hostvars)[0]) for host in groups.get(group, [])]


def ports_of_group(group: str, variable: str, default: int, groups: Groups, hostvars: Hostvars) -> list[int]:
    """Return the port of a service on each host of a group."""
    return [variable_of(host, variable, hostvars) or default for host in groups.get(group, [])]


def hosts_of_application(hosts: Iterable[str], application: str, hostvars: Hostvars) -> list[str]:
    """Return those of the hosts that have an application (`celery_app_name`)."""
    return [host for host in hosts if variable_of(host, "celery_app_name", hostvars) == application]


def topology_index(application_hosts: Iterable[str], groups: Groups, hostvars: Hostvars) -> dict[str, dict[str, list[str]]]:
    """Return `hosts_of_application` for each application of these hosts, and `names_of_machine` for each host of the deployment."""
    by_application: dict[str, list[str]] = {}
    for host in application_hosts:
        if isinstance(application := variable_of(host, "celery_app_name", hostvars), str):
            by_application.setdefault(application, []).append(host)
    return {"applications": by_application, "machines": machine_names(assigned_hosts(groups), groups, hostvars)}


def applications(groups: Groups, hostvars: Hostvars, host: str) -> list[dict[str, Any]]:
    """Return the applications of a site, in the order of the inventory; also one that only the variables of `host` name.

    Returns:
        Of each its `name`, its `hosts`, the names of its `queues`, and its `redis_users` and `rabbitmq_users` with their passwords, ""
        for those that have none.
    """
    hosts = dict.fromkeys(name for group in GROUPS for name in groups.get(group, []))
    found: dict[str, list[str]] = {}
    for name in dict.fromkeys([*hosts, host]):
        if application := variable_of(name, "celery_app_name", hostvars):
            found.setdefault(str(application), []).append(name)
    return [
        {
            "name": application,
            "hosts": [name for name in names if name in hosts],
            "queues": queue_names(first_set(names, "celery_app_queues", hostvars) or DEFAULT_QUEUES),
            "redis_users": users(application, "redis", names, hostvars),
            "rabbitmq_users": users(application, "rabbitmq", names, hostvars),
        }
        for application, names in found.items()
    ]


def longest_beat_interval(beats: Iterable[Mapping[str, Any]], scheduler: str, intervals: Mapping[str, int], others: int) -> int:
    """Return the longest time in seconds that a beat sleeps between two looks at its schedule.

    Args:
        beats: the variables of each host with beat; `celery_beat_max_interval` is what it was told.
        scheduler: that of hosts whose variables name none.
        intervals: by scheduler, what holds where nothing was told.
        others: what holds for schedulers that are not among them.
    """
    return max(
        int(beat.get("celery_beat_max_interval") or intervals.get(beat.get("celery_beat_scheduler", scheduler), others)) for beat in beats
    )


def queue_names(queues: Iterable[Any]) -> list[str]:
    """Return the names in `celery_app_queues`, each of which is a name or a mapping with one."""
    return [str(queue.get("name", "") if isinstance(queue, Mapping) else queue) for queue in queue_list(queues)]


def users(application: str, broker: str, hosts: Sequence[str], hostvars: Hostvars) -> list[dict[str, str]]:
    """Return who an application is in a broker: its workers, and its producers by the name that roles/celery_producer gives them."""
    producer = first_set(hosts, "celery_producer_user", hostvars) or f"{application}-producer"
    return [
        {"name": name, "purpose": purpose, "application": application, "password": first_set(hosts, variable, hostvars)}
        for name, purpose, variable in [
            (application, PURPOSES[broker], f"celery_app_{broker}_password"),
            (producer, "producer", f"celery_producer_{broker}_password"),
        ]
    ]


def shared_passwords(known: Iterable[Mapping[str, Any]], application: str) -> list[str]:
    """Return the variables with passwords of an application that another one has as well."""
    of_others: set[tuple[str, str]] = set()
    own: dict[tuple[str, str], str] = {}
    for other in known:
        for broker in PURPOSES:
            for user in other[f"{broker}_users"]:
                if user["password"] and other["name"] == application:
                    role = "celery_producer" if user["purpose"] == "producer" else "celery_app"
                    own[broker, user["password"]] = f"{role}_{broker}_password"
                elif user["password"]:
                    of_others.add((broker, user["password"]))
    return [variable for key, variable in own.items() if key in of_others]


def redis_scopes(user: Mapping[str, Any], every: Sequence[Mapping[str, Any]], known: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Return what a user of Redis may look at: prefix, number of the database and names of queues, for each application.

    Args:
        user: one of `every`: with `prefix` or `application`, of that alone; else, if it monitors, of all applications.
        every: the users of Redis, those of applications among them.
        known: the applications of the site.
    """
    queues = {application["name"]: application["queues"] for application in known}
    of_applications = [other for other in every if (other.get("purpose") or "application") == "application"]
    # Those of the site before those that only redis_users names.
    of_applications.sort(key=lambda other: other["name"] not in queues)
    chosen = [other for other in of_applications if other["name"] == user.get("application")] or of_applications
    if user.get("purpose") != "monitoring" or user.get("prefix") or user.get("application"):
        chosen = chosen[:1]
    else:
        chosen = [other for other in chosen if other["name"] in queues] or chosen[:1]
    own = f"{user['name']}:" if user.get("purpose") == "cache" else ""
    return [
        {
            "prefix": user.get("prefix") or own or other.get("prefix") or f"{other.get('name', '')}:",
            "database": (user.get("databases") or other.get("databases") or [0])[0],
            "queues": queues.get(other.get("name"), []),
        }
        for other in chosen or [{}]
    ]


def redis_acl_rule(rule: str, prefix: str, database: int, queues: Sequence[str], queue_keys: Mapping[str, str]) -> str:
    """Return an ACL rule for one of a user's `redis_scopes`.

    Args:
        rule: text with the placeholders `{prefix}`, `{database}` and those of `queue_keys`.
        prefix: what the application's keys begin with.
        database: number of its database.
        queues: names of its queues.
        queue_keys: by placeholder, the key patterns that it stands for once per queue, with `{prefix}` and `{queue}`.

    Raises:
        KeyError: for another placeholder.
    """
    keys = {name: " ".join(pattern.format(prefix=prefix, queue=queue) for queue in queues) for name, pattern in queue_keys.items()}
    return rule.format(prefix=prefix, database=database, **keys)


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
