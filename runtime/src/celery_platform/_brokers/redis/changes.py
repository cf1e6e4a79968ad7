"""Reports a command's change to Redis as done only if it would survive a failover."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from celery import Celery
from kombu.exceptions import OperationalError
from redis import Redis, RedisError

from celery_platform._brokers import writes
from celery_platform._brokers.errors import OutcomeUnknown


class Replicas(NamedTuple):
    """The number of replicas that must confirm a change, and the seconds to wait for them."""

    wanted: int
    timeout: float

    @classmethod
    def of(cls, app: Celery) -> Replicas:
        """Return the requirement of an application's broker."""
        options = app.conf.broker_transport_options
        return cls(options.get("confirm_replicas", 0), options.get("confirm_timeout", 0))

    def problem(self, client: Redis) -> str:
        """Wait for the writes on the client's only connection. Return the problem, or an empty string."""
        try:
            confirmed = client.wait(self.wanted, round(self.timeout * 1000)) if self.wanted else 0
        except RedisError as error:
            return f"the replicas could not be checked: {error}"
        return f"only {confirmed} of {self.wanted} replicas replied within {self.timeout:g} s" if confirmed < self.wanted else ""


def apply(client: Redis, replicas: Replicas, steps: Iterable[int], verb: str) -> int:
    """Run the steps of a change, each of which yields its number of tasks, and return the total. `verb` is a participle, for errors.

    Raises:
        OutcomeUnknown: if Redis did not reply to a step, or too few replicas confirmed the change.
        OperationalError, redis.RedisError: if replicas are missing, or Redis refused a step. A note counts the tasks before it.
    """
    if problem := replicas.problem(client):
        raise OperationalError(f"Nothing was {verb}, because {problem}")
    total = 0
    with writes.noting_progress(lambda: total, verb), writes.unknown_if_interrupted(f"Tasks may have been {verb}"):
        for count in steps:
            total += count
    if total and (problem := replicas.problem(client)):
        raise OutcomeUnknown(f"{total} tasks were {verb}, but a failover may undo that, because {problem}")
    return total
