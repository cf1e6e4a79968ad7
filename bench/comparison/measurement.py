"""Measures one contender once in one scenario."""

from __future__ import annotations

import shlex
import signal
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from . import fairness, processes
from .brokers import RabbitMQ, Redis
from .contenders import MAX_TASKS_PER_CHILD, Contender
from .deployment import Deployment
from .proxy import delaying_proxy
from .scenarios import Scenario

#: Seconds of warm-up and of measurement for a contender that does not recycle processes.
WARM_UP, WINDOW = 1.0, 4.0
#: Tasks per second that the backlog lasts for. The window of a faster contender ends early.
BACKLOG_RATE = {"Redis": 5000, "RabbitMQ": 2000}
#: Upper limit for the backlog, in bytes of payload.
BACKLOG_BYTES = 300 * 2**20
#: Number of tasks, and seconds between them, for the idle latency.
LATENCY_TASKS, LATENCY_PAUSE = 300, 0.01
#: Timed calls of `.delay()`, and earlier calls that connect and declare the queue.
PUBLISHES, FIRST_PUBLISHES = 30, 3


@dataclass(frozen=True)
class Options:
    """The choices of the command line that affect a measurement."""

    #: The directory that contains the runtime package.
    source: Path
    #: The virtual environment of the other libraries.
    peers: Path
    #: A fixed window for all contenders, which need not include process recycling.
    seconds: float | None = None
    #: A command that runs during the window, with `{pid}` for the worker's main process.
    attach: str | None = None


class Bench:
    """Starts each broker on first use. `stack` stops them."""

    def __init__(self, stack: ExitStack, options: Options) -> None:
        self._stack, self._options = stack, options
        self._brokers: dict[tuple[str, bool], Redis | RabbitMQ] = {}

    def measure(self, scenario: Scenario, contender: Contender) -> dict[str, float]:
        """Return the measured values by name. Raises UnfairComparison if the contender's effective settings are wrong."""
        broker = self._broker(scenario, contender)
        broker.reset()
        with ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            deployment = Deployment(contender, scenario, broker, directory, self._options.source, self._options.peers)
            proxy = stack.enter_context(delaying_proxy(broker.port, scenario.delay / 1000)) if scenario.delay else None
            port = proxy.port if proxy else broker.port
            values = {"round_trip_ms": _round_trip(broker, port) * 1000}
            if scenario.kind == "throughput":
                return values | _throughput(deployment, port, [proxy.pid] if proxy else [], self._options)
            return values | (_latency if scenario.kind == "latency" else _publish)(deployment, port)

    def _broker(self, scenario: Scenario, contender: Contender) -> Redis | RabbitMQ:
        key = scenario.broker, contender.tls
        if key not in self._brokers:
            directory = Path(self._stack.enter_context(tempfile.TemporaryDirectory()))
            is_redis = scenario.broker == "Redis"
            self._brokers[key] = Redis(self._stack, directory, contender.tls) if is_redis else RabbitMQ(self._stack, directory)
        return self._brokers[key]


def _round_trip(broker: Redis | RabbitMQ, port: int) -> float:
    with ExitStack() as stack:
        ping, durations = broker.pinger(stack, port), []
        for _ in range(15):
            start = time.monotonic()
            ping()
            durations.append(time.monotonic() - start)
    return statistics.median(durations)


def _fill(deployment: Deployment, count: int) -> None:
    contender, broker = deployment.contender, deployment.broker
    # A ciphertext is bound to its task's id, so it cannot be copied.
    with deployment.producer(broker.port, count if contender.encrypted else 1):
        if not contender.encrypted:
            broker.multiply(count)
        broker.persist(contender)
        fairness.check_durability(contender, deployment.scenario.broker, broker.durability())


@contextmanager
def _checked_worker(deployment: Deployment, port: int, backlog: int) -> Iterator[tuple[int, int]]:
    """Run a worker on a filled queue. Return its process id, and the number of messages that it prefetched."""
    contender, held = deployment.contender, 0

    def inspect(settings: list[dict[str, object]]) -> None:
        nonlocal held
        for observed in settings:
            fairness.check_process(contender, observed)
        # Time for a worker that prefetches or acknowledges too much to do so.
        time.sleep(0.3)
        waiting, held = deployment.broker.counts(contender.library)
        fairness.check_delivery(contender, deployment.scenario.processes, backlog, waiting, held)

    _fill(deployment, backlog)
    with deployment.worker(port, inspect) as pid:
        yield pid, held


@contextmanager
def _attached(command: str | None, pid: int) -> Iterator[None]:
    if command is None:
        yield
        return
    with subprocess.Popen(shlex.split(command.replace("{pid}", str(pid)))) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGINT)


