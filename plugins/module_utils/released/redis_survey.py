"""The released names of `redis_survey`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.formats import layout
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.contents import SCAN_COUNT
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.survey import *

PRIORITIES = tuple(layout.list_key("", priority) for priority in layout.PRIORITIES)
