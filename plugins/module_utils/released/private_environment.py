"""The released names of `private_environment`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.host.private_environment import *
