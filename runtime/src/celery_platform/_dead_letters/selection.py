"""Selects the dead letter store for a broker."""

from __future__ import annotations

from celery import Celery

from celery_platform._dead_letters.rabbitmq_store import RabbitStore
from celery_platform._dead_letters.redis_store import RedisStore
from celery_platform._dead_letters.store import Store
from celery_platform.settings import Settings


def store_for(app: Celery, settings: Settings) -> Store | None:
    """Return the store for the configured broker, or None if the broker has no storage (memory://)."""
    if settings.uses_redis_broker:
        return RedisStore(app, settings.dead_letters_expire, settings.dead_letters_max)
    return RabbitStore(app, settings.dead_letters_expire, settings.dead_letters_max) if settings.uses_rabbitmq else None
