"""Filter for the lists that `config_files`, `systemd_units` and the firewall take."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any


def entries(values: Iterable[Any], key: str, **shared: Any) -> list[dict[str, Any]]:
    """Return a mapping for each value, under `key` and beside what all share.

    `['/a'] | entries('path', mode='0750')` is `[{'path': '/a', 'mode': '0750'}]`.
    """
    return [{key: value, **shared} for value in values]
