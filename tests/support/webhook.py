"""A receiver of alerts."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest


class Webhook:
    """An HTTP server on the loopback address: it keeps the texts without their backticks, and answers `status` or never finishes."""

    def __init__(self) -> None:
        self.texts: list[str] = []
        self.status = 200
        self.silent = self.dripping = False
        self.requests = 0
        #: Maximum characters of a text, and the status for longer ones.
        self.longest, self.rejection = 10**9, 400
        self.agent = ""
        self.closed = threading.Event()
        webhook = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                webhook.requests += 1
                if webhook.dripping:
                    self.wfile.write(b"HTTP/1.1 200 OK\r\n")
                    with suppress(OSError):
                        while not webhook.closed.wait(0.1):
                            self.wfile.write(b"X-Drop: 1\r\n")
                if webhook.silent or webhook.dripping:
                    webhook.closed.wait()
                    return
                webhook.agent = self.headers["User-Agent"]
                if len(json.loads(body)["text"]) > webhook.longest:
                    self.send_error(webhook.rejection)
                    return
                webhook.texts.append(json.loads(body)["text"].replace("`", ""))
                self.send_response(webhook.status)
                self.send_header("Location", "/elsewhere")
                self.end_headers()

            do_GET = do_POST

            def log_message(self, *_: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}/services/hidden"
        threading.Thread(target=self.server.serve_forever, args=(0.05,), daemon=True).start()

    def all(self) -> str:
        return "\n".join(self.texts)


@pytest.fixture
def webhook() -> Iterator[Webhook]:
    webhook = Webhook()
    yield webhook
    webhook.closed.set()
    webhook.server.shutdown()
    webhook.server.server_close()
