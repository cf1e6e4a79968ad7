"""Receives Alertmanager's Slack messages on the loopback address, and passes them on in the format of `alertmanager_webhook`."""

from __future__ import annotations

import json
import os
import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from receivers import DeliveryError, Item, Message, Receiver

MAX_BYTES = 2**20
#: Seconds to wait for a receiver's rate limit. Alertmanager waits for the answer until the group's next interval.
MAX_WAIT = 60
TRANSIENT = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS)


def parse(data: bytes) -> Message:
    """Read the text that alertmanager.yml.j2 composes: a summary and a description for each alert, and then the runbook."""
    envelope = json.loads(data)
    attachment = envelope["attachments"][0]
    *lines, last = attachment["text"].split("\n")
    items = [Item(f"• {summary}", f"\n  {description}") for summary, description in zip(lines[::2], lines[1::2], strict=False)]
    url = last.removeprefix("Runbook:").strip()
    runbook = url if url.startswith(("https://", "http://")) else ""
    return Message(attachment["title"], items, runbook=runbook, urgent=attachment["color"] == "danger", envelope=envelope)


def read_receiver() -> Receiver:
    """Return the receiver that the unit's credentials describe."""
    webhook, proxy = (Path(os.environ["CREDENTIALS_DIRECTORY"], name) for name in ("webhook", "proxy"))
    return Receiver(webhook.read_text(), proxy=proxy.read_text() if proxy.exists() else "", max_wait=MAX_WAIT)


class Handler(BaseHTTPRequestHandler):
    """Answers as Slack does. Alertmanager counts any other answer as a failure, and repeats the message."""

    timeout = 10

    def do_GET(self) -> None:
        """Report readiness."""
        self._reply(200, "ok")

    def do_POST(self) -> None:
        """Forward a message."""
        try:
            read_receiver().send(parse(self.rfile.read(min(abs(int(self.headers["Content-Length"])), MAX_BYTES))))
        except DeliveryError as error:
            # Alertmanager retries a 5xx at once, and any other status after the group's interval.
            self._reply(400 if 0 < error.status < 500 and error.status not in TRANSIENT else 503, str(error))
        else:
            self._reply(200, "ok")

    def _reply(self, status: int, text: str) -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
