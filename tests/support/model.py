"""Inputs with which the tests evaluate the model without Ansible."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.inputs import T, UndefinedError


@dataclass(frozen=True)
class StaticInputs:
    """Inputs from plain mappings."""

    variables: Mapping[str, Any]
    hosts: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)

    def read(self, path: tuple[str, ...], host: str | None = None) -> Any:
        value: Any = self.variables if host is None else self.hosts[host]
        for key in path:
            if not isinstance(value, Mapping) or key not in value:
                raise UndefinedError(f"{'.'.join(path)!r} is undefined")
            value = value[key]
        return value

    def is_set(self, name: str, host: str) -> bool:
        return name in self.hosts[host]

    def remember(self, key: str, compute: Callable[[], T]) -> T:
        return compute()
