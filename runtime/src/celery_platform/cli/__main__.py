"""The entry point for `python -m celery_platform.cli`."""

from celery_platform.cli import main

main(prog_name="celery-platform")
