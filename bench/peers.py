"""Compares this package with bare Celery, Dramatiq, RQ and Taskiq, and its settings with each other: `make bench`.

All run the same task, in two processes, with servers of their own on the loopback address. What Redis holds is written every second, what
RabbitMQ holds is confirmed. Unless its name says otherwise, each acknowledges a task once it has run. They take turns, as what
else the machine does changes with time. The results are written to docs/peers.md.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from checkout import REPOSITORY, SOURCE

from helpers.brokers import running_rabbitmq
from helpers.sentinels import PASSWORD, Servers
from helpers.sites import free_port, wait_for

PAGE = """# Task throughput

`make bench` runs a nearly empty task with Celery Platform, plain Celery, Dramatiq, RQ and Taskiq. Each
library uses two worker processes. The producer, broker and workers share one machine with two CPU cores.

- Redis syncs its append-only file every second, and RabbitMQ confirms every message.
- Tasks are acknowledged after they run, unless the row says otherwise.
- Celery Platform also sends three monitoring events per task, and replaces a worker process after 1,000 tasks. The others do neither.
- The p50 and p99 columns give the latency from publishing a task until it starts.

The libraries run in alternating rounds. The tasks/s column is the median rate, and the ratio column is the median of the per-round ratios.
Rates vary between rounds, so a ratio can differ from the quotient of two rates, even in direction.

![Throughput and latency of each library](peers.svg)
"""
SETTINGS_PAGE = """
## Effect of settings

Each row changes one setting from the defaults. The default configuration appears in both tables, and the difference between
its two rates shows the measurement noise. Treat differences of that size as noise, too.
"""
#: Bytes of a task's argument, by what the table calls them.
SIZES = {"1 KiB": 1024, "100 KiB": 100 * 1024}
#: Tasks of a turn for each size: all at once for the rate; one after the other, with a pause in seconds, for the latency.
TASKS, SINGLE, PAUSE = {"1 KiB": 2000, "100 KiB": 500}, 200, 0.02

#: What all tasks do: tell a Redis of their own how long ago they were sent.
NOTE = """
import os, time
import redis
done = redis.Redis(port=int(os.environ["DONE"]))
def note(sent, payload):
    done.rpush("seconds", time.time() - sent)
"""
SEND = """
import sys, time
from tasks import send
number, size, pause = int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[3])
for _ in range(number):
    send(time.time(), "x" * size)
    time.sleep(pause)
"""
CELERY = """
from celery import Celery
app = Celery("tasks", broker=os.environ.get("BROKER"))
note = app.task(name="note", ignore_result=True)(note)
send = note.delay
"""
LATE = """
app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, broker_transport_options={"confirm_publish": True})
"""
QUORUM = """
app.conf.update(task_default_queue_type="quorum", worker_detect_quorum_queues=True)
"""
DRAMATIQ = """
import dramatiq
dramatiq.set_broker({broker})
note = dramatiq.actor(note)
send = note.send
"""
RQ = """
from rq import Queue
queue = Queue("default", connection=redis.Redis.from_url(os.environ["BROKER"]))
def send(sent, payload):
    queue.enqueue("tasks.note", sent, payload, result_ttl=0)
"""
TASKIQ = """
import asyncio
from taskiq_redis import RedisStreamBroker
broker = RedisStreamBroker(url=os.environ["BROKER"], consumer_id="0")
task = broker.task(task_name="note")(note)
loop = asyncio.new_event_loop()
def send(sent, payload):
    loop.run_until_complete(task.kiq(sent, payload))
