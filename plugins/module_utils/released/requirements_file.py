"""The released names of `requirements_file`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import *
