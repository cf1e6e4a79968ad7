"""Runs one contender's producer and worker in a working directory."""

from __future__ import annotations

import fcntl
import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from support.waiting import wait_for

from . import processes
from .brokers import RabbitMQ, Redis
from .contenders import Contender
from .scenarios import Scenario

_APPS = Path(__file__).with_name("apps")
_REQUIREMENTS = Path(__file__).parents[1] / "requirements.txt"
#: Bytes of a line that apps/probe.py writes.
_RECORD_SIZE = 64


class Start(NamedTuple):
    """The start of a task. Times are seconds on the monotonic clock."""

    time: float
    sent: float
    pid: int


def install_peers(environment: Path) -> None:
    """Create or update the virtual environment of the other libraries."""
    uv = Path(sys.executable).with_name("uv")
    if not (environment / "bin/python").exists():
        subprocess.run([uv, "venv", "--quiet", "--clear", f"--python={sys.executable}", environment], check=True)
    # Without bytecode, each of the worker's processes would compile the library.
    options = ["--quiet", "--compile-bytecode", f"--python={environment}/bin/python"]
    subprocess.run([uv, "pip", "install", *options, "-r", _REQUIREMENTS], check=True)


class Deployment:
    """A contender in a scenario. `source` contains the runtime package, and `peers` is the environment of the other libraries."""

    def __init__(
        self, contender: Contender, scenario: Scenario, broker: Redis | RabbitMQ, directory: Path, source: Path, peers: Path
    ) -> None:
        self.contender, self.scenario, self.broker, self.directory, self.source = contender, scenario, broker, directory, source
        self._programs = Path(sys.executable).parent if contender.library == "celery" else peers / "bin"
        self._worker: subprocess.Popen[bytes] | None = None
        for name in ("starts", "settings", "gate", "worker.log"):
            (directory / name).touch()
        secrets = {"broker_password": broker.password}
        if contender.encrypted:
            from celery_platform._serialization.keyring import generate_key

            secrets["encryption_keys"] = generate_key()
        (directory / "credentials").mkdir()
        for name, secret in secrets.items():
            if secret:
                (directory / "credentials" / name).write_text(secret)

    @contextmanager
    def producer(self, port: int, count: int, pause: float = 0) -> Iterator[list[float]]:
        """Publish tasks, and return the seconds that each call took. The producer stays connected until the block ends."""
        arguments = [f"{self.contender.library}_tasks", str(count), str(self.scenario.payload), str(pause)]
        loader = {} if self.contender.platform is None else {"CELERY_LOADER": "celery_platform.producer:Loader"}
        command = [str(self._programs / "python"), str(_APPS / "producer.py"), *arguments]
        environment = self._environment(port) | loader
        with subprocess.Popen(command, cwd=self.directory, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout
            if not (line := process.stdout.readline()):
                raise subprocess.CalledProcessError(process.wait(), command)
            yield json.loads(line)

    @contextmanager
    def worker(self, port: int, inspect: Callable[[list[dict[str, object]]], None]) -> Iterator[int]:
        """Run the worker until the block ends, and return its process id.

        First, `inspect` is called with the settings of all processes while each is blocked in its first task.
        """
        values = {"processes": self.scenario.processes, "broker": self.broker.url(port), "log_level": self.contender.log_level}
        program, *arguments = self.contender.command.format(**values).split()
        command, environment = [str(self._programs / program), *arguments], self._environment(port)
        with (self.directory / "gate").open() as gate, (self.directory / "worker.log").open("wb") as log:
            fcntl.flock(gate, fcntl.LOCK_EX)
            self._worker = subprocess.Popen(command, cwd=self.directory, env=environment, stdout=log, stderr=log, start_new_session=True)
            try:
                self.wait("a task in every process", lambda: len(self._settings()) >= self.scenario.processes)
                inspect(list(self._settings().values()))
                fcntl.flock(gate, fcntl.LOCK_UN)
                yield self._worker.pid
            finally:
                processes.kill_session(self._worker.pid)
                self._worker.wait()

    def wait(self, event: str, condition: Callable[[], object], seconds: float = 30) -> None:
        """Wait for a condition. Raises AssertionError with the worker's log on a timeout, or if the worker exits."""

        def log() -> str:
            return (self.directory / "worker.log").read_text(errors="replace")[-3000:]

        def is_met() -> object:
            assert self._worker is None or self._worker.poll() is None, f"{self.contender.label}: the worker exited.\n{log()}"
            return condition()

        wait_for(f"{self.contender.label}: {event}", is_met, seconds=seconds, why=log)

    def started(self) -> int:
        """Return the number of tasks that have started."""
        return (self.directory / "starts").stat().st_size // _RECORD_SIZE

    def starts(self) -> list[Start]:
        """Return the tasks that have started."""
        lines = (self.directory / "starts").read_text().split("\n")[:-1]
        return [Start(float(time), float(sent), int(pid)) for time, sent, pid in map(str.split, lines)]

    def _settings(self) -> dict[int, dict[str, Any]]:
        return dict(map(json.loads, (self.directory / "settings").read_text().split("\n")[:-1]))

    def _environment(self, port: int) -> dict[str, str]:
        contender, url = self.contender, self.broker.url(port)
        backend = self.broker.url(port, 1) if isinstance(self.broker, Redis) and contender.stores_results else None
        urls = {"broker": url.replace("@", f":{self.broker.password}@"), "backend": backend}
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CELERY_")}
        environment |= {"BENCH_OPTIONS": json.dumps(contender.options(self.scenario.broker) | urls), "PYTHONPATH": str(_APPS)}
        environment |= contender.environment
        if contender.platform is None:
            return environment
        settings = {"application": "celery_tasks:app", "broker_url": url, "result_backend": backend, "tls_ca_file": self.broker.ca_file}
        settings |= {"log_level": contender.log_level, **contender.platform}
        environment |= {f"CELERY_PLATFORM_{name.upper()}": str(value) for name, value in settings.items() if value}
        return environment | {"CREDENTIALS_DIRECTORY": str(self.directory / "credentials"), "PYTHONPATH": f"{_APPS}:{self.source}"}
