"""A random ID in each broker, which is lost together with the broker's data.

Replication carries it along, so a failover or a rebuilt node keeps it. Every host has a record of the IDs to expect.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from ..rabbitmq import programs
from ..rabbitmq.cli import Rabbit, RabbitError
from ..rabbitmq.erlang import script
from ..redis.client import connect
from ..redis.contents import OWN_PREFIX

#: In database 0.
REDIS_KEY = OWN_PREFIX + b"data-id"
RABBITMQ_PARAMETER = "celery-platform-data-id"
#: Follows the path of the deployment's marker in the path of the record.
RECORD_SUFFIX = ".data.json"


def in_redis(server: dict[str, Any], new: str = "") -> str | None:
    """Return the ID, after storing `new` if given; '' if there is none, and None on a replica. Raises OSError or RedisError."""
    client = connect(server)
    if client.role() != "master":
        return None
    if new:
        client("SET", REDIS_KEY, new)
    return str(client("GET", REDIS_KEY) or "")


def in_rabbitmq(rabbit: Rabbit, new: str = "") -> str:
    """Return the ID, after storing `new` if given; '' if there is none. Raises RabbitError."""
    for line in rabbit("eval", script(programs.READ_GLOBAL, programs.GLOBAL_PARAMETER, Name=RABBITMQ_PARAMETER, Value=new)).splitlines():
        if line.startswith("value"):
            return line.removeprefix("value").strip()
    raise RabbitError(f"{rabbit.node} did not print the ID of its data")


def read_record(path: str) -> dict[str, Any]:
    """Return the host's record; {} if it is missing or damaged. The other hosts have copies."""
    try:
        return dict(json.loads(Path(path).read_bytes()))
    except (OSError, TypeError, ValueError):
        return {}
