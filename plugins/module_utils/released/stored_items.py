"""The released names of `stored_items`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.formats.layout import SET_ASIDE_INDEX, SET_ASIDE_OWNER, set_aside_key
from ansible_collections.celery_platform.stack.plugins.module_utils.storage.stored_items import *

SET_ASIDE_LISTS = set_aside_key("")
