"""Changes an application's remote control mailbox without creating it.

`app.control` reads the application's configuration under its own lock. If configuring the application accessed it, a thread that sends a
task and a thread that revokes one could deadlock. Also, if `app.control` triggers the configuration, its mailbox does not exist until the
configuration is complete.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from celery import Celery

from celery_platform._core import patches

if TYPE_CHECKING:
    from celery.app.control import Control
    from kombu.pidbox import Mailbox

_changes: WeakKeyDictionary[Celery, dict[str, object]] = WeakKeyDictionary()


def change(app: Celery, **attributes: object) -> None:
    """Set attributes on an application's mailbox, now or as soon as it is created."""
    patches.CONTROL_MAILBOX.apply(lambda _: ChangedMailbox())
    _changes.setdefault(app, {}).update(attributes)
    if "control" in vars(app):
        _set(vars(app)["control"].mailbox, attributes)


def _set(mailbox: Mailbox, attributes: dict[str, object]) -> None:
    for name, value in attributes.items():
        setattr(mailbox, name, value)


class ChangedMailbox:
    """A descriptor for `Control.mailbox`, which Control's constructor sets last (celery/app/control.py, 5.4.0 to 5.7.0)."""

    def __get__(self, control: Control | None, _: type | None = None) -> Any:
        """Return the mailbox."""
        return self if control is None else vars(control)["mailbox"]

    def __set__(self, control: Control, mailbox: Mailbox) -> None:
        """Apply the application's changes to the mailbox, and store it."""
        _set(mailbox, _changes.get(control.app, {}))
        vars(control)["mailbox"] = mailbox
