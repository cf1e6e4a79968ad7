"""Reads the failed chords that version 0.10.0 left in `django-db`: it deleted their counters, and saved their headers as groups."""

from __future__ import annotations

import json
from typing import Any


def reopen(backend: Any, counters: Any, group_id: str) -> bool:
    """Replace the saved header of such a chord with a counter, and return whether there was one. Call this in a transaction."""
    name = f"{group_id}.failed"
    header = backend.restore_group(name, cache=False)
    if header is None:
        return False
    members = json.dumps([member.as_tuple() for member in header.results])
    counters.get_or_create(group_id=group_id, defaults={"sub_tasks": members, "count": 1})
    backend.GroupModel._default_manager.filter(group_id=name).delete()
    return True
