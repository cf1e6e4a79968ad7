"""Environment variables that a module hands on, some of which hold a login."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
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


def without_secrets(value: Any, secrets: Collection[str]) -> Any:
    """Return a result with the secrets masked in all its texts."""
    if isinstance(value, Mapping):
        return {key: without_secrets(item, secrets) for key, item in value.items()}
    if isinstance(value, list | tuple | set):
        return [without_secrets(item, secrets) for item in value]
    if isinstance(value, str):
        # One secret may contain another.
        for secret in sorted(secrets, key=len, reverse=True):
            value = value.replace(secret, "*" * 8)
    return value


def as_variables(environment: Mapping[str, Any]) -> dict[str, str]:
    """Return an environment with strings as values. YAML gives numbers and booleans, as in `PIP_RETRIES: 1`."""
    return {name: "" if value is None else str(value) for name, value in environment.items()}


def take_environment(module: AnsibleModule) -> dict[str, str]:
    """Return the module's option `environment`, and keep its values out of the invocation that the result may show.

    The module must be an `UnloggedModule`. With `no_log`, Ansible would mask every value in all later output, even a 1 or a directory.
    """
    environment: dict[str, Any] = module.params["environment"]
    module.params["environment"] = sorted(environment)
    return as_variables(environment)
