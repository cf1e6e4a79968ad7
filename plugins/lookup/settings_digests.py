"""Lookup plugin `settings_digests`: a digest of each setting that the inventory gives a host."""

from __future__ import annotations

DOCUMENTATION = r"""
name: settings_digests
author: Celery Platform
short_description: Return a digest of each setting that the inventory gives a host
description:
  - A deploy records the digests on the host. An operation compares them, so that it does not deploy changed settings as a side effect.
  - The members of each group count as a setting. Secrets, and variables that configure no running service, are left out.
"""

EXAMPLES = r"""
- name: Show the digests of this host's settings
  ansible.builtin.debug:
    msg: "{{ lookup('celery_platform.stack.settings_digests') }}"
"""

RETURN = r"""
_raw:
  description: One mapping from the names of settings to digests.
  type: list
  elements: dict
"""

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from ansible.errors import AnsibleError
from ansible.plugins.lookup import LookupBase
from ansible_collections.celery_platform.stack.plugins.plugin_utils.variable_names import settings_among

#: Variables that configure no running service: they describe how a release is built, belong to the controller, or apply to one run.
NOT_DEPLOYED = re.compile(
    r"celery_app_(source|requirements|lock_\w+|exclude|include|python|python_path|install|image|uv|vendor|build_\w+|keep_releases"
    r"|deploy_\w+|rollback_commands)|(lab|image|compose|site|redis_backup|redis_restore)_\w+|pki_(ca_directory|next_ca|replace)"
    r"|rabbitmq_(upgrade|earlier_clients|managed_consumer_timeout)"
)
#: Variables and keys that hold secrets. A rotation changes them, and a host must not learn digests of other hosts' secrets.
SECRET = re.compile(r"(^|_)(password|requirepass|passphrase|cookie|keys|credentials|secret_environment|webhook|watchdog_url)$")


def without_secrets(value: Any) -> Any:
    """Return a value without the entries that hold secrets, at any depth."""
    if isinstance(value, Mapping):
        return {str(key): without_secrets(item) for key, item in value.items() if not SECRET.search(str(key))}
    return [without_secrets(item) for item in value] if isinstance(value, list | tuple) else value


def digest(value: Any) -> str:
    """Return a digest of a setting's value."""
    return hashlib.sha256(json.dumps(without_secrets(value), sort_keys=True, default=str).encode()).hexdigest()[:16]


class LookupModule(LookupBase):
    """Run `settings_digests`."""

    def run(self, terms: Sequence[str], variables: dict[str, Any] | None = None, **_: Any) -> list[dict[str, str]]:
        """Return the digests of this host's settings."""
        known = variables or {}
        groups = {group: known["groups"].get(group) for group in self._templar.template(known["site_groups"])}
        digests = {f"the group {group}": digest(sorted(members)) for group, members in groups.items() if members}
        for name in settings_among(known["hostvars"].raw_get(known["inventory_hostname"])):
            if not NOT_DEPLOYED.fullmatch(name) and not SECRET.search(name):
                # The preflight has validated every variable that this host uses. Others may be undefined here.
                with suppress(AnsibleError):
                    digests[name] = digest(self._templar.template(known[name]))
        return [digests]
