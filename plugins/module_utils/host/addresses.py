"""Names and addresses on a host."""

from __future__ import annotations

import ipaddress
import socket
from contextlib import suppress


def endpoint(address: str, port: int | str) -> str:
    """Return `address:port` in one spelling for the kernel, Redis and RabbitMQ."""
    with suppress(ValueError):
        parsed = ipaddress.ip_address(address.strip("[]"))
        address = str(getattr(parsed, "ipv4_mapped", None) or parsed)
    return f"{address}:{port}"


def resolve(name: str) -> list[str]:
    """Return the addresses of a name in a stable order, IPv4 first; none if it cannot be resolved.

    Link-local IPv6 addresses are left out, because they are unusable without an interface.
    """
    try:
        found = {ipaddress.ip_address(str(entry[4][0]).partition("%")[0]) for entry in socket.getaddrinfo(name, None)}
    except (OSError, UnicodeError):
        return []
    usable = [address for address in found if address.version == 4 or not address.is_link_local]
    return [str(address) for address in sorted(usable, key=lambda address: (address.version, int(address)))]


def is_own(address: str) -> bool:
    """Return whether a service on this host can listen on an address, or on an address of a name."""
    try:
        candidates = socket.getaddrinfo(address, 0, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        return False
    for family, kind, _, _, place in candidates:
        try:
            with socket.socket(family, kind) as listener:
                listener.bind(place)
        except OSError:
            continue
        return True
    return False
