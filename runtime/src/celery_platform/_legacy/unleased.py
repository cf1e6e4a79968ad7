"""Recovers the tasks that workers of version 0.1.0 left unacknowledged in Redis.

Those workers held countdown tasks in memory, without a lease. If one of them lost its connection, for example because the upgrade
restarted Redis, its tasks stay unacknowledged until the visibility timeout expires, however early they are due.
"""

from __future__ import annotations

from typing import Any


def requeue_unleased(channel: Any) -> int:
    """Requeue the unacknowledged messages that have no lease, and return their number.

    Raises:
        redis.RedisError: if Redis is unavailable.
    """
    with channel.conn_or_acquire() as client:
        # A leased entry is backdated by the visibility timeout (_brokers/redis/lua/renew.lua).
        # The second lease period is a margin for concurrent renewals.
        newest_leased = client.time()[0] - channel.visibility_timeout + 2 * channel.lease
        tags = client.zrange(channel.unacked_index_key, newest_leased, "+inf", byscore=True)
        for tag in tags:
            channel.qos.restore_by_tag(tag.decode(), client)
    return len(tags)
