"""DOCSTRING."""

from __future__ import annotations

import logging
import math
import time
from typing import Any

from celery import bootsteps
from redis import exceptions

from celery_platform._brokers.redis.keys import tasks_key, times_key
from celery_platform._brokers.redis.leases import LOG_INTERVAL
from celery_platform._brokers.redis.lua import RELEASE
from celery_platform._brokers.redis.priorities import DEFAULT_STEPS, list_key, use_all_lists

logger = logging.getLogger("celery_platform.redis_transport")

#: Seconds between two looks for scheduled tasks that are due, by workers with kombu's own transport.
RELEASE_INTERVAL = 1


def release(channel: Any, queue: str, only_due: bool = False) -> None:
    """Put all scheduled tasks of a queue into it, or only those whose time has come, for workers that do not know of them."""
    keys = [times_key(queue), tasks_key(queue), *(list_key(queue, step, channel.sep) for step in DEFAULT_STEPS)]
    with channel.conn_or_acquire() as client:
        while RELEASE.run(client, [channel.global_keyprefix + key for key in keys], int(only_due)):
            pass


class ReleaseDue(bootsteps.StartStopStep):
    """Part of the consumer of a worker with kombu's own transport: lets it have what is scheduled with this one."""

    requires = ("celery.worker.consumer.tasks:Tasks",)
    timer: Any = None
    told = -math.inf

    def start(self, consumer: Any) -> None:
        """Look again and again for tasks whose time has come."""
        use_all_lists(consumer.task_consumer.channel)
        self.timer = consumer.timer.call_repeatedly(RELEASE_INTERVAL, self._release, (consumer,))

    def stop(self, consumer: Any) -> None:
        """Look no more; the connection is gone."""
        if self.timer:
            self.timer.cancel()

    def _release(self, consumer: Any) -> None:
        for queue in consumer.app.amqp.queues:
            try:
                release(consumer.connection.default_channel, queue, only_due=True)
            except exceptions.ResponseError as error:
                if time.monotonic() - self.told > LOG_INTERVAL:
                    self.told = time.monotonic()
                    logger.error("Cannot move due scheduled tasks to queue %s: %s", queue, error)
