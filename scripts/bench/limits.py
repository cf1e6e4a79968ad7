"""Measures rate limits, circuit breakers and concurrency limits under a backlog.

Every result is a ratio against a control from the same run. Timed turns alternate with their control, because the machine's load
changes. These are the workloads:

- Commands, connections and memory: a gevent worker with 100 slots holds the backlog under a limit of 20/s, and then runs 200 more
  tasks. The commands of that sample, including those in scripts, are extrapolated to the remaining tasks.
- Throughput: an open breaker holds the large backlog while two processes run 400 tasks of another queue. Holding is much slower on
  RabbitMQ, where the worker waits for confirmations.
- Duration: four processes run 200 tasks of 10 ms and store their results.
- Starts: the highest count of the prefork, threads, gevent and solo pools at 20/s. A token can be taken 50 ms early, which allows one
  more start.
- Urgent tasks: bursts of ten arrive at two processes that are busy with bulk tasks of one second.
- Beside slow tasks: two processes have a backlog under a limit of 20/s, followed by unlimited tasks of two seconds.

A concurrency limit lengthens the duration because handing over a slot takes several round trips to Redis.

`--broker rabbitmq --only moves` times replays of dead letters, which CPU time limits, and holding, which the worker's prefetch limits.
"""

import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from bisect import bisect_left
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from uuid import uuid4

import checkout  # noqa: F401
import redis
from celery import Celery

from support.brokers import lasting_redis, running_rabbitmq, virtual_host
from support.limited_site import LimitedSite
from support.released_runtime import released_runtime
from support.sites import Site, free_port, wait_for

#: Tasks per second, and the seconds over which starts are counted.
RATE, WINDOW = 20, 5
POOLS = {"prefork": 4, "threads": 20, "gevent": 500, "solo": 1}
Node = tuple[str, Callable[..., str]]


class Deployment(LimitedSite):
    """An application with its own Redis, and with its own vhost if a RabbitMQ node is given. `runtime` is another release."""

    def __init__(self, stack: ExitStack, node: Node | None, runtime: Path | None) -> None:
        site, port = Site(Path(stack.enter_context(tempfile.TemporaryDirectory()))), free_port()
        stack.enter_context(lasting_redis(port, site.folder))
        self.redis: Any = redis.Redis("127.0.0.1", port)
        self.redis.config_set("save", "")
        self.node, self.results = node, f"redis://127.0.0.1:{port}/0"
        self.broker = stack.enter_context(virtual_host(*node))[0] if node else self.results
        site.set(broker_url=self.broker, result_backend=self.results)
        super().__init__(site)
        if runtime:
            site.environment["PYTHONPATH"] = f"{runtime}:{site.folder}"

    def fill(self, tasks: int) -> None:
        """Queue limited tasks. On Redis they are copies of one message, which saves minutes."""
        id = self.send(tasks if self.node else 1)[0]
        if not self.node:
            (key,) = self.redis.keys("shop:default*")
            text = self.redis.lindex(key, 0).decode()
            template = text.replace(json.loads(text)["properties"]["delivery_tag"], id)
            for start in range(1, tasks, 1000):
                self.redis.lpush(key, *(template.replace(id, str(uuid4())) for _ in range(min(1000, tasks - start))))

    def commands(self) -> int:
        """Return the number of commands that Redis has run, including those in scripts. INFO is the benchmark's own."""
        return sum(stats["calls"] for name, stats in self.redis.info("commandstats").items() if name != "cmdstat_info")

    @contextmanager
    def plain_worker(self) -> Iterator[subprocess.Popen[bytes]]:
        """Run one process of plain Celery with its default settings, and send further tasks to it."""
        self.app = Celery(broker=self.broker, set_as_current=False)
        command = [sys.executable, "-m", "celery", "-A", "shop", "worker", "--concurrency=1", "--loglevel=INFO", "--logfile=worker.log"]
        environment = os.environ | {"CELERY_BROKER_URL": self.broker, "CELERY_RESULT_BACKEND": self.results}
        with subprocess.Popen(command, env=environment, cwd=self.site.folder, stdout=subprocess.DEVNULL) as worker:
            try:
                self.wait_for(self.send(1))
                yield worker
            finally:
                worker.terminate()

    def duration(self, worker: subprocess.Popen[bytes], tasks: int, task: str, **options: Any) -> float:
        """Return the seconds from the first start to the last end of a batch, which is queued while the worker is suspended."""
        self.file("events").write_text("")
        worker.send_signal(signal.SIGSTOP)
        try:
            ids = self.send(tasks, task, **options)
        finally:
            worker.send_signal(signal.SIGCONT)
        self.wait_for(ids)
        times = [at for *_, at in self.events(ids)]
        return max(times) - min(times)


