"""The released names of `plain_celery`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.formats.plain_layout import PICKLE
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_celery import *
