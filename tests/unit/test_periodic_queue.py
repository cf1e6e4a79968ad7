"""A deploy keeps the RabbitMQ queue in which the successes of periodic tasks wait for beat."""

from ansible_collections.celery_platform.stack.plugins.modules.rabbitmq_definitions import KEYS, strays

from celery_platform._beat.report_store import QUEUE
from celery_platform._legacy.periodic_events import OLD_QUEUE


def test_queue_of_successes_is_not_removed_with_other_queues_that_the_application_declared():
    empty = {kind: [] for kind in KEYS}
    queues = [{"vhost": "shop", "name": name, "durable": True, "arguments": {}} for name in (QUEUE, OLD_QUEUE, "celeryev.other")]
    idle = {"empty": True, "state": "running", "consumers": 0}
    definitions, found = empty | {"temporary": "^celeryev[.].+$"}, empty | {"queues": queues}
    removed, left = strays("shop", definitions, found, lambda _, keys: dict.fromkeys(keys, idle), lambda _, keys: keys)
    assert (removed, left) == ([("queues", ("shop", "celeryev.other"))], [])
