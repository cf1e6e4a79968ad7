"""Documentation of the option that `OPTION` in module_utils/host/pending_files.py specifies."""

from __future__ import annotations


class ModuleDocFragment:
    """The option with which a module of a dry run sees the changes of earlier tasks."""

    DOCUMENTATION = """
options:
  unwritten_files:
    description: Internal. In a dry run, the action plugin passes the changes of files that earlier tasks have left out.
    type: str
"""
