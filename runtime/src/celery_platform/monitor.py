"""The application of `celery-platform exporter` and Flower, which watch the broker and run no task.

That is `celery -A celery_platform.monitor:app flower`. `bare` is what CELERY_PLATFORM_APPLICATION names where the user's own
application is not installed.
"""

from __future__ import annotations

import os
import sys

from celery import Celery

from celery_platform import _moved
from celery_platform._bootstrap import monitor
from celery_platform.exceptions import BadSettings

_moved.forward(__name__)

bare = Celery("monitor")

try:
    app = monitor.load_monitor(bare)
except BadSettings as error:
    print(error, file=sys.stderr)
    sys.exit(os.EX_CONFIG)
