"""Filters for addresses: how they are written with a port and in URLs, and by which one a service of this host is reached."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from urllib.parse import quote

#: Addresses and names for documentation: RFC 5737 (IPv4), RFC 3849 (IPv6), RFC 2606 (names).
EXAMPLE = re.compile(
    r"(?<![\d.])(?:192\.0\.2|198\.51\.100|203\.0\.113)\.\d{1,3}(?!\d|\.\d)"
    r"|(?<![\w:])2001:0?db8:[0-9a-f:]*"
    r"|(?<![\w.-])(?:[\w-]+\.)*example\.(?:com|net|org)(?![\w-]|\.\w)",
    re.IGNORECASE,
)


def in_url(address: str) -> str:
    """Return an address or a name as URLs hold it: IPv6 in brackets (RFC 3986, 3.2.2) and in its shortest form, all else as it is."""
    bare = address.strip("[]")
    return f"[{compressed(bare)}]" if ":" in bare else address


def endpoint(address: str, port: int | str) -> str:
    """Return `address:port`, with an IPv6 address in brackets."""
    return f"{in_url(address)}:{port}"


def endpoints(addresses: Iterable[str], ports: int | str | Sequence[int | str]) -> list[str]:
    """Return `address:port` of each address, with the port at its place or the one port of all.

    Raises:
        ValueError: if there are more or fewer ports than addresses.
    """
    known = list(addresses)
    of_each = [ports] * len(known) if isinstance(ports, int | str) else ports
    return [endpoint(address, port) for address, port in zip(known, of_each, strict=True)]


def url_variables(names: Iterable[str], urls: str, password: str | None) -> dict[str, str]:
    """Return environment variables with these names, each holding a broker's URLs with the password, as the runtime package writes them."""
    if password:
        login = f":{quote(str(password), safe='')}@"
        urls = re.sub(r"://(?:([^/@;]*)@)?", lambda found: f"://{found[1] or ''}{login}", urls)
    return dict.fromkeys(names, urls)


def exporter_passwords(urls: Iterable[str], user: Mapping[str, str]) -> dict[str, str]:
    """Return the passwords by which redis_exporter logs in to these URLs, as its file of passwords holds them.

    It looks them up by URL: 1.69 (Debian 13) by one with the user's name, 1.45 (Debian 12) by one without.

    Args:
        urls: where it connects to, as `redis://127.0.0.1:6379`.
        user: its `name` and `password`; may be empty.
    """
    names = ["", f"{user.get('name', '')}@"]
    return {url.replace("://", f"://{name}", 1): user.get("password", "") for name in names for url in urls}


def local_address(bind: Sequence[str]) -> str:
    """Return the address by which a service is reached from its own host, by the first address that it listens on.

    A leading minus, by which Redis marks an address as optional, and brackets are left out; of all addresses, the loopback's is taken.
    """
    address = bind[0].removeprefix("-").strip("[]")
    return {"*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1", "::*": "::1"}.get(address, address)  # noqa: S104


def erlang_address(address: str) -> str:
    """Return an address as an Erlang term: `{127,0,0,1}`, `{0,0,0,0,0,0,0,1}`.

    Raises:
        ValueError: if it is a name.
    """
    known = ipaddress.ip_address(address).exploded
    parts = [int(part, 16) for part in known.split(":")] if ":" in known else known.split(".")
    return f"{{{','.join(map(str, parts))}}}"


def compressed(address: str) -> str:
    """Return an IPv6 address in its shortest form (RFC 5952), by which equal ones are found; all else as it is."""
    try:
        return ipaddress.ip_address(address).compressed
    except ValueError:
        return address
