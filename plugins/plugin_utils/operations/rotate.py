"""The operation `rotate`. The secrets themselves pass only through the action `generate_secrets`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from ..commands import command


def plan(options: Mapping[str, Any], *, resumed: bool, names: Sequence[str], revoking: Sequence[bool]) -> dict[str, Any]:
    """Decide which of the two deploys a rotation runs.

    Args:
        options: the validated options.
        resumed: whether the vault already held an unfinished rotation.
        names: the rotated variables.
        revoking: for each host, whether it has begun to revoke the old secrets.

    Returns:
        `revoking`: whether to skip the first deploy, which would bring back secrets that an interrupted second deploy has revoked.
        `pauses`: whether to stop before the second deploy. That is too late once a host has begun to revoke.
        `text` and `pause_text`: the reports at the start and at the pause.
    """
    return {
        "revoking": any(revoking),
        "pauses": options["pause"] and not any(revoking),
        "text": "Resuming the interrupted rotation." if resumed else f"Generated new values for: {', '.join(names)}",
        "pause_text": "Paused. The new secrets are in the vault, and the old secrets are still valid. Update your other clients, then run "
        f"`{command('rotate')}` without --pause. RabbitMQ accepts one password per user, so it switches to the new passwords only then.",
    }
