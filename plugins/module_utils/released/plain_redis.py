"""The released names of `plain_redis`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.formats.layout import SEPARATOR
from ansible_collections.celery_platform.stack.plugins.module_utils.formats.plain_layout import queue_lists
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_redis import *

SUFFIXES = tuple(queue_lists(""))
