"""Vars plugin `ansible_version`: stop with one clear message on an unsupported ansible-core.

Ansible imports vars plugins in alphabetical order before the first task, so this one runs before any plugin that needs a newer version.
"""

from __future__ import annotations

import sys
from typing import Any

from ansible.plugins.vars import BaseVarsPlugin
from ansible.release import __version__
from ansible.utils.display import Display

DOCUMENTATION = r"""
name: ansible_version
short_description: Refuse an unsupported version of ansible-core
description:
  - It sets no variables.
"""

MINIMUM = (2, 19)

if tuple(map(int, __version__.split(".")[:2])) < MINIMUM:
    Display().error(
        f"Celery Platform needs ansible-core {MINIMUM[0]}.{MINIMUM[1]} or later, but {sys.argv[0]} is version {__version__}. "
        "Nothing was changed. Use the make targets, which install a supported version into .venv, or install requirements.txt with pip.",
        wrap_text=False,
    )
    # Ansible turns any other exception of a plugin into a warning.
    raise SystemExit(1)


class VarsModule(BaseVarsPlugin):
    """Exists so that Ansible imports this file."""

    REQUIRES_ENABLED = False
    is_stateless = True

    def get_vars(self, loader: Any, path: str, entities: Any, cache: bool = True) -> dict[str, Any]:
        """Return nothing."""
        return {}
