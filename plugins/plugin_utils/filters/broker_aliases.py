"""Recognises the inventory's own brokers in custom URLs."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from fnmatch import fnmatch
from typing import Any
from urllib.parse import urlsplit

from .topology import Groups, Hostvars, address, variable_of

#: The inventory group and the default port for each scheme that can use TLS.
SCHEMES = {"rediss": ("redis", 6379), "sentinel": ("redis_sentinel", 26379), "amqps": ("rabbitmq", 5671)}


def _certificate_names(host: str, hostvars: Hostvars) -> list[str]:
    """Return the names that the role pki puts into a host's certificate."""
    given = [name for variable in ("pki_names", "pki_addresses") for name in variable_of(host, variable, hostvars) or ()]
    return [str(name).lower() for name in (host, address(host, hostvars)[0], "localhost", "127.0.0.1", "::1", *given)]


def _broker_aliases(urls: Iterable[str], groups: Groups, hostvars: Hostvars, any_rabbitmq: bool = False) -> list[str]:
    """Return `host:port` for each server in the URLs whose name is in the certificate of one of the inventory's brokers."""
    aliases = []
    # The preflight reports an invalid URL.
    with suppress(ValueError):
        for node in (urlsplit(node) for url in urls for node in url.split(";")):
            group, port = SCHEMES.get(node.scheme, ("", 0))
            server, names = node.hostname or "", (name for host in groups.get(group, ()) for name in _certificate_names(host, hostvars))
            if any(fnmatch(server, name) or (any_rabbitmq and group == "rabbitmq") for name in names):
                aliases.append(f"{f'[{server}]' if ':' in server else server}:{node.port or port}")
    return aliases


class FilterModule:
    """Names the filters for Ansible."""

    def filters(self) -> dict[str, Any]:
        """Return the filters by name."""
        return {"_broker_aliases": _broker_aliases}
