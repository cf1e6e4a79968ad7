"""The released names of `release_builder`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_packages import NEW_PACKAGE, apt
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.release_builder import *
