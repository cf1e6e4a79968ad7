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
from celery_platform._core.receivers import DeliveryError, Receiver, slack_text
from celery_platform.settings import SecretStr, Settings

logger = logging.getLogger("celery_platform.alerts")


#: Maximum number of queued alerts. Beyond it, the oldest are dropped.
MAX_PENDING = 1000
#: Maximum distinct titles in a message, task IDs for each title, and characters of an exception's summary.
MAX_LINES, MAX_IDS, MAX_SUMMARY_LENGTH = 20, 3, 200
#: Maximum characters of a title, a detail or an ID, any of which an attacker may have chosen.
MAX_LINE_LENGTH = 500
#: Maximum characters of a message, in the order that they are tried. Slack truncates at 4000; other services reject shorter ones.
MESSAGE_LENGTHS = (4000, 2000, 1000, 500, 0)
#: HTTP statuses with which services reject a message that is too long.
REJECTED = frozenset({400, 413, 422})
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


class Webhook:
    """Collects alerts and posts them from a dedicated thread."""

    def __init__(self, settings: Settings, url: SecretStr, mask: Mask) -> None:
        self.source = socket.gethostname()
        self.receiver = Receiver(url.get_secret_value(), settings.alert_timeout, f"celery-platform/{__version__}")
        self.mask = mask
        self._interval, self._timeout, self._rate = settings.alert_interval, settings.alert_timeout, settings.alert_rate
        # A deque needs no lock, so alerts can be added from any context without blocking.
        self._pending: deque[Alert] = deque(maxlen=MAX_PENDING)
        self._dropped = 0
        self._groups: dict[str, Group] = {}
        self._suppressed = 0
        self._posted: deque[float] = deque()
        self._reachable = True
        #: For each recent title, when it was last sent, and the seconds until it causes another message.
        self._pauses: dict[str, tuple[float, float]] = {}
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="alerts", daemon=True)

    def add(self, title: str, detail: str = "", task_id: str = "") -> None:
        """Queue an alert. Never blocks."""
        if len(self._pending) == MAX_PENDING:
            self._dropped += 1
        # Mask before truncating, or part of a secret could remain. Line breaks are removed, because each alert takes one line.
        self._pending.append(Alert(*(" ".join(self.mask(text).split())[:MAX_LINE_LENGTH] for text in (title, detail, task_id))))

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
            self._send(list(dict.fromkeys(self._text(dropped, length) for length in MESSAGE_LENGTHS)))
        except DeliveryError as error:
            # The groups are kept for the next attempt, and new alerts are added to them.
            if self._reachable:
                logger.warning("Cannot post alerts to the webhook (%s). Retrying every %s s", error, self._interval)
            self._reachable = False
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

    def _send(self, texts: list[str]) -> None:
        """Post each text in turn, from longest to shortest, until the webhook accepts one."""
        for text in texts:
            try:
                self.receiver.send(self.source, text)
                return
            except DeliveryError as error:
                if error.status not in REJECTED or text == texts[-1]:
                    raise

    def _text(self, dropped: int, length: int) -> str:
        """Return the message in at most `length` characters, or only its counts if nothing else fits.

        Details and IDs are removed first, starting with the last alert. Then whole alerts are replaced by their number.
        """
        groups = list(self._groups.items())
        choices = [(detailed, len(groups)) for detailed in range(len(groups), -1, -1)]
        for detailed, named in choices + [(0, named) for named in reversed(range(len(groups)))]:
            lines = [_line(title, group, number < detailed) for number, (title, group) in enumerate(groups[:named])]
            if omitted := sum(group.count for _, group in groups[named:]):
                lines.append(f"• {omitted} omitted: the message was too long for the webhook")
            if self._suppressed:
                lines.append(f"• {self._suppressed} suppressed: the limit of {self._rate} messages per hour was reached")
            if dropped:
                lines.append(f"• {dropped} dropped: more than {MAX_PENDING} alerts were waiting to be sent")
            text = "\n".join(lines)
            if len(slack_text(self.source, text)) <= length:
                break
        return text


def _line(title: str, group: Group, detailed: bool) -> str:
    line = f"• {f'{group.count} times ' if group.count > 1 else ''}{title}"
    if not detailed:
        return line
    ids = f" [{', '.join(group.ids)}{', …' if group.count > len(group.ids) else ''}]" if group.ids else ""
    return f"{line}{f': {group.detail}' if group.detail else ''}{ids}"
