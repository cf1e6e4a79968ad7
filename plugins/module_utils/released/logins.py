"""The released names of `logins`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.logins import *
