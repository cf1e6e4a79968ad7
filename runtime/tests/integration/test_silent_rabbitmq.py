"""A RabbitMQ node that freezes with its connections open."""

import os
import signal
import time
from contextlib import contextmanager

import pytest
from amqp.exceptions import ConnectionForced

from celery_platform._brokers.rabbitmq.silence import replies


@contextmanager
def frozen(node):
    pid = int(node[1]("eval", "os:getpid().").strip('"'))
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_first_heartbeat_check_after_a_blocked_loop_detects_a_frozen_node(site, restricted_rabbitmq, rabbitmq_node):
    app = site.producer()
    consumer, other = app.connection_for_read(heartbeat=2), app.connection_for_read(transport_options={"reply_timeout": 4})
    other.connect()
    consumer.connect()
    # Unread heartbeats show that the node is alive.
    time.sleep(3.1)
    consumer.heartbeat_check()

    with frozen(rabbitmq_node):
        with pytest.raises(TimeoutError):
            consumer.drain_events(timeout=0.2)
        with pytest.raises(TimeoutError):
            other.channel()
        assert replies.are_late()
        with pytest.raises(ConnectionForced):
            consumer.heartbeat_check()
    consumer.collect()