class Cost(NamedTuple):
    """Redis commands per task, and the peaks of Redis' connections and of the worker's memory in MiB."""

    commands: float
    connections: int
    memory: float


def cost(shop: Deployment, backlog: int) -> Cost:
    """Let a gevent worker hold a backlog, and then run a sample of it. A task costs its share of both phases."""
    shop.limit(rate=f"{RATE}/s")
    shop.fill(backlog)
    last, connections = shop.send(1, "free"), []

    def has_started(tasks: int, ids: list[str] | None = None) -> bool:
        connections.append(shop.redis.info("clients")["connected_clients"])
        return len(shop.started(ids)) >= tasks

    queued = shop.commands()
    with shop.worker("gevent", 100) as worker:
        wait_for("the held backlog", partial(has_started, 1, last), seconds=900, every=0.5)
        held, early = shop.commands(), len(shop.started())
        wait_for("the sample", partial(has_started, early + min(200, backlog // 5)), every=0.5)
        running = (shop.commands() - held) / (len(shop.started()) - early)
        peak = Path(f"/proc/{worker.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    return Cost((held - queued + running * (backlog - early)) / backlog, max(connections), int(peak) / 1024)


def paired(numerator: Callable[[], float], denominator: Callable[[], float], pairs: int) -> str:
    """Return the median and the range of the ratios of two measurements, which take turns in going first."""
    ratios = []
    for pair in range(pairs):
        values = {side: side() for side in (numerator, denominator)[:: -1 if pair % 2 else 1]}
        ratios.append(values[numerator] / values[denominator])
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def backlog(deploy: Callable[[], Deployment], options: argparse.Namespace) -> Iterator[str]:
    """Compare the costs of two backlogs, and the throughput of another queue with and without the larger backlog."""
    full, empty = deploy(), deploy()
    tasks = options.rabbitmq_backlog if full.node else options.backlog
    for name, small, large in zip(Cost._fields, cost(deploy(), tasks // 10), cost(full, tasks), strict=True):
        yield f"{name}, backlog of {tasks} against {tasks // 10}: {large / small:.2f} ({large:.0f} and {small:.0f})"
    with ExitStack() as stack:
        turns = []
        for shop in (empty, full):
            shop.limit(reset=60)
            shop.file("down").touch()
            turns.append(partial(shop.duration, stack.enter_context(shop.worker("prefork")), 400, "free", queue="urgent"))
        ratio = paired(turns[0], turns[1], options.pairs)
    yield f"throughput of another queue, {full.counts()[0]} held against none: {ratio}"


def serial(deploy: Callable[[], Deployment], options: argparse.Namespace) -> Iterator[str]:
    """Compare four processes under a concurrency limit of 1 with one process of plain Celery."""
    limited, plain = deploy(), deploy()
    limited.limit(slots=1)
    with limited.worker("prefork", 4) as worker, plain.plain_worker() as control:
        turn = partial(Deployment.duration, tasks=200, task="api.call", kwargs={"seconds": 0.01})
        ratio = paired(partial(turn, limited, worker), partial(turn, plain, control), options.pairs)
    yield f"duration under a limit of 1, against one plain process: {ratio}"


def rate(deploy: Callable[[], Deployment], options: argparse.Namespace) -> Iterator[str]:
    """Count the task starts in the busiest time window of each pool. A window includes both of its ends."""
    allowed = RATE * WINDOW + 1
    for pool, size in POOLS.items():
        shop = deploy()
        shop.limit(rate=f"{RATE}/s")
        ids = shop.send(600, ignore_result=True)
        with shop.worker(pool, size):
            shop.wait_for(ids[: 2 * allowed])
        starts = shop.start_times()
        most = max(bisect_left(starts, start + WINDOW) - index for index, start in enumerate(starts))
        yield f"starts in {WINDOW} s against the rate limit, {pool}: {most / allowed:.2f} ({most} of {allowed})"


def urgent_wait(shop: Deployment) -> float:
    """Return the mean seconds for which a burst of urgent tasks waits. It is sent when a bulk task has just started."""
    before = len(shop.started())
    wait_for("a bulk task", lambda: len(shop.started()) > before, every=0.01)
    sent = time.monotonic()
    shop.wait_for(ids := shop.send(10, "free", queue="urgent"))
    return statistics.mean(shop.start_times(ids)) - sent


def mixed(deploy: Callable[[], Deployment], options: argparse.Namespace) -> Iterator[str]:
    """Measure urgent tasks beside slow, limited tasks, and short, limited tasks ahead of slow tasks. Both saturate two processes."""
    limited, control = deploy(), deploy()
    limited.limit(rate="2/s")
    with limited.worker("prefork"), control.worker("prefork"):
        # The wait depends on the offset between the two processes. The limit of 2/s gives them an offset of 0.5 s, so the control gets the
        # same offset from a pause.
        for shop, offset in ((limited, 0), (control, 0.5)):
            shop.wait_for(shop.send(1, priority=9, kwargs={"seconds": 1}), "start")
            time.sleep(max(0, shop.start_times()[0] + offset - time.monotonic()))
            shop.send(30 * options.pairs, priority=9, kwargs={"seconds": 1})
        wait_for("held tasks", lambda: "Holding tasks" in limited.site.log())
        ratio = paired(partial(urgent_wait, limited), partial(urgent_wait, control), options.pairs)
    yield f"wait of urgent tasks, with a limit on bulk tasks against none: {ratio}"
    shop = deploy()
    shop.limit(rate=f"{RATE}/s")
    ids, later = shop.send(2 * RATE * WINDOW, ignore_result=True), shop.send(20, "free", kwargs={"seconds": 2})
    with shop.worker("prefork"):
        shop.wait_for(later[:1], "start")
        time.sleep(WINDOW)
    since = shop.start_times(later)[0]
    started = sum(since <= start < since + WINDOW for start in shop.start_times(ids))
    yield f"starts beside later slow tasks, against the rate limit: {started / (RATE * WINDOW):.2f}"


def moves(deploy: Callable[[], Deployment], options: argparse.Namespace) -> Iterator[str]:
    """Compare the rates of replaying and of holding on RabbitMQ with those of version 0.5.0."""
    if not (first := deploy()).node:
        return
    released, count = released_runtime(first.site.folder, "4213a177"), options.rabbitmq_backlog

    def replay(runtime: Path | None) -> float:
        shop = deploy()
        shop.store_dead_letters([str(number) for number in range(count)])
        if runtime:
            shop.site.environment["PYTHONPATH"] = f"{runtime}:{shop.site.folder}"
        command, started = [sys.executable, "-m", "celery_platform.cli", "dead-letters", "replay", "--all", "--yes"], time.monotonic()
        subprocess.run(command, env=shop.site.environment, capture_output=True, check=True)
        return time.monotonic() - started

    def hold(size: int, runtime: Path | None) -> float:
        shop = deploy()
        shop.limit(rate="1/h")
        shop.fill(count)
        last = shop.send(1, "free")
        with shop.worker("prefork", size, runtime=runtime):
            wait_for("the last task", lambda: shop.started(last), seconds=900, every=1)
        return float(shop.start_times()[-1] - shop.start_times()[0])

    holds = {f"holding with {size} processes": partial(hold, size) for size in (4, 16)}
    for name, measure in ({"replay": partial(replay)} | holds).items():
        yield f"rate of {name}, against 0.5.0: {paired(partial(measure, released), partial(measure, None), options.pairs)}"


def main() -> None:
    """Print each measurement for each broker."""
    measurements = {function.__name__: function for function in (backlog, serial, rate, mixed, moves)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--broker", choices=("redis", "rabbitmq"), action="append")
    parser.add_argument("--only", choices=measurements, action="append")
    parser.add_argument("--backlog", type=int, default=100_000, help="held tasks on Redis")
    parser.add_argument("--rabbitmq-backlog", type=int, default=10_000, help="held tasks on RabbitMQ, which confirms each to disk")
    parser.add_argument("--pairs", type=int, default=7)
    parser.add_argument("--release", metavar="COMMIT", help="measure the runtime package of a commit instead of the checkout")
    options = parser.parse_args()
    for broker in options.broker or ("redis", "rabbitmq"):
        with ExitStack() as servers:
            node = runtime = None
            if options.release:
                runtime = released_runtime(Path(servers.enter_context(tempfile.TemporaryDirectory())), options.release)
            if broker == "rabbitmq":
                folder, address = Path(servers.enter_context(tempfile.TemporaryDirectory())), f"127.0.0.1:{free_port()}"
                node = f"amqp://guest@{address}", servers.enter_context(running_rabbitmq(folder, f"listeners.tcp.1 = {address}\n"))
            for name in options.only or measurements:
                with ExitStack() as stack:
                    for line in measurements[name](partial(Deployment, stack, node, runtime), options):
                        print(f"{broker}: {line}", flush=True)


if __name__ == "__main__":
    main()
