"""Groups alerts and sends them to their receiver, within a rate limit."""

from __future__ import annotations

import logging
import socket
import threading
import time
from collections import deque
from dataclasses import dataclass, field

from celery_platform import __version__
from celery_platform._core.masking import Mask
from celery_platform._core.receivers import DeliveryError, Item, Message, Receiver
from celery_platform._core.text import one_line
from celery_platform.settings import SecretStr, Settings

logger = logging.getLogger("celery_platform.alerts")


#: Maximum number of queued alerts. Beyond it, the oldest are dropped.
MAX_PENDING = 1000
#: Maximum distinct titles in a message, task IDs for each title, and characters of an exception's summary.
MAX_LINES, MAX_IDS, MAX_SUMMARY_LENGTH = 20, 3, 200
#: Maximum characters of a title, a detail or an ID, any of which an attacker may have chosen.
MAX_LINE_LENGTH = 500
#: Maximum seconds for which a receiver's Retry-After header postpones the next message.
MAX_RETRY_AFTER = 600
#: Seconds of the window in which `alert_rate` messages are allowed.
HOUR = 3600
#: The factor by which the pause grows while an alert repeats itself.
BACKOFF = 4


@dataclass(frozen=True)
class Alert:
    """An incident, with an optional detail and task ID. Alerts with the same title are counted together."""

    title: str
    detail: str = ""
    task_id: str = ""


@dataclass
class Group:
    """The alerts with the same title: the first alert's detail, their number, and the first few task IDs."""

    detail: str
    count: int = 0
    ids: list[str] = field(default_factory=list)


def receiver_for(settings: Settings, url: SecretStr) -> Receiver:
    """Return the receiver at a URL, with the timeout and the proxy of the settings."""
    proxy = settings.alert_proxy.get_secret_value() if settings.alert_proxy else ""
    return Receiver(url.get_secret_value(), settings.alert_timeout, f"celery-platform/{__version__}", proxy, settings.alert_timeout)


class Webhook:
    """Collects alerts and posts them from a dedicated thread."""

    def __init__(self, settings: Settings, url: SecretStr, mask: Mask) -> None:
        self.source = socket.gethostname()
        self.receiver = receiver_for(settings, url)
        self.mask = mask
        self._interval, self._timeout, self._rate = settings.alert_interval, settings.alert_timeout, settings.alert_rate
        # A deque needs no lock, so alerts can be added from any context without blocking.
        self._pending: deque[Alert] = deque(maxlen=MAX_PENDING)
        self._dropped = 0
        self._groups: dict[str, Group] = {}
        self._suppressed = 0
        self._posted: deque[float] = deque()
        self._reachable = True
        self._retry_at = 0.0
        #: For each recent title, when it was last sent, and the seconds until it causes another message.
        self._pauses: dict[str, tuple[float, float]] = {}
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="alerts", daemon=True)

    def add(self, title: str, detail: str = "", task_id: object = "") -> None:
        """Queue an alert. Never blocks. A task's ID can also be a UUID or a number."""
        if len(self._pending) == MAX_PENDING:
            self._dropped += 1
        # Mask before truncating, or part of a secret could remain. Line breaks are removed, because each alert takes one line.
        self._pending.append(Alert(*(one_line(self.mask(text))[:MAX_LINE_LENGTH] for text in (title, detail, str(task_id)))))

    def start(self) -> bool:
        """Start the thread, or return False if it was already started. Call this in the main process, after the pool has forked."""
        if self._thread.ident is not None:
            return False
        self._thread.start()
        return True

    def close(self) -> None:
        """Post the remaining alerts, waiting at most `alert_timeout` seconds."""
        self._closing.set()
        self._thread.join(self._timeout)

    def _run(self) -> None:
        while not self._closing.wait(self._interval):
            self._post()
        self._post()

    def _group_pending(self) -> None:
        while self._pending:
            alert = self._pending.popleft()
            title = alert.title if alert.title in self._groups or len(self._groups) < MAX_LINES else "Other alerts"
            group = self._groups.setdefault(title, Group(alert.detail))
            group.count += 1
            if alert.task_id and len(group.ids) < MAX_IDS:
                group.ids.append(alert.task_id)

    def _post(self) -> None:
        self._group_pending()
        if time.monotonic() < self._retry_at and not self._closing.is_set():
            return
        while self._posted and self._posted[0] <= time.monotonic() - HOUR:
            self._posted.popleft()
        if len(self._posted) >= self._rate:
            self._suppressed += sum(group.count for group in self._groups.values())
            self._groups.clear()
            return
        now = time.monotonic()
        self._pauses = {title: pause for title, pause in self._pauses.items() if now < sum(pause) + HOUR}
        due = [title for title in self._groups if self._closing.is_set() or now >= sum(self._pauses.get(title, ()))]
        if not due and not self._suppressed:
            return
        dropped = self._dropped
        try:
            self.receiver.send(self._message(dropped))
        except DeliveryError as error:
            # The groups are kept for the next attempt, and new alerts are added to them.
            if self._reachable:
                logger.warning("Cannot post alerts to the webhook (%s). Retrying every %s s", error, self._interval)
            self._reachable, self._retry_at = False, time.monotonic() + min(error.retry_after, MAX_RETRY_AFTER)
            return
        if not self._reachable:
            logger.warning("The alert webhook is reachable again")
        self._reachable = True
        self._posted.append(time.monotonic())
        for title in due:
            self._pauses[title] = now, min(self._pauses[title][1] * BACKOFF, HOUR) if title in self._pauses else self._interval
        self._groups.clear()
        self._suppressed = 0
        self._dropped -= dropped

    def _message(self, dropped: int) -> Message:
        footer = []
        if self._suppressed:
            footer.append(Item(f"• {self._suppressed} suppressed: the limit of {self._rate} messages per hour was reached"))
        if dropped:
            footer.append(Item(f"• {dropped} dropped: more than {MAX_PENDING} alerts were waiting to be sent"))
        return Message(self.source, [_item(title, group) for title, group in self._groups.items()], footer)


def _item(title: str, group: Group) -> Item:
    times = f"{group.count} times " if group.count > 1 else ""
    ids = f" [{', '.join(group.ids)}{', …' if group.count > len(group.ids) else ''}]" if group.ids else ""
    return Item(f"• {times}{title}", f": {group.detail}{ids}" if group.detail else ids, count=group.count)
