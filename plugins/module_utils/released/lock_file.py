"""The released names of `lock_file`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.lock_file import *
