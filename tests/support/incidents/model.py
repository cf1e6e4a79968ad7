"""An incident, the deployment that it happens to, and the procedure that tests it."""

from __future__ import annotations

import json
import re
import shlex
import time
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from support.incidents import runbook
from support.waiting import wait_for

BROKERS = ("redis", "rabbitmq")


class Deployment(ABC):
    """One application for each broker. Each has the workers and queues `critical` and `batch`."""

    def __init__(self) -> None:
        #: The brokers of the current incident. Methods without a `broker` argument act on all of them.
        self.brokers: tuple[str, ...] = BROKERS
        #: The IDs of the tasks that must finish, by broker.
        self.accepted: dict[str, set[str]] = defaultdict(set)

    @abstractmethod
    def localize(self, command: str, broker: str) -> str:
        """Replace the runbooks' example names. Return an empty string if the command does not apply to this deployment."""

    @abstractmethod
    def execute(self, command: str) -> tuple[int, str]:
        """Run a localized command, and return its exit status and output."""

    @abstractmethod
    def in_state_directory(self, command: str, broker: str) -> str:
        """Run a shell command in the application's HOME on every running host, and return the output."""

    def type(self, command: str, broker: str = "", fails: bool = False) -> str:
        """Run a command in the runbooks' notation, once for each application if it names one, and return the output."""
        outputs = []
        for localized in filter(None, dict.fromkeys(self.localize(command, name) for name in ([broker] if broker else self.brokers))):
            started = time.monotonic()
            status, output = self.execute(localized)
            print(f"$ {localized}  # exit {status}, {time.monotonic() - started:.0f} s\n{output[-2500:]}", flush=True)
            # redis-cli exits with 0 after an error reply.
            failed = bool(status or (command.startswith("rcli") and re.search(r"NOPERM|NOAUTH|WRONGPASS|\bERR |\bOOM ", output)))
            assert failed == fails, f"{localized} exited with {status}:\n{output[-8000:]}"
            outputs.append(output)
        return "\n".join(outputs)

    def follow(self, page: str, pattern: str, broker: str = "", fails: bool = False) -> str:
        """Run the command in a runbook's Resolution that matches a regular expression."""
        command = runbook.remedy(page, pattern)
        assert self.localize(command, broker or self.brokers[0]), f"This deployment cannot run the remedy: {command}"
        return self.type(command, broker, fails)

    def send(self, broker: str, count: int = 1, **options: Any) -> str:
        """Send tasks with the options of application.send, and remember the accepted IDs. Return the producer's error, if any."""
        arguments = shlex.quote(json.dumps({"count": count, **options}))
        status, output = self.execute(self.localize(f"celery-exec python shop.py {arguments}", broker))
        if status:
            return output or f"exit status {status}"
        (reply,) = map(json.loads, re.findall(r'(?m)^\{"accepted".*', output))
        self.accepted[broker].update(reply["accepted"])
        return str(reply["error"])

    def backlog(self, count: int = 50) -> None:
        """Send tasks that block the workers `critical` until the remedy has ended, or until `release` is called."""
        for broker in self.brokers:
            self.in_state_directory("touch hold", broker)
            error = self.send(broker, count)
            assert not error, error
            wait_for("a running task", lambda broker=broker: self.events("started", broker), every=1)

    def release(self) -> None:
        """Let the tasks of `backlog` finish."""
        for broker in self.brokers:
            self.in_state_directory("rm -f hold", broker)

    def events(self, event: str, broker: str) -> list[tuple[str, float]]:
        """Return the task ID and Unix time of each run that has `started` or `finished`."""
        lines = self.in_state_directory(f"test ! -e {event} || cat {event}", broker).splitlines()
        return [(task_id, float(moment)) for task_id, moment in map(str.split, filter(None, lines))]

    def unfinished(self, broker: str) -> set[str]:
        """Return the accepted IDs that have not finished."""
        return self.accepted[broker] - dict(self.events("finished", broker)).keys()


@dataclass(frozen=True)
class Incident:
    """A row of the suite."""

    name: str
    #: The runbook whose Diagnosis runs during the incident.
    page: str
    #: Sends tasks, breaks the deployment, and asserts that it is broken.
    cause: Callable[[Any], None]
    #: Follows the runbook.
    remedy: Callable[[Any], None]
    brokers: tuple[str, ...] = BROKERS
    #: Matches the diagnostic commands that report this incident by failing. All others must succeed.
    failing: str = "^$"
    #: The number of tasks for each broker that may finish twice, because an acknowledgement or a confirmation was lost.
    duplicates: int = 0

    def __str__(self) -> str:
        return re.sub(r"\W+", "-", self.name.lower())

    def run(self, site: Deployment, record_property: Callable[[str, object], None]) -> None:
        """Cause, diagnose and resolve the incident. Record a table row for each broker, and check the task IDs.

        Recovery lasts from the start of the remedy until all accepted tasks have finished, including one sent after the remedy.
        """
        site.brokers = self.brokers
        self.cause(site)
        assert all(site.accepted[broker] for broker in self.brokers), "The incident must involve tasks."
        for command in runbook.commands(self.page, "Diagnosis"):
            site.type(command, fails=bool(re.search(self.failing, command)))

        started = time.time()
        self.remedy(site)
        site.release()
        for broker in self.brokers:
            wait_for(f"{broker} to accept a task", lambda broker=broker: not site.send(broker), every=1)
        # Lost tasks belong in the table, so the test fails only after recording it.
        with suppress(AssertionError):
            wait_for("all tasks", lambda: not any(map(site.unfinished, self.brokers)), seconds=60, every=1)
        status, report = site.execute(site.localize("celery-stack -e production status", self.brokers[0]) or "true")

        problems = []
        for broker in self.brokers:
            finished, lost = site.events("finished", broker), site.unfinished(broker)
            duplicated = [task_id for task_id, runs in Counter(task_id for task_id, _ in finished).items() if runs > 1]
            seconds = "never" if lost else round(max(moment for _, moment in finished) - started)
            record_property("incident", [self.name, broker, self.page, seconds, len(site.accepted[broker]), len(lost), len(duplicated)])
            if lost or len(duplicated) > self.duplicates:
                problems.append(f"{broker}: lost {sorted(lost)}, duplicated {duplicated}")
        assert not problems, problems
        assert status == 0, report
