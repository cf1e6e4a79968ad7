#!/usr/bin/python
"""Ansible module `_data_identity`: read or store the IDs of the brokers' data, and the host's record of them."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _data_identity
short_description: Read or store the IDs of the brokers' data, and the host's record of them (internal)
description: A broker that does not answer is left out of the result.
options:
  directory: {description: "The directory of the audit log, if a test has moved it. The record is then beside it.", type: str, default: ""}
  rabbitmq: {description: The name of this host's RabbitMQ node., type: str}
  assign: {description: "The IDs to store, by broker.", type: dict, default: {}}
  places: {description: "The databases or vhosts in which to store each ID, by broker.", type: dict, default: {}}
  as_deployed:
    description: Whether to find the brokers in the settings of the host's own checks. Use it for an excluded host, which has no model.
    type: bool
    default: false
  record: {description: The record to store., type: dict}
  history: {description: Whether to return the audit log., type: bool, default: false}
extends_documentation_fragment: celery_platform.stack.redis_server.optional
author: Celery Platform
"""

RETURN = r"""
live: {description: "For each broker of this host except a Redis replica, the ID by database or vhost.", returned: always, type: dict}
record: {description: The host's record., returned: always, type: dict}
runs: {description: The runs in the audit log., returned: always, type: list}
can_encrypt: {description: Whether C(age) is installed., returned: always, type: bool}
drained: {description: Whether the host is drained., returned: always, type: bool}
is_left_behind: {description: Whether a rollback has drained it., returned: always, type: bool}
"""

import json
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from ..module_utils.backups import data_identity
from ..module_utils.host import audit_log
from ..module_utils.host.checks_layout import SETTINGS
from ..module_utils.host.deployment_record import MARKER, locked
from ..module_utils.host.systemd_units import DRAINED, is_left_behind, replace_file
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.rabbitmq.cli import Rabbit, RabbitError, registered_names
from ..module_utils.redis.client import SERVER, RedisError, connect


def deployed_brokers() -> dict[str, Any]:
    """Return the options `redis` and `rabbitmq` according to the host's own checks, if it has them."""
    with suppress(OSError, ValueError, KeyError):
        expected = json.loads(Path(SETTINGS).read_text())["expected"]
        return {"redis": expected["servers"].get("redis"), "rabbitmq": expected.get("rabbitmq_node")}
    return {}


def write_record(marker: str, record: dict[str, Any]) -> None:
    """Store the host's record beside the deployment's marker.

    Raises:
        OSError: if it cannot be written.
    """
    with locked(marker):
        replace_file(marker + data_identity.RECORD_SUFFIX, json.dumps(record, indent=1, sort_keys=True) + "\n")


def main() -> None:
    """Run the module."""
    arguments = {
        "directory": {"type": "str", "default": ""},
        "redis": SERVER | {"required": False},
        "rabbitmq": {"type": "str"},
        "assign": {"type": "dict", "default": {}},
        "places": {"type": "dict", "default": {}},
        "as_deployed": {"type": "bool", "default": False},
        "record": {"type": "dict"},
        "history": {"type": "bool", "default": False},
    }
    module = UnloggedModule(arguments, supports_check_mode=True)
    params, live = module.params, {}
    if params["as_deployed"]:
        params = params | deployed_brokers()
    marker = f"{params['directory']}.deployment" if params["directory"] else MARKER
    assign, places = {} if module.check_mode else params["assign"], params["places"]
    with suppress(OSError, RedisError):
        if params["redis"]:
            found = data_identity.in_redis(connect(params["redis"]), assign.get("redis", ""), places.get("redis", ()))
            if found is not None:
                live["redis"] = found
    with suppress(RabbitError):
        if params["rabbitmq"] and shutil.which("rabbitmqctl") and registered_names():
            rabbit = Rabbit(module, params["rabbitmq"])
            live["rabbitmq"] = data_identity.in_rabbitmq(rabbit, assign.get("rabbitmq", ""), places.get("rabbitmq", ()))
    if params["record"] and not module.check_mode:
        write_record(marker, params["record"])
    runs = audit_log.Store(params["directory"] or audit_log.DIRECTORY).history_with_purges() if params["history"] else []
    host = {"can_encrypt": bool(shutil.which("age")), "drained": Path(DRAINED).exists(), "is_left_behind": is_left_behind()}
    record = data_identity.read_record(marker + data_identity.RECORD_SUFFIX)
    module.exit_json(changed=False, live=live, record=record, runs=runs, **host)


if __name__ == "__main__":
    main()
