"""A client of the lab's Prometheus, which logs in at the reverse proxy as an operator does."""

from __future__ import annotations

import base64
import json
import ssl
import urllib.parse
import urllib.request
from typing import Any

from support.nodes import Node


class Prometheus:
    """The Prometheus on a monitoring host."""

    def __init__(self, node: Node) -> None:
        self.address = f"https://{node.public_address}/prometheus/"
        password = node.secrets["vault_monitoring_proxy_password"]
        self.login = "Basic " + base64.b64encode(f"operator:{password}".encode()).decode()
        self.context = ssl.create_default_context(cafile=node.inventory / "pki/ca.crt")

    def get(self, path: str, **parameters: str) -> bytes:
        """Return a page."""
        request = urllib.request.Request(
            f"{self.address}{path}?{urllib.parse.urlencode(parameters)}", headers={"Authorization": self.login}
        )
        with urllib.request.urlopen(request, context=self.context, timeout=10) as page:
            return bytes(page.read())

    def ask(self, path: str, **parameters: str) -> Any:
        """Return the data of an API response."""
        return json.loads(self.get(f"api/v1/{path}", **parameters))["data"]

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Return the value of an expression: a label set and a value for each series."""
        return list(self.ask("query", query=expression)["result"])