"""
CELERY_WORKER = ("celery", "-A", "tasks:app", "worker", "--concurrency=2", "--loglevel=WARNING")
OUR_WORKER = ("celery", "-A", "celery_platform.worker:app", "worker", "--concurrency=2", "--queues=default", "--loglevel=WARNING")
DRAMATIQ_WORKER = ("dramatiq", "tasks", "--processes=2", "--threads=1")


@dataclass(frozen=True, eq=False)
class Contender:
    """A library with its settings: the module of its tasks, and the command that runs its workers."""

    name: str
    broker: str
    tasks: str
    worker: Sequence[str]
    #: Settings of the runtime package; None for who does without it.
    ours: dict[str, str] | None = None
    tls: bool = False
    #: When Redis writes to its disk.
    appendfsync: str = "everysec"


def contenders() -> list[Contender]:
    """Return all libraries, in the order of the table."""
    dramatiq_redis = 'dramatiq.brokers.redis.RedisBroker(url=os.environ["BROKER"])'
    dramatiq_rabbitmq = 'dramatiq.brokers.rabbitmq.RabbitmqBroker(url=os.environ["BROKER"], confirm_delivery=True)'
    taskiq_worker = ("taskiq", "worker", "tasks:broker", "--workers=2", "--max-threadpool-threads=1", "--ack-type=when_executed")
    return [
        Contender("Celery Platform", "Redis", CELERY, OUR_WORKER, {}),
        Contender("plain Celery", "Redis", CELERY + LATE, CELERY_WORKER),
        Contender("plain Celery, early acknowledgement", "Redis", CELERY, CELERY_WORKER),
        Contender("Dramatiq", "Redis", "import dramatiq.brokers.redis\n" + DRAMATIQ.format(broker=dramatiq_redis), DRAMATIQ_WORKER),
        Contender("RQ", "Redis", RQ, ("rq", "worker-pool", "default", "--num-workers=2", "--logging-level=WARNING", "--url=$BROKER")),
        Contender("Taskiq", "Redis", TASKIQ, taskiq_worker),
        Contender("Celery Platform", "RabbitMQ", CELERY, OUR_WORKER, {}),
        Contender("plain Celery", "RabbitMQ", CELERY + LATE + QUORUM, CELERY_WORKER),
        Contender("plain Celery, classic queue", "RabbitMQ", CELERY + LATE, CELERY_WORKER),
        Contender(
            "Dramatiq, classic queue",
            "RabbitMQ",
            "import dramatiq.brokers.rabbitmq\n" + DRAMATIQ.format(broker=dramatiq_rabbitmq),
            DRAMATIQ_WORKER,
        ),
    ]


def variants(key: str) -> list[Contender]:
    """Return this package as it is shipped, and with one setting changed; `key` encrypts."""
    with_results = CELERY.replace(", ignore_result=True", "")
    return [
        Contender("defaults", "Redis", CELERY, OUR_WORKER, {}),
        Contender("prefetch of 4 for each process", "Redis", CELERY, OUR_WORKER, {"prefetch_multiplier": "4"}),
        Contender("results stored", "Redis", with_results, OUR_WORKER, {"result_backend": "$BROKER"}),
        Contender("encrypted", "Redis", CELERY, OUR_WORKER, {"encryption": "on", "encryption_keys": key}),
        Contender("TLS", "Redis", CELERY, OUR_WORKER, {"tls_ca_file": "$CA"}, tls=True),
        Contender("appendfsync always", "Redis", CELERY, OUR_WORKER, {}, appendfsync="always"),
        Contender("defaults", "RabbitMQ", CELERY, OUR_WORKER, {}),
        Contender("prefetch of 4 for each process", "RabbitMQ", CELERY, OUR_WORKER, {"prefetch_multiplier": "4"}),
    ]


@dataclass
class Measured:
    """Results of all turns: tasks a second, and milliseconds from sending to running."""

    rates: list[float] = field(default_factory=list)
    latencies: list[float] = field(default_factory=list)


class Bench:
    """The servers, and a folder with the programs of the others."""

    def __init__(self, folder: Path, plain: Servers, encrypted: Servers, rabbitmq: tuple[int, Callable[..., str]]) -> None:
        self.folder, self.ca = folder, encrypted.ca
        self.rabbitmq_port, self.rabbitmqctl = rabbitmq
        #: Redis without and with TLS.
        self.ports = {False: plain.redis(appendonly="yes"), True: encrypted.redis(appendonly="yes")}
        self.redis = {tls: servers.client(self.ports[tls]) for tls, servers in ((False, plain), (True, encrypted))}
        self.done_port = plain.redis()
        self.done = plain.client(self.done_port)
        uv, self.peers = Path(sys.executable).with_name("uv"), folder / "peers"
        subprocess.run([uv, "venv", "--quiet", f"--python={sys.executable}", self.peers], check=True)
        needs = Path(__file__).with_name("requirements.txt")
        subprocess.run([uv, "pip", "install", "--quiet", f"--python={self.peers}/bin/python", "-r", needs], check=True)

    def turn(self, contender: Contender, size: str, measured: Measured) -> None:
        """Run one of them once."""
        server = self.redis[contender.tls]
        server.flushall()
        server.config_set("appendfsync", contender.appendfsync)
        self.done.flushall()
        if contender.broker == "RabbitMQ":
            # The same queues may be of another type.
            if "bench" in self.rabbitmqctl("list_vhosts").split():
                self.rabbitmqctl("delete_vhost", "bench")
            self.rabbitmqctl("add_vhost", "bench")
            self.rabbitmqctl("set_permissions", "-p", "bench", "guest", ".*", ".*", ".*")
        folder = Path(tempfile.mkdtemp(dir=self.folder))
        (folder / "tasks.py").write_text(NOTE + contender.tasks)
        (folder / "send.py").write_text(SEND)
        broker = self._broker(contender)
        environment = os.environ | {"DONE": str(self.done_port), "BROKER": broker, "PYTHONPATH": str(folder)}
        programs = self.peers / "bin" if contender.worker[0] != "celery" else Path(sys.executable).parent
        sender = dict(environment)
        if contender.ours is not None:
            environment |= self._settings(contender, folder)
            sender = environment | {"CELERY_LOADER": "celery_platform.producer:Loader"}

        def send(number: int, pause: float) -> None:
            command = [programs / "python", "send.py", str(number), str(SIZES[size]), str(pause)]
            subprocess.run(command, cwd=folder, env=sender, check=True)

        def finished(number: int) -> bool:
            return self.done.llen("seconds") >= number

        send(TASKS[size], 0)
        command = [str(programs / contender.worker[0]), *(part.replace("$BROKER", broker) for part in contender.worker[1:])]
        with (folder / "worker.log").open("wb") as log:
            worker = subprocess.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log, start_new_session=True)
            try:
                # Its start does not count.
                wait_for(f"{contender.name}: the first tasks", lambda: finished(TASKS[size] // 10), seconds=60, every=0.002)
                first, begun = self.done.llen("seconds"), time.monotonic()
                wait_for(f"{contender.name}: all tasks", lambda: finished(TASKS[size]), seconds=300, every=0.002)
                measured.rates.append((TASKS[size] - first) / (time.monotonic() - begun))
                self.done.flushall()
                send(SINGLE, PAUSE)
                wait_for(f"{contender.name}: single tasks", lambda: finished(SINGLE), seconds=60)
                measured.latencies += [float(text) * 1000 for text in self.done.lrange("seconds", 0, -1)]
            finally:
                worker.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    worker.wait(10)
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(worker.pid, signal.SIGKILL)
                worker.wait()

    def _broker(self, contender: Contender) -> str:
        """Return the broker's URL, with its password."""
        if contender.broker == "RabbitMQ":
            return f"amqp://guest:guest@127.0.0.1:{self.rabbitmq_port}/bench"
        return f"rediss://:{PASSWORD}@127.0.0.1:{self.ports[True]}/0" if contender.tls else f"redis://127.0.0.1:{self.ports[False]}/0"

    def _settings(self, contender: Contender, folder: Path) -> dict[str, str]:
        """Return the environment of the runtime package; write its secrets."""
        url = re.sub(r":\w+@", "@" if contender.broker == "RabbitMQ" else "", self._broker(contender))
        secrets = {"broker_password": "guest"} if contender.broker == "RabbitMQ" else {"broker_password": PASSWORD} if contender.tls else {}
        values = {"application": "tasks:app", "queues": '["default"]', "broker_url": url}
        for name, value in (contender.ours or {}).items():
            (secrets if name == "encryption_keys" else values)[name] = value.replace("$BROKER", url).replace("$CA", str(self.ca))
        (folder / "credentials").mkdir()
        for name, secret in secrets.items():
            (folder / "credentials" / name).write_text(secret)
        found = {f"CELERY_PLATFORM_{name.upper()}": value for name, value in values.items()}
        return found | {"CREDENTIALS_DIRECTORY": str(folder / "credentials"), "PYTHONPATH": f"{folder}:{SOURCE}"}


