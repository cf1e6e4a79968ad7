"""The checks of `celery-platform check`."""
