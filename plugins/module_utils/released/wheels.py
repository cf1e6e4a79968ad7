"""The released names of `wheels`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.wheels import *
