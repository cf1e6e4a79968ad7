"""The conditions under which the contenders are measured. The default scenarios are chosen to fit in 12 minutes on two cores."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from .contenders import BrokerName

PEERS = ("taskiq", "dramatiq", "rq")
_SHIPPED = tuple(f"{name}-shipped" for name in PEERS)
_PAIR = ("platform", "celery")
_VARIANTS = ("platform", "platform-prefetch", "platform-results", "platform-encrypted", "platform-tls", "platform-fsync")


@dataclass(frozen=True)
class Scenario:
    """A broker, a network delay and a worker size, with the contenders that run there."""

    kind: Literal["throughput", "latency", "publish"]
    broker: BrokerName
    #: Milliseconds that the proxy adds to a round trip. With 0, there is no proxy.
    delay: int
    processes: int
    contenders: tuple[str, ...] = _PAIR
    rounds: int = 1
    #: The contender that ratios refer to.
    baseline: str = "celery"
    #: Bytes of the task's argument.
    payload: int = 1024
    #: Whether only `--extras` or `--scenarios` selects it.
    extra: bool = False


SCENARIOS = {
    "redis-1ms-16": Scenario("throughput", "Redis", 1, 16, (*_PAIR, *PEERS, *_SHIPPED), rounds=3),
    "redis-1ms-16-site": Scenario("throughput", "Redis", 1, 16, ("platform-site", "celery-site"), baseline="celery-site"),
    "redis-0ms-16": Scenario("throughput", "Redis", 0, 16),
    "redis-2ms-16": Scenario("throughput", "Redis", 2, 16),
    "redis-0ms-2": Scenario("throughput", "Redis", 0, 2, rounds=3),
    "redis-1ms-2": Scenario("throughput", "Redis", 1, 2),
    "rabbitmq-2ms-16": Scenario("throughput", "RabbitMQ", 2, 16, (*_PAIR, "celery-events"), rounds=3),
    "rabbitmq-0ms-2": Scenario("throughput", "RabbitMQ", 0, 2, (*_PAIR, "dramatiq", "dramatiq-shipped")),
    "redis-latency": Scenario("latency", "Redis", 1, 16, (*_PAIR, *PEERS)),
    "rabbitmq-latency": Scenario("latency", "RabbitMQ", 1, 16),
    "redis-publish": Scenario("publish", "Redis", 20, 0, rounds=3),
    "rabbitmq-publish": Scenario("publish", "RabbitMQ", 20, 0, rounds=3),
    "redis-100kib": Scenario("throughput", "Redis", 0, 2, (*_PAIR, *PEERS), rounds=3, payload=100 * 1024, extra=True),
    "redis-settings": Scenario("throughput", "Redis", 0, 2, _VARIANTS, rounds=3, baseline="platform", extra=True),
    "rabbitmq-settings": Scenario("throughput", "RabbitMQ", 0, 2, _VARIANTS[:2], rounds=3, baseline="platform", extra=True),
}
