"""Recover the tasks that workers of version 0.1.0 left unacknowledged in Redis.

Those workers held countdown tasks in memory, without a lease. If one of them lost its connection, for example because the upgrade
restarted Redis, its tasks stay unacknowledged until the visibility timeout expires, however early they are due.
"""

from __future__ import annotations

from typing import Any

import click

from celery_platform.console import open_site, read_settings


def requeue_unleased(channel: Any) -> int:
    """Return the unacknowledged messages that have no lease to their queues, and return their number.

    Raises:
        redis.RedisError: if Redis is unavailable.
    """
    with channel.conn_or_acquire() as client:
        # A leased entry is backdated by the visibility timeout (lua/renew.lua). The second lease is a margin for renewals meanwhile.
        newest_leased = client.time()[0] - channel.visibility_timeout + 2 * channel.lease
        tags = client.zrange(channel.unacked_index_key, newest_leased, "+inf", byscore=True)
        for tag in tags:
            channel.qos.restore_by_tag(tag.decode(), client)
    return len(tags)


@click.command("requeue-legacy")
def requeue_legacy() -> None:
    """Requeue the tasks that workers of version 0.1.0 left unacknowledged in Redis.

    A deploy runs this once all workers are upgraded. If a 0.1.0 worker is still running, its tasks will run twice.
    """
    settings = read_settings()
    count = 0
    # With kombu's transport, current workers hold their tasks without a lease too.
    if settings.uses_redis_broker and settings.redis_transport == "atomic":
        with open_site() as (app, _), app.connection_for_write() as connection, connection.channel() as channel:
            count = requeue_unleased(channel)
    click.echo(f"{count} tasks requeued")
