#!/usr/bin/python
"""Ansible module `redis_backup_store`: give a downloaded backup its final name, and remove old backups. Runs on the controller."""

from __future__ import annotations

DOCUMENTATION = r"""
module: redis_backup_store
short_description: Add a backup to the backup directory, and remove old backups (internal)
description:
  - Keeps the new backup and the newest older ones. If none of them holds tasks, it also keeps the newest backup that does, and warns. The
    same applies to results. A backup that is not in the index may hold either.
options:
  src: {description: "The completed download, in the backup directory.", type: path, required: true}
  dest: {description: Its final path., type: path, required: true}
  saved: {description: "Its contents, as C(redis_dump) returns them.", type: dict, required: true}
  older: {description: "The other backups, newest first.", type: list, elements: path, required: true}
  is_broker: {description: "Whether Redis is a broker. If not, missing tasks cause no warning.", type: bool, default: true}
  keep: {description: The number of backups to keep. The new backup is always kept., type: int, required: true}
  index: {description: The JSON file with the number of tasks and results of each backup., type: path, required: true}
author: Celery Platform
"""

RETURN = r"""
path: {description: The final path., returned: success, type: str}
"""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.redis.client import sync_directory


def read_index(path: Path) -> dict[str, dict[str, int]]:
    """Return the index by file name. A missing or damaged index is empty, which keeps more backups rather than fewer."""
    try:
        return dict(json.loads(path.read_text()))
    except (FileNotFoundError, ValueError, TypeError):
        return {}


def store(arguments: dict[str, Any], warn: Callable[[str], None]) -> None:
    """Store the backup and remove old ones. Raises OSError if the disk fails."""
    dest, index_path = Path(arguments["dest"]), Path(arguments["index"])
    # The new backup must be on disk before an old one is removed.
    with open(arguments["src"], "rb") as file:
        os.fsync(file.fileno())
    os.replace(arguments["src"], dest)
    sync_directory(dest.parent)

    results = sum(counts["results"] for counts in arguments["saved"].values())
    tasks = sum(sum(counts.values()) for counts in arguments["saved"].values()) - results
    index = read_index(index_path) | {dest.name: {"tasks": tasks, "results": results}}
    backups = [dest, *(path for path in map(Path, arguments["older"]) if path != dest)]
    kept = backups[: max(arguments["keep"], 1)]
    for kind, text in (("tasks", "tasks or dead letters"), ("results", "results")):
        newest = next((path for path in backups if path.name not in index or index[path.name][kind]), None)
        if newest and newest not in kept:
            kept.append(newest)
            if kind == "results" or arguments.get("is_broker", True):
                warn(f"Kept {newest} beyond redis_backup_keep, because no newer backup holds {text}. Delete it if you no longer need it.")

    partial = index_path.with_suffix(".new")
    partial.write_text(json.dumps({path.name: index[path.name] for path in kept if path.name in index}, indent=1) + "\n")
    partial.replace(index_path)
    for path in backups:
        if path not in kept:
            path.unlink(missing_ok=True)
            warn(f"Removed the old backup {path}")


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        {
            "src": {"type": "path", "required": True},
            "dest": {"type": "path", "required": True},
            "saved": {"type": "dict", "required": True},
            "older": {"type": "list", "elements": "path", "required": True},
            "is_broker": {"type": "bool", "default": True},
            "keep": {"type": "int", "required": True},
            "index": {"type": "path", "required": True},
        }
    )
    try:
        store(module.params, module.warn)
    except OSError as error:
        module.fail_json(msg=f"Cannot store the backup on the controller: {error}")
    module.exit_json(changed=True, path=module.params["dest"])


if __name__ == "__main__":
    main()
