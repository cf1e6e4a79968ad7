"""The released names of `rabbitmq_cli`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import *
