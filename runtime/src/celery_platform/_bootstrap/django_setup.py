"""Sets up Django as soon as the application is loaded. Celery does that only in workers and beat, when they import the task modules."""

from __future__ import annotations

import logging
import sys
from contextlib import redirect_stdout
from importlib import import_module

from celery import Celery
from celery.fixups.django import DjangoFixup

from celery_platform._bootstrap import diagnostics
from celery_platform._core import patches

logger = logging.getLogger("celery_platform.configuration")


def _is_service() -> bool:
    return "celery_platform.cli" not in sys.modules and bool({"worker", "beat"} & {*sys.argv[1:]})


def install(app: Celery) -> None:
    """Call `django.setup()` if Celery would. An error is logged now, and raised when the task modules are imported.

    `AppConfig.ready` may query the database, and commands such as `pause` must work while that is down.
    """
    fixup = next((fixup for fixup in app._fixups if isinstance(fixup, DjangoFixup)), None)
    if fixup is None:
        return
    registry, failure = import_module("django.apps").apps, None
    # The application or a management command has set up Django, or is doing so.
    if registry.loading:
        return
    try:
        # LOGGING binds its handlers to the current stream. Only commands reserve standard output for their result.
        with redirect_stdout(sys.__stdout__ if _is_service() else sys.stdout):
            fixup.worker_fixup.django_setup()
    except (Exception, SystemExit) as error:
        failure = error
        logger.warning("Cannot set up Django: %s", diagnostics.describe_error(error))

    def repeat_outcome() -> None:
        if failure:
            raise failure

    patches.DJANGO_SETUP.set(fixup.worker_fixup, repeat_outcome)
