#!/usr/bin/python
"""Ansible module `_redis_takeover_info`: preview the effects of a takeover on the clients of a running Redis."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _redis_takeover_info
short_description: Preview the effects of a takeover on the clients of a running Redis (internal)
description:
  - Internal to the migration playbook. It changes nothing, and sees only the clients that are connected at this moment.
options:
  base: {description: The host's own configuration file., type: path, required: true}
  bind: {description: The addresses on which Redis will listen., type: list, elements: str, required: true}
  settings: {description: "The new values of other settings, such as C(maxmemory).", type: dict, default: {}}
  keep_default_login: {description: Whether the old password of C(default) stays valid., type: bool, default: true}
  services:
    description: The old services that a failed migration restarts, as M(celery_platform.stack.plain_celery_units) returns them.
    type: list
    elements: dict
    default: []
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
report: {description: "The effects, as lines of text.", returned: always, type: list, elements: str}
problems: {description: "The reasons not to migrate, each with its fix.", returned: always, type: list, elements: str}
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

from ..module_utils.host.systemd_units import Systemd
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.migration.plain_celery import MOST_NAMES, counted, listed, shown
from ..module_utils.migration.plain_processes import endpoint
from ..module_utils.migration.plain_redis import other_clients
from ..module_utils.redis.acl import hashed, live_users
from ..module_utils.redis.client import SERVER, RedisError
from ..module_utils.redis.takeover import WILDCARDS, Existing, administrator_passwords, is_running

#: The settings of roles/redis/templates/celery-platform.conf.j2 that no variable changes.
FIXED = {"appendonly": "yes", "save": "", "maxmemory-policy": "noeviction"}


class Preview:
    """The takeover of a running Redis. Methods raise OSError, RedisError or ValueError if it cannot be read."""

    def __init__(self, options: Mapping[str, Any]) -> None:
        self._options, self._server = options, options["server"]
        self._existing = Existing(options["base"])
        self._client = self._existing.log_in(self._server)
        self._old, self._users = self._client.pairs("CONFIG", "GET", "*"), live_users(self._client)
        self._clients = other_clients(self._client)
        passwords = set(administrator_passwords(self._users["default"]))
        own = {hashed(f">{password}") for password in self._server["passwords"]}
        self._keeps_default = bool(passwords if options["keep_default_login"] else passwords & own)

    def _lockout(self, client: Mapping[str, str]) -> str:
        """Return why a client cannot reconnect after the takeover, or ''."""
        if client["user"] == "default" and not self._keeps_default:
            return "the user default gets the password in redis_requirepass"
        if "U" in client["flags"]:
            return ""
        address, _, port = client["laddr"].rpartition(":")
        if self._server["tls"]:
            return "redis_tls requires TLS and a client certificate"
        if int(port) != self._server["port"]:
            return f"redis_port is not {port}"
        bind = {name.removeprefix("-") for name in self._options["bind"]}
        # A client that resolves localhost tries both loopback addresses.
        reachable = {client["laddr"], client["laddr"].replace("::1:", "127.0.0.1:")} & {endpoint(name, port) for name in bind}
        return (
            "" if reachable or bind & {"localhost" if address in WILDCARDS.values() else "", *WILDCARDS} else f"redis_bind lacks {address}"
        )

    def report(self) -> Iterator[str]:
        """Yield the effects on settings, databases and clients."""
        yield "Redis restarts once, which disconnects all clients."
        new = FIXED | {"bind": " ".join(self._options["bind"]), "tls-port" if self._server["tls"] else "port": self._server["port"]}
        for name, value in (new | self._options["settings"]).items():
            if self._old.get(name) != str(value):
                # Other settings may be secrets.
                values = f' from "{shown(self._old.get(name))}" to "{value}"' if name in (*new, "maxmemory") else ""
                yield f"{name} changes{values}."
        if self._old["maxmemory-policy"] != "noeviction":
            yield "Eviction ends in all databases. A cache that relies on eviction will fill Redis, which then refuses tasks."
        if not self._keeps_default and "off" not in self._users["default"]:
            yield "Every client of the user default is locked out until it uses the password in redis_requirepass."
        if unsaved := self._users.keys() - self._existing.users().keys():
            yield f"A failed takeover would lose these unsaved users: {listed(unsaved)}. Run CONFIG REWRITE or ACL SAVE."
        sizes = {name[2:]: int(value.partition(",")[0].removeprefix("keys=")) for name, value in self._client.info("keyspace").items()}
        groups = defaultdict(list)
        for client in self._clients:
            groups[client["db"], client["user"], self._lockout(client)].append(client["addr"].rpartition(":")[0])
        for database in sorted({*sizes, *(key[0] for key in groups)}, key=int)[: 5 * MOST_NAMES]:
            yield f"Database {database} keeps its {counted(sizes.get(database, 0), 'key')}."
            for (number, user, reason), addresses in sorted(groups.items()):
                if number == database:
                    effect = f"will be locked out, because {reason}" if reason else "can reconnect"
                    yield f"  {counted(len(addresses), 'client')} of the user {shown(user)} at {listed(set(addresses))} {effect}."

    def problems(self) -> Iterator[str]:
        """Yield a problem for each old service that could not reconnect after a failed migration."""
        reasons = {(client["addr"], client["laddr"]): (client["db"], self._lockout(client)) for client in self._clients}
        for service in self._options["services"]:
            used = {reasons.get((local, remote), ("", "")) for process in service["processes"] for local, remote in process["connections"]}
            for reason in sorted({reason for _, reason in used if reason}):
                databases = listed(number for number, cause in used if cause == reason)
                yield (
                    f"{service['name']} on {service['host']} would be locked out of Redis database {databases}, because {reason}. It could "
                    "not resume after a failed migration. Change its Redis URL or that variable first. See docs/how-to/migration.md."
                )


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        {
            "server": SERVER,
            "base": {"type": "path", "required": True},
            "bind": {"type": "list", "elements": "str", "required": True},
            "settings": {"type": "dict", "default": {}},
            "keep_default_login": {"type": "bool", "default": True},
            "services": {"type": "list", "elements": "dict", "default": []},
        },
        supports_check_mode=True,
    )
    service = module.params["server"]["service"]
    if not is_running(Systemd(module).show(service)):
        module.exit_json(changed=False, report=[f"{service} is not running, and will be started."], problems=[])
    try:
        preview = Preview(module.params)
        module.exit_json(changed=False, report=list(preview.report()), problems=list(preview.problems()))
    except (OSError, RedisError, ValueError) as error:
        module.exit_json(changed=False, report=[], problems=[f"The clients of {service} cannot be listed: {shown(error)}."])


if __name__ == "__main__":
    main()
