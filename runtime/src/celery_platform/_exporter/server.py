"""Metrics of a site for Prometheus, taken from its broker and from the events that its services send.

Nothing of the application is needed: events tell names only. Lengths are looked up when Prometheus asks, in a bounded
time. Events that are sent while the exporter has no connection are lost to it: its counters tell of what it saw.
"""

from __future__ import annotations

import logging
import signal
import socket
import socketserver
import ssl
import sys
import threading
from collections.abc import Iterable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from celery import Celery
from prometheus_client import CollectorRegistry, ProcessCollector, disable_created_metrics, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4

from celery_platform._brokers import stats
from celery_platform._core.sd_notify import notify
from celery_platform._exporter.collector import Collector
from celery_platform._exporter.event_metrics import EventMetrics
from celery_platform._exporter.receiver import receive
from celery_platform.settings import Settings

logger = logging.getLogger("celery_platform.exporter")


#: Seconds that a client has for its request.
CLIENT_TIMEOUT = 10


@dataclass(frozen=True)
class Tls:
    """The exporter's certificate and key, and the CA of whoever may ask (None: anybody)."""

    cert: Path
    key: Path
    client_ca: Path | None = None


class Server(ThreadingHTTPServer):
    """Answers Prometheus; a client that does not speak holds up nobody else."""

    daemon_threads = True

    def __init__(self, address: tuple[str, int], registry: CollectorRegistry, tls: Tls | None) -> None:
        self.registry = registry
        self.tls = tls
        self.loaded = 0
        if tls:
            self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self._load(tls)
            if tls.client_ca:
                self.context.load_verify_locations(tls.client_ca)
                self.context.verify_mode = ssl.CERT_REQUIRED
        self.address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        super().__init__(address, Handler)

    def server_bind(self) -> None:
        """Bind, without the look for the host's name in DNS that HTTPServer's does."""
        socketserver.TCPServer.server_bind(self)

    def _load(self, tls: Tls) -> None:
        changed = tls.cert.stat().st_mtime_ns
        if changed != self.loaded:
            self.context.load_cert_chain(tls.cert, tls.key)
            self.loaded = changed

    def get_request(self) -> tuple[Any, Any]:
        """Accept a connection. Its handshake is done by its own thread, with its first read."""
        connection, address = super().get_request()
        connection.settimeout(CLIENT_TIMEOUT)
        if self.tls:
            try:
                self._load(self.tls)
            except (OSError, ssl.SSLError) as error:
                logger.warning("Cannot load the renewed certificate: %s", error)
            connection = self.context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
        return connection, address

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Note a client that was refused, or that went away."""
        logger.info("Request from %s failed: %s", client_address[0], sys.exception())


class Handler(BaseHTTPRequestHandler):
    """Answers one request."""

    server: Server

    def do_GET(self) -> None:
        """Send all metrics."""
        found = self.path.partition("?")[0] == "/metrics"
        # OpenMetrics has no place for a gauge celery_dead_letters beside a counter celery_dead_letters_total.
        body = generate_latest(self.server.registry) if found else b""
        self.send_response(200 if found else 404)
        self.send_header("Content-Type", CONTENT_TYPE_PLAIN_0_0_4)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        """Log no requests."""


def serve(
    app: Celery, settings: Settings, address: tuple[str, int], tls: Tls | None, workers: Iterable[str] = (), most_tasks: int = 100_000
) -> None:
    """Receive events and answer Prometheus until told to stop (SIGTERM, SIGINT).

    Raises:
        OSError: if it cannot listen, or read its certificate.
    """
    disable_created_metrics()  # type: ignore[no-untyped-call]
    registry, stop = CollectorRegistry(), threading.Event()
    ProcessCollector(registry=registry)
    events = EventMetrics(settings, registry, workers, most_tasks)
    registry.register(Collector(stats.poller_for(app, settings).poll, events))
    with Server(address, registry, tls) as server:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: stop.set())
        receiver = threading.Thread(target=receive, args=(app, events.record, stop), daemon=True, name="events")
        receiver.start()
        threading.Thread(target=server.serve_forever, daemon=True, name="server").start()
        notify("READY=1")
        stop.wait()
        notify("STOPPING=1")
        server.shutdown()
        receiver.join(stats.REPLY_TIMEOUT)
