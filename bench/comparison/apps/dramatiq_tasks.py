# mypy: disable-error-code="import-not-found"
"""The application for Dramatiq."""

from __future__ import annotations

import logging
from typing import Any

import dramatiq
import probe

# Dramatiq's command line has no level above INFO.
logging.getLogger().setLevel(logging.WARNING)

if probe.OPTIONS["broker"].startswith("redis"):
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=probe.OPTIONS["broker"])
else:
    from dramatiq.brokers.rabbitmq import RabbitmqBroker

    class QuorumBroker(RabbitmqBroker):
        """Declares quorum queues, for which Dramatiq has no option."""

        def _build_queue_arguments(self, queue_name: str) -> Any:
            return super()._build_queue_arguments(queue_name) | {"x-queue-type": "quorum"}

    url = probe.OPTIONS["broker"]
    broker = QuorumBroker(url=url, confirm_delivery=True) if probe.OPTIONS["equal"] else RabbitmqBroker(url=url)
dramatiq.set_broker(broker)


def _record(sent: float, payload: str) -> None:
    probe.run(sent, _read_settings)


record = dramatiq.actor(_record)
send = record.send


def _read_settings() -> dict[str, object]:
    return {"log_level": probe.log_level("dramatiq"), "stores_results": bool(record.options.get("store_results"))}
