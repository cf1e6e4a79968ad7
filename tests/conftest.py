"""Lets modules find what Ansible sends with them, from module_utils."""

from __future__ import annotations

from pathlib import Path

import ansible.module_utils

ansible.module_utils.__path__.append(str(Path(__file__).parents[1] / "plugins/module_utils"))
