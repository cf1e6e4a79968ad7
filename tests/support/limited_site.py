"""A site with rate limits, breakers or concurrency limits, observed only through its tasks and its commands."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import accumulate, count
from pathlib import Path
from subprocess import Popen
from typing import Any

from support.sites import Site, cli, wait_for

APPLICATION = """
import os, time
from celery import Celery, signals

app = Celery("shop")

def record(event, id):
    with open("events", "a") as file:
        file.write(f"{event} {id} {time.monotonic()}\\n")

def run(self, tenant=None, *_, seconds=0, retries=0):
    record("start", self.request.id)
    time.sleep(seconds)
    while os.path.exists(f"block-{self.request.id}"):
        time.sleep(0.05)
    record("end", self.request.id)
    if self.name != "free" and os.path.exists("down"):
        raise ConnectionError
    if self.request.retries < retries:
        raise self.retry(countdown=1, max_retries=retries)
    return self.request.retries

call, other, free = (app.task(name=name, bind=True)(run) for name in ("api.call", "api.other", "free"))

def record_signal(signal, sender, request=None, **_):
    record(signal.name, (request or sender.request).id)

if os.path.exists("signals"):
    for name in ("received", "prerun", "postrun", "success", "retry", "failure", "revoked"):
        getattr(signals, f"task_{name}").connect(record_signal)
"""

STORE_LETTERS = """
import sys, time
from celery_platform.worker import app
from celery_platform._dead_letters.model import DeadLetter, Original
from celery_platform._dead_letters.rabbitmq_store import RabbitStore, windowed

def add(id):
    content = dict(body=b"[[], {}, {}]", content_type="application/json", content_encoding="utf-8", properties={})
    original = Original(queue="default", exchange="", routing_key="default", headers=app.amqp.as_task_v2(id, "free").headers, **content)
    error = dict(reason="failed", exception="E", message="", traceback="x" * 1000, runs=1, retries=0, hostname="")
    store.add(DeadLetter(id=id, task="free", original=original, received=time.time(), failed=time.time(), **error))

list(windowed(store := RabbitStore(app), sys.argv[1:], add))
"""


class LimitedSite:
    """A site with the queues `default` and `urgent`, whose limits apply to the tasks `api.*`. Its broker must already be set."""

    def __init__(self, site: Site) -> None:
        site.set(key_prefix="shop:", queues='["default", "urgent"]')
        site.write(APPLICATION)
        self.site, self.app, self._serial = site, site.producer(), count()
        # A subscription to each result would add to the load on Redis.
        self.app.backend.on_task_call = lambda *_: None
        self.file("events").touch()

    def file(self, name: str) -> Path:
        """Return a file that the application reads: `down` makes the limited tasks fail, and `block-ID` blocks one task."""
        return self.site.folder / name

    def limit(self, rate: str = "", slots: int = 0, reset: int = 0) -> None:
        """Replace the limits for later workers. With `reset`, one failure opens a breaker for that many seconds."""
        limits = {"rate_limits": rate, "concurrency_limits": slots, "breakers": reset and {"failures": 1, "reset": reset}}
        self.site.set(**{name: json.dumps({"api.*": value} if value else {}) for name, value in limits.items()})

    @contextmanager
    def worker(self, pool: str = "threads", size: int = 2, *options: str, runtime: Path | None = None) -> Iterator[Popen[bytes]]:
        """Run a worker until the block ends. `runtime` is the directory of another release of the runtime package."""
        environment, current = self.site.environment, self.site.environment["PYTHONPATH"]
        environment["PYTHONPATH"] = f"{runtime}:{current}" if runtime else current
        name = f"--hostname=celery@{next(self._serial)}"
        with self.site.worker(f"--pool={pool}", f"--concurrency={size}", name, "--without-mingle", *options) as worker:
            environment["PYTHONPATH"] = current
            yield worker

    def send(self, number: int, task: str = "api.call", **options: Any) -> list[str]:
        """Send tasks, and return their IDs."""
        return [self.app.send_task(task, **{"task_id": f"{task}-{next(self._serial)}"} | options).id for _ in range(number)]

    def hold(self, number: int, **options: Any) -> list[str]:
        """Send limited tasks, and return their IDs once an unlimited task has overtaken them."""
        ids = self.send(number, **options)
        self.wait_for(self.send(1, "free", queue=options.get("queue")))
        return ids

    def store_dead_letters(self, ids: list[str]) -> None:
        """Store a failed task for each ID in RabbitMQ."""
        self.site.run("python", "-c", STORE_LETTERS, *ids)

    def events(self, ids: Iterable[str] | None = None) -> list[tuple[str, str, float]]:
        """Return the name, the task ID and the time (time.monotonic) of each event of these tasks, or of all tasks."""
        wanted = None if ids is None else set(ids)
        lines = map(str.split, self.file("events").read_text().split("\n")[:-1])
        return [(event, id, float(time)) for event, id, time in lines if wanted is None or id in wanted]

    def started(self, ids: Iterable[str] | None = None) -> list[str]:
        """Return the ID of each run, in order."""
        return [id for event, id, _ in self.events(ids) if event == "start"]

    def start_times(self, ids: Iterable[str] | None = None) -> list[float]:
        """Return the time of each run, in order."""
        return sorted(time for event, _, time in self.events(ids) if event == "start")

    def most_at_once(self, ids: Iterable[str]) -> int:
        """Return the highest number of these tasks that ran at the same time."""
        return max(accumulate({"start": 1, "end": -1}.get(event, 0) for event, _, _ in self.events(ids)))

    def wait_for(self, ids: list[str], event: str = "end") -> None:
        """Wait until each task has recorded an event as often as its ID is listed."""

        def missing() -> Counter[str]:
            return Counter(ids) - Counter(id for name, id, _ in self.events(ids) if name == event)

        wait_for(f"the event {event}", lambda: not missing(), every=0.2, why=lambda: f"{list(missing())[:20]}\n{self.site.log()[-5000:]}")

    def counts(self) -> tuple[int, int, int]:
        """Return the numbers of waiting tasks, scheduled tasks and dead letters that `make status` reports."""
        status = json.loads(self.site.run("python", "-m", "celery_platform.cli", "queues", "--json", check=False).stdout)
        waiting, scheduled = (sum(queue[name] or 0 for queue in status["queues"]) for name in ("waiting", "scheduled"))
        return waiting, scheduled, status["dead_letters"]

    def queue_length(self) -> int:
        """Return the length of the default queue as the application reads it."""
        code = "from celery_platform.worker import app; print(app.connection().default_channel.queue_declare('default', passive=True)[1])"
        return int(self.site.run("python", "-c", code).stdout)

    def command(self, line: str, **options: Any) -> str:
        """Run `celery-platform`, and return its output."""
        return cli(self.site, *line.split(), **options).stdout
