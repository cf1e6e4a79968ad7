"""Runs one of the collection's modules as a process, without Ansible's controller."""

from __future__ import annotations

import sys

from support import REPOSITORY


def module_command(name: str) -> list[str]:
    """Return the command that runs a module. It reads ANSIBLE_MODULE_ARGS as JSON from standard input."""
    module = f"ansible_collections.celery_platform.stack.plugins.modules.{name}"
    return ["env", f"PYTHONPATH={REPOSITORY / 'collections'}", sys.executable, "-m", module]
