"""A site whose tasks record each run, for tests that interrupt its workers or its broker."""

from __future__ import annotations

from contextlib import AbstractContextManager
from subprocess import Popen
from typing import Any

from support.shop import store_of
from support.sites import Site, wait_for

APPLICATION = """
import os, time
from celery import Celery, signals

app = Celery("shop")

@signals.worker_process_init.connect
def record_process(**_):
    with open("pids", "a") as file:
        print(os.getpid(), file=file)

@app.task(name="note")
def note(name):
    with open("ran", "a") as file:
        file.write(name + "\\n")

@app.task(name="block")
def block(name):
    note(name)
    while not os.path.exists("unblock"):
        time.sleep(0.05)

@app.task(name="fail")
def fail(name):
    note(name)
    raise ValueError(name)

@app.task(name="retry", bind=True)
def retry(self, name):
    note(f"{name}.{self.request.retries}")
    if not self.request.retries:
        raise self.retry(countdown=1)

@app.task(name="parent")
def parent(name):
    note(name)
    note.delay("child")

@app.task(name="crash")
def crash(name):
    note(name)
    os.kill(os.getpid(), 9)
"""


class BusySite:
    """A site with the queues `default` and `mail`. Its broker must already be set."""

    def __init__(self, site: Site) -> None:
        site.set(key_prefix="shop:", queues='["default", "mail"]')
        site.write(APPLICATION)
        self.site, self.app = site, site.producer()

    def worker(self, pool: str, name: str = "one") -> AbstractContextManager[Popen[bytes]]:
        """Run a worker with one slot until the block ends."""
        return self.site.worker(f"--pool={pool}", f"--hostname=celery@{name}")

    def send(self, task: str, *names: str, queue: str = "default") -> list[Any]:
        """Send a task once for each name, and return the results."""
        return [self.app.send_task(task, (name,), queue=queue) for name in names]

    def unblock(self) -> None:
        """Let the `block` tasks finish."""
        (self.site.folder / "unblock").touch()

    def ran(self) -> list[str]:
        """Return the name of each run, in order."""
        file = self.site.folder / "ran"
        return file.read_text().split() if file.exists() else []

    def wait_for(self, *names: str) -> None:
        """Wait until each of these tasks has started."""
        wait_for(f"the tasks {names}", lambda: set(names) <= set(self.ran()), why=lambda: f"{self.ran()}\n{self.site.log()}")

    def wait_for_log(self, text: str, count: int = 1) -> None:
        """Wait until the workers have logged a text `count` times."""
        wait_for(f"{count} times {text!r}", lambda: self.site.log().count(text) >= count, why=self.site.log)

    def waiting(self, queue: str = "default") -> int:
        """Return the number of messages that no worker holds."""
        with self.app.connection_for_read() as connection:
            channel = connection.default_channel
            return int(channel._size(queue) if hasattr(channel, "_size") else channel.queue_declare(queue, passive=True).message_count)

    def dead_letters(self) -> list[tuple[str, str]]:
        """Return the reason and the exception of each dead letter."""
        return [(letter.reason, letter.exception) for letter in store_of(self.app).list()]