def table(results: dict[Contender, dict[str, Measured]], beside: str) -> str:
    """Return the results as Markdown; ratios are those to the one named `beside` on the same broker, turn by turn."""
    lines = [f"| | broker | argument | tasks/s | {beside} = 1 | p50 | p99 |", "|---|---|---|---|---|---|---|"]
    ones = {contender.broker: measured for contender, measured in results.items() if contender.name == beside}
    for contender, sizes in results.items():
        for size, measured in sizes.items():
            pairs = zip(measured.rates, ones[contender.broker][size].rates, strict=True)
            ratio = statistics.median(rate / other for rate, other in pairs)
            quantiles = statistics.quantiles(measured.latencies, n=100)
            numbers = f"{statistics.median(measured.rates):.0f} | {ratio:.2f} | {quantiles[49]:.1f} ms | {quantiles[98]:.1f} ms"
            lines.append(f"| {contender.name} | {contender.broker} | {size} | {numbers} |")
    return "\n".join(lines)


def draw(results: dict[Contender, dict[str, Measured]], file: Path) -> None:
    """Draw rates and latencies of the smaller argument."""
    import matplotlib.pyplot as plt  # of requirements-drill.txt, which tests do without

    names = [f"{contender.name} ({contender.broker})" for contender in results]
    measured = [sizes["1 KiB"] for sizes in results.values()]
    colours = ["#2b6cb0" if name.startswith("Celery Platform") else "#a0aec0" for name in names]
    figure, (left, right) = plt.subplots(1, 2, figsize=(11, 4), sharey=True, layout="constrained")
    left.barh(names, [statistics.median(one.rates) for one in measured], color=colours)
    left.set(title="Tasks per second with two processes", xlabel="higher is better")
    left.invert_yaxis()
    right.barh(names, [statistics.quantiles(one.latencies, n=100)[98] for one in measured], color=colours)
    right.set(title="p99 latency from publish to start", xlabel="milliseconds; lower is better")
    figure.savefig(file, metadata={"Date": None})


