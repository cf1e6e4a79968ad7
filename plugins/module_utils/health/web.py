"""HTTP requests to the deployment's own services."""

from __future__ import annotations

import http.client
import re
import ssl
from contextlib import closing
from urllib.parse import urlsplit

#: Seconds that a service may take to respond, and the most bytes that are read.
TIMEOUT, MAX_SIZE = 10, 2**24


def get(url: str, tls: ssl.SSLContext | None = None, post: str = "") -> str:
    """Return the response to a GET or a POST of JSON, without proxies or redirects. Raises OSError unless the status is 200."""
    parts = urlsplit(url)
    if tls:
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(parts.netloc, timeout=TIMEOUT, context=tls)
    else:
        connection = http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT)
    try:
        with closing(connection):
            path = f"{parts.path}?{parts.query}".removesuffix("?")
            connection.request("POST" if post else "GET", path, post or None, {"Content-Type": "application/json"} if post else {})
            response = connection.getresponse()
            if response.status != http.client.OK:
                raise ConnectionError(f"HTTP status {response.status}")
            return response.read(MAX_SIZE).decode(errors="replace")
    except http.client.HTTPException as error:
        raise ConnectionError(f"invalid response ({type(error).__name__})") from error


def read_metrics(url: str, tls: ssl.SSLContext | None = None) -> dict[str, float]:
    """Return the Prometheus metrics that have no labels. Raises OSError."""
    return {name: float(value) for name, value in re.findall(r"(?m)^(\w+) (\d+(?:\.\d+)?(?:e[+-]?\d+)?)$", get(url, tls))}
