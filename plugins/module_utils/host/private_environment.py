"""Environment variables that a module hands on, some of which hold a login."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule

#: User and password of a URL. As for pip, they extend to the last @ before the path.
LOGIN = re.compile(r"://(?:git|[^/\s]*)@")
#: Names of variables whose value is secret, whatever it is.
SECRET = re.compile(r"pass|pwd|token|secret|key|auth|credential|(^|_)(pw|pat)(_|$)", re.IGNORECASE)


def take_environment(module: AnsibleModule, **others: str) -> dict[str, Any]:
    """Return the module's option `environment`, and keep its values out of the module's result.

    Addresses with a login, and the values of variables that are named like secrets, are struck out wherever they stand. The option must be
    `no_log`, which keeps it out of the host's log; but that alone would strike out every value, and a 1 or a folder may be a part of
    anything.

    Args:
        module: the module.
        others: further values to look at, by name.
    """
    environment: dict[str, Any] = module.params["environment"]
    module.params["environment"] = sorted(environment)
    named = {name: str(value) for name, value in {**environment, **others}.items() if value not in (None, "")}
    module.no_log_values = {value for name, value in named.items() if LOGIN.search(value) or SECRET.search(name)}
    # YAML gives numbers and booleans, as in `PIP_RETRIES: 1`.
    return {name: "" if value is None else str(value) for name, value in environment.items()}
