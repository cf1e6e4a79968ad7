"""Guards that several operations share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ..commands import command
from .options import RefusedError


def require_all(_: Mapping[str, Any], *, members: Sequence[str], hosts: Sequence[str]) -> dict[str, Any]:
    """Refuse a run whose `hosts` lack one of the `members`."""
    if not set(members) <= set(hosts):
        raise RefusedError("This operation needs all hosts of the inventory. Run it without --limit.")
    return {}


def require_deployed(_: Mapping[str, Any], *, recorded: Mapping[str, str], current: Mapping[str, str]) -> dict[str, Any]:
    """Refuse if the digests of a host's settings differ from those of its last complete deploy."""
    if changed := [name for name in recorded.keys() | current.keys() if recorded.get(name) != current.get(name)]:
        raise RefusedError(
            f"These settings have changed since the last complete deploy: {', '.join(sorted(changed, key=str.lower))}. "
            "This operation would deploy them as a side effect, so nothing was changed. Revert the edits, or deploy them first. "
            f"`{command('deploy --keep-release')}` deploys settings without new code."
        )
    return {}
