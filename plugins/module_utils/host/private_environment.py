"""Environment variables that a module hands on, some of which hold a login."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule

#: User and password of a URL. As for pip, they extend to the last @ before the path.
LOGIN = re.compile(r"://(?:git|[^/\s]*)@")
#: Names of variables whose value is secret, whatever it is.
SECRET = re.compile(r"pass|pwd|token|secret|key|auth|credential|(^|_)(pw|pat)(_|$)", re.IGNORECASE)


def secret_values(variables: Mapping[str, Any]) -> set[str]:
    """Return the addresses with a login, and the values of the variables that are named like secrets."""
    texts = {name: str(value) for name, value in variables.items() if value not in (None, "")}
    return {value for name, value in texts.items() if LOGIN.search(value) or SECRET.search(name)}


def as_variables(environment: Mapping[str, Any]) -> dict[str, str]:
    """Return an environment with strings as values. YAML gives numbers and booleans, as in `PIP_RETRIES: 1`."""
    return {name: "" if value is None else str(value) for name, value in environment.items()}


def take_environment(module: AnsibleModule) -> dict[str, str]:
    """Return the module's option `environment`, and keep its `secret_values` out of the module's result.

    The option must be `no_log`, which keeps it out of the host's log. That alone would mask every value, even a 1 or a directory's name.
    """
    environment: dict[str, Any] = module.params["environment"]
    module.params["environment"] = sorted(environment)
    module.no_log_values = secret_values(environment)
    return as_variables(environment)
