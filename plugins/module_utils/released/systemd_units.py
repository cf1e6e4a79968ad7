"""The released names of `systemd_units`."""

from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemctl import parse_properties
from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemd_units import *
