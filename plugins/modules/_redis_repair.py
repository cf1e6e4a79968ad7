#!/usr/bin/python
"""Ansible module `_redis_repair`: repair a Redis or Sentinel that was faulty before the run."""

from __future__ import annotations

DOCUMENTATION = r"""
module: _redis_repair
short_description: Repair a Redis or Sentinel that does not accept connections (internal)
description:
  - Internal to the collection. Resumes a frozen server, reloads a renewed certificate, or restarts the server with its current files.
  - Run it on one host at a time, first with O(replicas_only). A replica stays stopped while its master is faulty; C(redis_live) starts it.
options:
  fault: {description: The fault that C(redis_prepare) found., type: str, required: true}
  transaction: {description: "The transaction with the server's files, which is committed before a restart.", type: str, required: true}
  replication: {description: "For a replicated Redis: state (a file), master_name, and itself, nodes and sentinels as address:port.",
    type: dict}
  replicas_only: {description: Do nothing on the master of a replicated Redis., type: bool, default: false}
extends_documentation_fragment: celery_platform.stack.redis_server
author: Celery Platform
"""

RETURN = r"""
done: {description: "One of resumed, reloaded, restarted, stopped and deferred, or an empty string.", returned: success, type: str}
"""

from ..module_utils.host.service_health import repair_warning
from ..module_utils.host.systemd_units import Systemd, UnitError
from ..module_utils.host.transactions import Transaction
from ..module_utils.host.unlogged_module import UnloggedModule
from ..module_utils.redis.client import SERVER, RedisError
from ..module_utils.redis.repair import Replication, repair


def main() -> None:
    """Run the module."""
    module = UnloggedModule(
        argument_spec={
            "server": SERVER,
            "fault": {"type": "str", "required": True},
            "transaction": {"type": "str", "required": True},
            "replication": {"type": "dict"},
            "replicas_only": {"type": "bool", "default": False},
        },
        supports_check_mode=True,
    )
    server = module.params["server"]
    replication = Replication(server, **module.params["replication"]) if module.params["replication"] else None
    try:
        if replication and module.params["replicas_only"] and replication.master() == replication.itself:
            module.exit_json(changed=False, done="deferred")
        module.warn(repair_warning(server["service"], module.params["fault"], module.check_mode))
        done = "" if module.check_mode else repair(Systemd(module), server, Transaction(module.params["transaction"]), replication)
    except (OSError, RedisError, UnitError) as error:
        module.fail_json(msg=f"Cannot repair {server['service']}. {error}")
    module.exit_json(changed=module.check_mode or bool(done), done=done)


if __name__ == "__main__":
    main()
