"""Read all tasks of a vhost without delivering them, including those that workers have received but not acknowledged."""

from __future__ import annotations

import base64
import os
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ..formats import recovery_rules as rules
from ..formats.layout import DELAY_PROBES, LANE, OLD_SET_ASIDE_QUEUE, OUTCOMES, TASK_EXCHANGE_PREFIX
from ..rabbitmq import programs
from ..rabbitmq.cli import Rabbit, RabbitError
from ..rabbitmq.erlang import script
from ..rabbitmq.survey import DELAY, DELAY_LEVELS, DELAY_QUEUE, LETTER_QUEUES

#: In the direction in which countdowns travel, so that none moves into a queue that has been read.
DELAY_QUEUES = [f"celery_delayed_{level}" for level in reversed(range(DELAY_LEVELS))]


class Task(NamedTuple):
    """A message. Its `properties` and its `body` are in base64."""

    kind: str
    queue: str
    id: str
    properties: str
    body: str

    @property
    def line(self) -> str:
        """The task's line in a backup."""
        return rules.line(self.kind, queue=self.queue, properties=self.properties, body=self.body)


def _text(field: str) -> str:
    return base64.b64decode(field).decode(errors="replace")


def _task(fields: list[str]) -> Task:
    name, routing_key, id_ = map(_text, fields[:3])
    if DELAY_QUEUE.fullmatch(name):
        kind, queue = rules.SCHEDULED, DELAY.sub("", routing_key)
    elif name == OLD_SET_ASIDE_QUEUE:
        kind, queue = rules.SET_ASIDE, name
    elif lane := LANE.fullmatch(name):
        kind, queue = rules.QUEUED, lane[1]
    else:
        kind, queue = rules.QUEUED, name
    properties, body = fields[3:]
    return Task(kind, queue, id_, properties, body)


def read(rabbit: Rabbit, vhost: str, queues: Sequence[str], found: list[str], only_ids: bool = False) -> Iterator[Task]:
    """Yield each queue's tasks in order. A task that moves meanwhile may occur twice. `found` receives the names of the queues.

    Raises:
        RabbitError: if the node does not answer, or a queue cannot be read.
    """
    program = script(
        programs.PEEK,
        programs.READ_QUEUE,
        programs.SAVE_TASKS,
        VHost=vhost,
        First=DELAY_QUEUES,
        Names=[*queues, OUTCOMES, OLD_SET_ASIDE_QUEUE],
        Ignored=LETTER_QUEUES,
        OnlyIDs=int(only_ids),
        ExchangePrefix=TASK_EXCHANGE_PREFIX,
        LanePattern=f"^{LANE.pattern}$",
    )
    command, environment = [*rabbit.program(), "eval", program], os.environ | {"LC_ALL": "C.UTF-8"}
    with (
        tempfile.TemporaryFile("w+") as errors,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors, env=environment, text=True) as node,  # noqa: S603
    ):
        for line in node.stdout or ():
            tag, *fields = line.rstrip("\n").split(" .")
            if tag == "queue":
                found.append(_text(fields[0]))
            elif tag == "message" and (task := _task(fields)).queue not in DELAY_PROBES.values():
                # Workers store an outcome from any queue.
                yield task._replace(queue=queues[0]) if task.queue == OUTCOMES else task
        if node.wait():
            errors.seek(0)
            subject = f"the queue {found[-1]} of the vhost {vhost}" if found else f"the vhost {vhost}"
            raise RabbitError(f"{subject} cannot be read on {rabbit.node}: {errors.read(500).strip()}")
