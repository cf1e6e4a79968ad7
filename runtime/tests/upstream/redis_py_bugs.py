"""Bugs in redis-py. A script returns each error reply, so that the server's role and state stay as they are."""

from __future__ import annotations

import kombu
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry


def redis_read_response(redis_url: str) -> bool:
    """The connection to a demoted primary is reused after a READONLY error."""
    client = _connect(redis_url)
    connection_id = client.client_id()
    _provoke(client, "READONLY You can't write against a read only replica.")
    return client.client_id() == connection_id


def redis_busy(redis_url: str) -> bool:
    """BUSY or MISCONF is not among the errors after which a worker reconnects."""
    client, recoverable = _connect(redis_url), kombu.Connection(redis_url).connection_errors
    assert isinstance(_provoke(client, "LOADING Redis is loading the dataset in memory"), recoverable)
    replies = ("BUSY Redis is busy running a script.", "MISCONF Errors writing to the AOF file: No space left on device")
    return not all(isinstance(_provoke(client, reply), recoverable) for reply in replies)


def _connect(redis_url: str) -> redis.Redis:
    return redis.Redis.from_url(redis_url, retry=Retry(NoBackoff(), 0))


def _provoke(client: redis.Redis, reply: str) -> redis.RedisError:
    try:
        client.eval("return redis.error_reply(ARGV[1])", 0, reply)
    except redis.RedisError as error:
        if reply.partition(" ")[2] not in str(error):
            raise
        return error
    raise AssertionError(f"No exception for the reply {reply!r}")
