"""What a restore does with a saved task, and the lines in which a backup stores the data of RabbitMQ.

The Ansible modules use this file through a link in plugins/module_utils/formats, so it imports only the standard library.

Each line is a JSON object whose first key, `saved`, has its kind. Every later release must read these kinds:

- `revoke`, with the `revoke` as the broker stores it, and since 0.11.0 its `time`.
- `dead_letters`, with the letter's `document`.
- `scheduled`, `queued` and `set_aside`, with the `queue`, and in base64 the `properties` in the encoding of AMQP and the `body`.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

LINE_START = '{"saved": '
SCHEDULED, QUEUED, SET_ASIDE, DEAD_LETTERS, REVOKE = "scheduled", "queued", "set_aside", "dead_letters", "revoke"
#: The reasons for which a restore skips a task or a dead letter.
PRESENT, FINISHED, REVOKED, PURGED = "present", "finished", "revoked", "purged"
#: Among the IDs of purged dead letters, it stands for all of them.
ALL = "*"


def line(kind: str, **fields: Any) -> str:
    """Return a line of a backup, with its line break."""
    return json.dumps({"saved": kind, **fields}) + "\n"


def due_time(headers: Mapping[str, Any]) -> float:
    """Return the Unix time of a task's ETA, or 0 if it has none. As in a worker, an ETA without a time zone is in UTC."""
    try:
        eta = datetime.fromisoformat(headers["eta"])
        return eta.replace(tzinfo=eta.tzinfo or UTC).timestamp()
    except (LookupError, TypeError, ValueError, OverflowError):
        return 0
