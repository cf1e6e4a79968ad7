"""Receives Alertmanager's Slack messages on the loopback address, and passes them on in the format of `alertmanager_webhook`."""

from __future__ import annotations

import html
import json
import os
import re
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from receivers import DeliveryError, Receiver

MAX_BYTES = 2**20


def forward(receiver: Receiver, data: bytes) -> None:
    """Deliver one message. Raises DeliveryError."""
    if receiver.service == "slack":
        receiver.post(data)
        return
    message = json.loads(data)["attachments"][0]
    text = re.sub(r"(?m)^(Resolved: )?\*(.*)\*$", r"\1\2", html.unescape(message["text"]))
    receiver.send(message["title"], text, urgent=message["color"] == "danger")


class Handler(BaseHTTPRequestHandler):
    """Answers as Slack does. Alertmanager counts any other answer as a failure, and repeats the message."""

    timeout = 10

    def do_GET(self) -> None:
        """Report readiness."""
        self._reply(200, "ok")

    def do_POST(self) -> None:
        """Forward a message."""
        receiver = Receiver(Path(os.environ["CREDENTIALS_DIRECTORY"], "webhook").read_text())
        try:
            forward(receiver, self.rfile.read(min(abs(int(self.headers["Content-Length"])), MAX_BYTES)))
        except DeliveryError as error:
            # Alertmanager retries a 5xx at once, and any other status after the group's interval.
            self._reply(400 if 0 < error.status < 500 else 502, str(error))
        else:
            self._reply(200, "ok")

    def _reply(self, status: int, text: str) -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
