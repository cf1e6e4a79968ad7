"""The released names of `redis_client`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.redis.client import *
