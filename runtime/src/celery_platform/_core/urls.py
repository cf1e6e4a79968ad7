"""Parses the URLs of servers. Those of brokers and result backends get the same percent-decoding as in kombu."""

from __future__ import annotations

import re
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

DEFAULT_PORTS = {"redis": 6379, "rediss": 6379, "sentinel": 26379, "amqp": 5672, "pyamqp": 5672, "amqps": 5671}
#: Matches a URL without a password in which a later @ belongs to the query, or to the path of an HTTP URL.
_LATE_AT = re.compile(r"https?://[^/:]*(:\d+)?/|[^:]+://(?:[^/?:\[]|:\d+(?=[,/?])|\[[^@/\]]*\])*(/[^@?]*)?\?[^@=]*=")


class Node(NamedTuple):
    """One server of a URL. `path` is the virtual host or the database, without its leading slash."""

    scheme: str
    host: str
    port: int
    user: str | None
    password: str | None
    path: str

    @property
    def address(self) -> tuple[str, int]:
        """The host and the port."""
        return self.host, self.port

    @property
    def database(self) -> int:
        """The number of the Redis database."""
        return int(self.path or 0)


def split_login(url: str) -> tuple[str, str]:
    """Return the `user:password` of a URL, or '', and the text after it, which begins with the host.

    Unlike `urlsplit`, libpq and SQLAlchemy accept an unencoded #, ? or [ in a password. SQLAlchemy also accepts a /, and Django's URL
    parsers an @.
    """
    rest = url.partition("://")[2]
    with_password = None if _LATE_AT.match(url) else re.match(r"([^:/]*:[^@]*(?:@[^/?]*)?)@", rest)
    found = with_password or re.match(r"([^:/?]*)@", rest)
    return (found[1], rest[found.end() :]) if found else ("", rest)


def parse_nodes(url: str) -> list[Node]:
    """Return the servers of a `;`-separated list of URLs. Raises ValueError for an invalid host or port."""
    return [
        Node(
            parts.scheme,
            unquote(parts.hostname or "127.0.0.1"),
            parts.port or DEFAULT_PORTS.get(parts.scheme, 0),
            unquote(parts.username or "") or None,
            unquote(parts.password or "") or None,
            unquote(parts.path.removeprefix("/")),
        )
        for parts in map(urlsplit, url.split(";"))
    ]