def _throughput(deployment: Deployment, port: int, proxies: list[int], options: Options) -> dict[str, float]:
    contender, scenario, broker = deployment.contender, deployment.scenario, deployment.broker
    seconds = options.seconds or WINDOW
    # A whole number of process lifetimes contains the long-run share of recycling. Two processes would finish one lifetime too soon.
    lifetimes = max(scenario.processes, 4) * MAX_TASKS_PER_CHILD
    by_count = contender.platform is not None and options.seconds is None and 2 * lifetimes * scenario.payload < BACKLOG_BYTES
    # The window ends before the queue runs dry, when some processes would be idle.
    margin = 100 * scenario.processes
    timed_backlog = min(int(BACKLOG_RATE[scenario.broker] * (WARM_UP + seconds)), BACKLOG_BYTES // scenario.payload)
    backlog = lifetimes + 2 * margin if by_count else timed_backlog + margin
    peak = 0
    memory: list[float] = []

    def snapshot() -> tuple[float, ...]:
        worker = processes.cpu_seconds(processes.session(pid), exited_children=True)
        return time.monotonic(), deployment.started(), worker, processes.cpu_seconds([pid]), processes.cpu_seconds(proxies)

    def is_warm() -> bool:
        started = deployment.started()
        if by_count:
            return started >= margin
        # Taskiq as shipped opens a connection for each prefetched message when it first acknowledges them, which takes seconds.
        return started >= 2 * prefetched and (started >= backlog / 4 or time.monotonic() >= released + WARM_UP)

    def is_finished() -> bool:
        nonlocal peak
        # RabbitMQ enforces the prefetch limit itself, and asking it is expensive.
        if isinstance(broker, Redis):
            peak = max(peak, broker.counts(contender.library).unacknowledged)
        started = deployment.started()
        # At the end of the window, recycled processes are new and share more memory than usual.
        if by_count and not memory and started >= lifetimes * 0.8:
            memory.append(processes.pss_mib(processes.session(pid)))
        return started >= backlog - margin or (not by_count and time.monotonic() >= first[0] + seconds and started > first[1])

    with _checked_worker(deployment, port, backlog) as (pid, prefetched):
        released = time.monotonic()
        deployment.wait("the warm-up", is_warm)
        with _attached(options.attach, pid):
            first = snapshot()
            deployment.wait("the end of the window", is_finished, seconds=max(120, seconds))
            elapsed, tasks, worker_cpu, main_cpu, proxy_cpu = (after - before for before, after in zip(first, snapshot(), strict=True))
        memory.append(processes.pss_mib(processes.session(pid)))
    starts = deployment.starts()
    recycled = len({start.pid for start in starts}) - scenario.processes
    fairness.check_peak(contender, scenario.processes, peak)
    if by_count:
        fairness.require(contender, {"recycling": recycled > 0}, {"recycling": True})
    if isinstance(broker, Redis):
        fairness.require(contender, {"results in Redis": broker.has_results()}, {"results in Redis": contender.stores_results})
    # A fast worker can empty the queue between two polls. Its idle time does not count.
    elapsed = min(elapsed, max(start.time for start in starts) - first[0])
    cpu = {"worker_cpu_us": worker_cpu, "main_cpu_us": main_cpu, "proxy_cpu_us": proxy_cpu}
    values = {"rate": tasks / elapsed, "seconds": elapsed, "pss_mib": max(memory), "recycled": recycled, "peak_held": peak}
    return values | {name: used / tasks * 1e6 for name, used in cpu.items()}


def _latency(deployment: Deployment, port: int) -> dict[str, float]:
    backlog = 4 * deployment.scenario.processes
    count = FIRST_PUBLISHES + LATENCY_TASKS
    with _checked_worker(deployment, port, backlog):
        deployment.wait("an empty queue", lambda: deployment.started() >= backlog)
        with deployment.producer(port, count, LATENCY_PAUSE):
            deployment.wait("all tasks", lambda: deployment.started() >= backlog + count)
    starts = sorted(deployment.starts(), key=lambda start: start.sent)[-LATENCY_TASKS:]
    percentiles = statistics.quantiles([(start.time - start.sent) * 1000 for start in starts], n=100)
    return {"p50_ms": percentiles[49], "p99_ms": percentiles[98]}


def _publish(deployment: Deployment, port: int) -> dict[str, float]:
    deployment.broker.persist(deployment.contender)
    with deployment.producer(port, FIRST_PUBLISHES + PUBLISHES) as durations:
        fairness.check_durability(deployment.contender, deployment.scenario.broker, deployment.broker.durability())
    return {"publish_ms": statistics.median(durations[FIRST_PUBLISHES:]) * 1000}
