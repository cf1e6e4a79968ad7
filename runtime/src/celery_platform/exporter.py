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
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from celery import Celery
from prometheus_client import CollectorRegistry, ProcessCollector, disable_created_metrics, generate_latest
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4
from prometheus_client.metrics_core import GaugeMetricFamily, Metric

from celery_platform import broker_state, deprecated
from celery_platform.broker_state import Look
from celery_platform.event_metrics import Events, receive
from celery_platform.queues import DEAD_LETTERS
from celery_platform.settings import Settings
from celery_platform.systemd import notify

deprecated.forward(__name__)

logger = logging.getLogger(__name__)

#: Seconds that a client has for its request.
CLIENT_TIMEOUT = 10


class Collector:
    """Collects metrics from the broker, when Prometheus asks, and from events."""

    def __init__(self, look: Callable[[], Look], events: Events) -> None:
        self.ask = look
        self.events = events
        self._lock = threading.Lock()
        self._asked: Future[Look] | None = None
        self._up = True
        self._errors: dict[str, str] = {}

    def look(self) -> Look | None:
        """Return what the broker tells, or None if it does not in time; a look that hangs is waited for again by the next."""
        with self._lock:
            asked = self._asked
            if asked is None or asked.done():
                asked = self._asked = Future()
                threading.Thread(target=self._look, args=(asked,), daemon=True, name="look").start()
        try:
            look, error = asked.result(broker_state.LOOK_TIMEOUT), ""
        except Exception as problem:
            look, error = None, f"{type(problem).__name__}: {problem}"
        if self._up != (look is not None):
            self._up = look is not None
            logger.warning("The broker is reachable again" if self._up else "The broker is unreachable: %s", *([error] if error else []))
        if look is not None:
            for queue, reason in look.errors.items() - self._errors.items():
                logger.warning("Cannot read the length of queue %s: %s", queue, reason)
            self._errors = look.errors
        return look

    def _look(self, asked: Future[Look]) -> None:
        try:
            asked.set_result(self.ask())
        except Exception as error:
            asked.set_exception(error)

    def collect(self) -> Iterator[Metric]:
        """Yield all that is not counted event by event."""
        begun = time.monotonic()
        look = self.look()
        yield _gauge("celery_broker_up", "Whether the broker is reachable (1) or not (0).", [], [((), look is not None)])
        if look:
            yield _gauge("celery_queue_length", "Number of messages waiting in the queue.", ["queue", "priority"], look.lengths.items())
            yield _gauge("celery_queue_consumers", "Number of consumers of the queue.", ["queue"], _by_name(look.consumers))
            text = "On Redis, unacknowledged messages across all queues (empty queue label). On RabbitMQ, running tasks per queue."
            held = self.events.still_running() if look.unacknowledged is None else {"": look.unacknowledged}
            yield _gauge("celery_unacknowledged", text, ["queue"], _by_name(held))
            ended = time.time() - look.first_lease if look.first_lease else 0
            text = "Seconds since the oldest lease expired without its tasks being requeued."
            yield _gauge("celery_ended_lease_seconds", text, [], [((), max(0, ended))])
            text = "Seconds since the oldest running task started, or since the oldest lease expired if that is longer."
            yield _gauge("celery_oldest_unacknowledged_seconds", text, [], [((), max(0, ended, self.events.longest_running()))])
            yield _gauge("celery_scheduled", "Number of scheduled tasks that are not yet due.", ["queue"], _by_name(look.scheduled))
            text = "Unix time at which the next scheduled task is due."
            yield _gauge("celery_next_scheduled_timestamp_seconds", text, ["queue"], _by_name(look.next_scheduled))
            letters = {} if DEAD_LETTERS in look.errors else {"": look.dead_letters}
            yield _gauge("celery_dead_letters", "Number of stored dead letters.", ["queue"], _by_name(letters))
        events, workers = self.events, self.events.known_workers()
        up = {name: worker.up for name, worker in workers.items()}
        active = {name: worker.active if worker.up else 0 for name, worker in workers.items()}
        yield _gauge("celery_worker_up", "Whether the worker is sending heartbeats (1) or not (0).", ["worker"], _by_name(up))
        yield _gauge("celery_worker_tasks_active", "Number of tasks that the worker is running.", ["worker"], _by_name(active))
        for name, text, times in (
            ("celery_queue_last_start", "Unix time at which a task from the queue last started", events.last_start),
            ("celery_queue_last_success", "Unix time at which a task from the queue last succeeded", events.last_success),
        ):
            yield _gauge(f"{name}_timestamp_seconds", f"{text}. Initially the exporter's start time.", ["queue"], _by_name(times))
        text = "Unix time at which the active beat instance last checked its schedule."
        yield _gauge("celery_beat_last_tick_timestamp_seconds", text, ["beat"], _by_name(events.ticks))
        yield _gauge(
            "celery_exporter_last_event_timestamp_seconds",
            "Unix time of the last event, or of the exporter's start if there was none.",
            [],
            [((), events.last)],
        )
        yield _gauge("celery_exporter_collect_seconds", "Seconds spent collecting these metrics.", [], [((), time.monotonic() - begun)])


def _by_name(values: dict[str, Any]) -> list[tuple[tuple[str], float]]:
    return [((name,), value) for name, value in values.copy().items()]


def _gauge(name: str, text: str, labels: list[str], samples: Iterable[tuple[tuple[str, ...], float]]) -> Metric:
    metric = GaugeMetricFamily(name, text, labels=labels)
    for values, value in samples:
        metric.add_metric(values, value)
    return metric


# --- Serving ---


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
    events = Events(settings, registry, workers, most_tasks)
    registry.register(Collector(broker_state.of(app, settings).look, events))
    with Server(address, registry, tls) as server:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: stop.set())
        receiver = threading.Thread(target=receive, args=(app, events.take, stop), daemon=True, name="events")
        receiver.start()
        threading.Thread(target=server.serve_forever, daemon=True, name="server").start()
        notify("READY=1")
        stop.wait()
        notify("STOPPING=1")
        server.shutdown()
        receiver.join(broker_state.ANSWER_TIMEOUT)