def main() -> None:
    """Let all take turns; print the table, and write it with its plot."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--turns", type=int, default=3)
    arguments = parser.parse_args()
    from celery_platform._serialization.keyring import generate_key

    libraries: dict[Contender, dict[str, Measured]] = {one: {size: Measured() for size in SIZES} for one in contenders()}
    settings = {one: {"1 KiB": Measured()} for one in variants(generate_key())}
    everybody = libraries | settings
    port = free_port()
    with tempfile.TemporaryDirectory() as name:
        folders = [Path(name) / part for part in ("plain", "tls", "rabbitmq")]
        for folder in folders:
            folder.mkdir()
        listen = f"listeners.tcp.1 = 127.0.0.1:{port}\n"
        with Servers(folders[0]) as plain, Servers(folders[1], tls=True) as tls, running_rabbitmq(folders[2], listen) as rabbitmqctl:
            bench = Bench(Path(name), plain, tls, (port, rabbitmqctl))
            for turn in range(arguments.turns):
                for contender in everybody if turn % 2 == 0 else reversed(everybody):
                    for size, measured in everybody[contender].items():
                        bench.turn(contender, size, measured)
                        shown = f"{contender.name}, {contender.broker}, {size}"
                        print(f"{shown:<50} {measured.rates[-1]:6.0f} tasks/s", flush=True)
    text = f"{PAGE}\n{table(libraries, 'plain Celery')}\n{SETTINGS_PAGE}\n{table(settings, 'defaults')}\n"
    print(text)
    draw(libraries, REPOSITORY / "docs/peers.svg")
    (REPOSITORY / "docs/peers.md").write_text(text)


if __name__ == "__main__":
    main()
