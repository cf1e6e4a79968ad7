"""Documentation of the action plugin `redis_backup_decrypt`, which ansible-doc looks for among the modules."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_backup_decrypt
short_description: Decrypt a backup on the controller (internal)
description:
  - Requires C(age) on the controller. If the key has a passphrase, asks for it on the terminal.
  - Writes a temporary directory, also in check mode. The caller must remove it.
options:
  src:
    description: The encrypted backup.
    type: path
    required: true
  identity:
    description: The file with the private key, in age or SSH format.
    type: path
    required: true
  owner:
    description: A string that concurrent runs do not share. Temporary files that earlier runs with the same string left behind are removed.
    type: str
    required: true
author: Celery Platform
"""

RETURN = r"""
path:
  description: The temporary directory with the decrypted backup.
  returned: success
  type: str
files:
  description: The names of the files in it.
  returned: success
  type: list
queues:
  description: The number of saved tasks by application and queue.
  returned: success
  type: dict
has_all_queues:
  description: False if C(queues) lacks the tasks in Redis, as for a backup of version 0.11.0 or earlier.
  returned: success
  type: bool
manifest:
  description: The backup's manifest; empty for a backup of version 0.9.0 or earlier.
  returned: success
  type: dict
"""
