"""The application of a host. Each module has one subject, and templates read them all as `__celery_app`."""

from __future__ import annotations

from dataclasses import dataclass

from .commands import Commands
from .files import Files
from .release import Release
from .runtime import Runtime


@dataclass(frozen=True)
class CeleryApp(Runtime, Files, Commands, Release):
    """The role celery_app."""
