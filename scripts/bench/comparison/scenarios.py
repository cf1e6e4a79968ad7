"""The conditions under which the contenders are measured."""

from dataclasses import dataclass
from typing import Literal

from .contenders import BrokerName

_PAIR = ("platform", "celery")
_ALONE = ("platform",)
_OTHERS = ("taskiq", "rq", "celery-shipped", "dramatiq-shipped", "taskiq-shipped", "rq-shipped")
_SETTINGS = ("platform-warning", "platform-prefetch", "platform-encrypted", "platform-fsync")


@dataclass(frozen=True)
class Scenario:
    """A broker, a network delay and a worker size, with the contenders that run there."""

    kind: Literal["throughput", "calls", "latency", "publish"]
    broker: BrokerName
    #: Milliseconds that the proxy adds to a round trip. With 0, there is no proxy.
    delay: int
    #: Processes of each worker.
    processes: int
    contenders: tuple[str, ...] = _PAIR
    rounds: int = 1
    #: Further contenders, which run only in the first round.
    once: tuple[str, ...] = ()
    #: The contender that ratios refer to, or None if the scenario is compared with other scenarios.
    baseline: str | None = "celery"
    #: Bytes of the task's argument.
    payload: int = 1024
    #: Milliseconds that the task sleeps.
    duration: int = 0
    workers: int = 1
    #: Queues that a worker consumes. All but one are empty.
    queues: int = 1
    #: Whether Celery Platform is measured until all its processes have been replaced.
    recycles: bool = False


SCENARIOS = {
    "redis": Scenario("throughput", "Redis", 1, 16, (*_PAIR, "dramatiq"), rounds=5, once=_OTHERS, recycles=True),
    "rabbitmq": Scenario("throughput", "RabbitMQ", 2, 16, rounds=5, once=("celery-events", "celery-shipped")),
    "redis-loopback": Scenario("throughput", "Redis", 0, 4),
    "sentinel": Scenario("throughput", "Sentinel", 0, 4),
    "redis-50ms": Scenario("throughput", "Redis", 1, 16, rounds=3, duration=50),
    "redis-1mb": Scenario("throughput", "Redis", 0, 2, rounds=2, payload=10**6),
    "redis-1-worker": Scenario("throughput", "Redis", 1, 4, _ALONE, baseline=None),
    "redis-4-workers": Scenario("throughput", "Redis", 1, 4, _ALONE, baseline=None, workers=4),
    "redis-10-queues": Scenario("throughput", "Redis", 0, 2, _ALONE, rounds=2, baseline=None, queues=10),
    "redis-100-queues": Scenario("throughput", "Redis", 0, 2, _ALONE, rounds=2, baseline=None, queues=100),
    "redis-settings": Scenario("throughput", "Redis", 0, 2, ("platform", "platform-no-results"), 3, _SETTINGS, baseline="platform"),
    "rabbitmq-settings": Scenario(
        "throughput", "RabbitMQ", 0, 2, ("platform", "platform-prefetch", "platform-fsync"), 3, baseline="platform"
    ),
    "redis-calls": Scenario("calls", "Redis", 0, 1, once=("celery-events",)),
    "rabbitmq-calls": Scenario("calls", "RabbitMQ", 0, 1, once=("celery-events",)),
    "redis-latency": Scenario("latency", "Redis", 1, 4),
    "rabbitmq-latency": Scenario("latency", "RabbitMQ", 1, 4),
    "redis-publish": Scenario("publish", "Redis", 1, 0, rounds=5, once=("celery-events",)),
    "sentinel-publish": Scenario("publish", "Sentinel", 0, 0, rounds=5, once=("celery-events",)),
    "rabbitmq-publish": Scenario("publish", "RabbitMQ", 1, 0, rounds=5, once=("celery-events",)),
}
