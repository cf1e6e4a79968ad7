"""The released names of `build_sandbox`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_sandbox import *
