"""Groups alerts and posts them to a Slack-compatible webhook, within a rate limit."""

from __future__ import annotations

import http.client
import json
import logging
import socket
import threading
import time
import urllib.request
from collections import deque
from dataclasses import dataclass, field
from urllib.error import HTTPError

from celery_platform import __version__
from celery_platform._core.masking import Mask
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
#: Some services block urllib's default User-Agent.
HEADERS = {"Content-Type": "application/json", "User-Agent": f"celery-platform/{__version__}"}
#: Seconds of the window in which `alert_rate` messages are allowed.
HOUR = 3600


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


class _NoRedirect(urllib.request.HTTPRedirectHandler):
    """Treats a redirect as an error. urllib would follow it with a GET request, and the alert would be lost."""

    def redirect_request(self, *_: object) -> None:
        return None


class Webhook:
    """Collects alerts and posts them from a dedicated thread."""

    def __init__(self, settings: Settings, url: SecretStr, mask: Mask) -> None:
        self.source = socket.gethostname()
        self._url = url
        self.mask = mask
        self._interval, self._timeout, self._rate = settings.alert_interval, settings.alert_timeout, settings.alert_rate
        # A deque needs no lock, so alerts can be added from any context without blocking.
        self._pending: deque[Alert] = deque(maxlen=MAX_PENDING)
        self._dropped = 0
        self._groups: dict[str, Group] = {}
        self._suppressed = 0
        self._posted: deque[float] = deque()
        self._reachable = True
        self._opener = urllib.request.build_opener(_NoRedirect)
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
        if not self._groups and not self._suppressed:
            return
        dropped = self._dropped
        try:
            self._send(list(dict.fromkeys(self._text(dropped, length) for length in MESSAGE_LENGTHS)))
        except (OSError, http.client.HTTPException, ValueError) as error:
            # The groups are kept for the next attempt, and new alerts are added to them.
            if self._reachable:
                reason = f"HTTP {error.code}" if isinstance(error, HTTPError) else type(error).__name__
                logger.warning("Cannot post alerts to the webhook (%s). Retrying every %s s", reason, self._interval)
            self._reachable = False
            return
        if not self._reachable:
            logger.warning("The alert webhook is reachable again")
        self._reachable = True
        self._posted.append(time.monotonic())
        self._groups.clear()
        self._suppressed = 0
        self._dropped -= dropped

    def _send(self, texts: list[str]) -> None:
        """Post each text in turn, from longest to shortest, until the webhook accepts one."""
        for text in texts:
            # The settings have validated the scheme (`http_url`).
            request = urllib.request.Request(self._url.get_secret_value(), json.dumps({"text": text}).encode(), HEADERS)  # noqa: S310
            try:
                with self._opener.open(request, timeout=self._timeout):
                    return
            except HTTPError as error:
                error.close()
                if error.code not in REJECTED or text == texts[-1]:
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
            # Escape Slack's three control characters, with which a string could mention a channel or display a misleading link.
            text = "\n".join([f"*{self.source}*", *lines]).replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
            if len(text) <= length:
                break
        return text


def _line(title: str, group: Group, detailed: bool) -> str:
    line = f"• {f'{group.count} times ' if group.count > 1 else ''}{title}"
    if not detailed:
        return line
    ids = f" [{', '.join(group.ids)}{', …' if group.count > len(group.ids) else ''}]" if group.ids else ""
    return f"{line}{f': {group.detail}' if group.detail else ''}{ids}"
