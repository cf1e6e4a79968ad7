"""Changes the mailbox through which an application gives and takes commands of remote control, without making it.

`app.control` reads the application's configuration under a lock of its own. If configuring the application asked for it, a thread that
sends a task and one that revokes one could wait for each other for ever; and where `app.control` is what reads the configuration, its
mailbox is made after all that could have been changed.
"""

from __future__ import annotations

from typing import Any
from weakref import WeakKeyDictionary

from celery import Celery

from celery_platform._core import patches

_changes: WeakKeyDictionary[Celery, dict[str, Any]] = WeakKeyDictionary()


def change(app: Celery, **attributes: Any) -> None:
    """Give the mailbox of an application these attributes, as soon as there is one."""
    patches.CONTROL_MAILBOX.apply(lambda _: ChangedMailbox())
    _changes.setdefault(app, {}).update(attributes)
    if "control" in vars(app):
        _set(vars(app)["control"].mailbox, attributes)


def _set(mailbox: Any, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        setattr(mailbox, name, value)


class ChangedMailbox:
    """The attribute `mailbox` of Celery's Control, which sets it last (celery/app/control.py, 5.4.0 to 5.7.0)."""

    def __get__(self, control: Any, _: type | None = None) -> Any:
        """Return the mailbox."""
        return self if control is None else vars(control)["mailbox"]

    def __set__(self, control: Any, mailbox: Any) -> None:
        """Change the mailbox, and keep it."""
        _set(mailbox, _changes.get(control.app, {}))
        vars(control)["mailbox"] = mailbox
