"""The released names of `apt_packages`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.host.apt_packages import *
