"""Sends a message to Slack, Discord, Microsoft Teams, ntfy or an SMTP server.

The hosts' checks and the relay of Alertmanager link to this file, so it needs only the standard library of Python 3.10.
"""

from __future__ import annotations

import base64
import html
import http.client
import json
import re
import smtplib
import ssl
import urllib.error
import urllib.request
from contextlib import closing, suppress
from dataclasses import dataclass, field
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from urllib.parse import SplitResult, parse_qs, unquote, urlsplit

ALLOWED = "an http:// or https:// URL, or smtp://USER:PASSWORD@SERVER?from=ADDRESS&to=ADDRESS"
#: The host names of each service. A URL's fragment, such as #ntfy, names the service of any other host.
SERVICES = {
    "discord": r"(.+\.)?discord(app)?\.com",
    "teams": r".+\.(logic\.azure|api\.powerplatform|webhook\.office)\.com",
    "ntfy": r"ntfy\..+",
    "slack": ".*",
}
#: Bytes of a text. Discord refuses a longer one, ntfy makes it an attachment, and Teams limits the whole card to 28 KB.
LENGTHS = {"discord": 2000, "ntfy": 4000, "teams": 6000}
DISCORD_NO_PREVIEWS, DISCORD_SILENT = 1 << 2, 1 << 12


class DeliveryError(ConnectionError):
    """The receiver has not accepted a message. The text omits the URL, which is a secret."""

    def __init__(self, reason: str, status: int = 0) -> None:
        super().__init__(reason)
        #: The HTTP status, if there was a response.
        self.status = status


class _NoRedirects(urllib.request.HTTPRedirectHandler):
    """urllib would follow a redirect with a GET, and drop the message."""

    def redirect_request(self, *_: object, **__: object) -> None:
        return None


def slack_text(title: str, body: str) -> str:
    """Return a message in which nothing is a link or a mention."""
    return html.escape(f"*{title}*\n{body}", quote=False)


@dataclass(frozen=True)
class Receiver:
    """The destination of alerts."""

    url: str = field(repr=False)
    #: Seconds for each network operation.
    timeout: float = 10
    #: Some services block urllib's default User-Agent.
    agent: str = "celery-platform"

    @property
    def _parts(self) -> SplitResult:
        return urlsplit(self.url)

    def _option(self, name: str) -> str:
        # A plus sign is common in addresses.
        return ", ".join(parse_qs(self._parts.query.replace("+", "%2B")).get(name, ()))

    @property
    def service(self) -> str:
        """`email` or a key of SERVICES; '' if the URL is invalid."""
        try:
            parts = self._parts
            if not parts.hostname or parts.port == 0:
                return ""
        except ValueError:
            return ""
        if parts.scheme not in ("http", "https"):
            return "email" if parts.scheme in ("smtp", "smtps") and all("@" in self._option(name) for name in ("from", "to")) else ""
        found = next(name for name, hosts in SERVICES.items() if re.fullmatch(hosts, parts.hostname))
        return parts.fragment if parts.fragment in SERVICES else "slack" if found == "discord" and parts.path.endswith("/slack") else found

    def send(self, title: str, body: str, *, urgent: bool = False) -> str:
        """Send plain text, and return the receiver's answer. Raises DeliveryError."""
        title, service = " ".join(title.split())[:200], self.service
        if service in ("discord", "teams"):
            # Both show Markdown, in which a task's error could disguise a link.
            body = f"**{title}**\n{body}".replace("](", "] (")
        data = body.encode(errors="replace")
        body = data[: LENGTHS[service] - 3].decode(errors="ignore") + "…" if len(data) > LENGTHS.get(service, len(data)) else data.decode()
        if service == "email":
            return self._mail(title, body, urgent)
        if service == "ntfy":
            encoded = f"=?UTF-8?B?{base64.b64encode(title.encode()).decode()}?="
            return self.post(body.encode(), {"Content-Type": "text/plain", "Title": encoded, "Priority": "high" if urgent else "low"})
        payload: dict[str, object] = {"text": slack_text(title, body)}
        if service == "discord":
            payload = {"content": body, "allowed_mentions": {"parse": []}, "flags": DISCORD_NO_PREVIEWS | DISCORD_SILENT * (not urgent)}
        elif service == "teams":
            blocks = [{"type": "TextBlock", "text": line.strip(), "wrap": True, "spacing": "None"} for line in body.splitlines()]
            card = {"type": "AdaptiveCard", "version": "1.2", "body": blocks}
            payload = {"type": "message", "attachments": [{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}]}
        return self.post(json.dumps(payload).encode())

    def post(self, data: bytes, headers: dict[str, str] | None = None) -> str:
        """Post data, by default as JSON, and return the answer. Raises DeliveryError."""
        parts, headers = self._parts, {"Content-Type": "application/json", "User-Agent": self.agent} | (headers or {})
        login, _, server = parts.netloc.rpartition("@")
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(unquote(login).encode()).decode()}"
        # Otherwise, Discord reports success before it has stored the message.
        query = f"{parts.query}&wait=true".lstrip("&") if self.service == "discord" else parts.query
        try:
            request = urllib.request.Request(parts._replace(netloc=server, query=query).geturl(), data, headers)  # noqa: S310
            with urllib.request.build_opener(_NoRedirects).open(request, timeout=self.timeout) as response:
                return f"HTTP {response.status}"
        except urllib.error.HTTPError as error:
            text = ""
            with error, suppress(OSError, http.client.HTTPException):
                text = "" if error.headers.get_content_subtype() == "html" else error.read(2000).decode(errors="replace")
            raise DeliveryError(f"HTTP {error.code} {self._shown(text)}".strip(), error.code) from None
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise DeliveryError(type(getattr(error, "reason", error)).__name__) from None

    def _shown(self, text: str) -> str:
        """Return a short form of a server's text, without any part of the URL."""
        secrets = {*re.findall(r"[\w%~-]{6,}", self.url), unquote(self._parts.password or "")}
        for secret in sorted(filter(None, secrets), key=len, reverse=True):
            text = text.replace(secret, "…")
        return "".join(filter(str.isprintable, " ".join(text.split())))[:200]

    def _mail(self, title: str, body: str, urgent: bool) -> str:
        parts, message = self._parts, EmailMessage()
        host, tls = parts.hostname or "", ssl.create_default_context()
        try:
            message["From"], message["To"], message["Subject"] = self._option("from"), self._option("to"), title
            message["Date"], message["Message-ID"], message["Importance"] = formatdate(), make_msgid(), "high" if urgent else "normal"
            message.set_content(body, cte="quoted-printable")
            if parts.scheme == "smtps":
                server: smtplib.SMTP = smtplib.SMTP_SSL(host, parts.port or 465, timeout=self.timeout, context=tls)
            else:
                server = smtplib.SMTP(host, parts.port or 587, timeout=self.timeout)
            with closing(server):
                if parts.scheme == "smtp" and self._option("tls") != "no":
                    server.starttls(context=tls)
                if parts.username:
                    server.login(unquote(parts.username), unquote(parts.password or ""))
                refused = server.send_message(message)
        except smtplib.SMTPResponseException as error:
            text = error.smtp_error.decode(errors="replace") if isinstance(error.smtp_error, bytes) else error.smtp_error
            raise DeliveryError(f"SMTP {error.smtp_code} {self._shown(text)}") from None
        except (OSError, ValueError) as error:
            raise DeliveryError(self._shown(f"{type(error).__name__}: {error}")) from None
        # A retry would repeat the message for the other recipients.
        return f"SMTP 250, but refused for {', '.join(refused)}" if refused else "SMTP 250"

    def test(self, sender: str, urgent: bool) -> dict[str, object]:
        """Send a test alert. Return the `receiver`, its `answer`, and whether it has `accepted` the message."""
        try:
            answer = self.send(sender, "This is a test alert. No action is needed.", urgent=urgent)
        except DeliveryError as error:
            return {"receiver": self.service, "accepted": False, "answer": str(error)}
        return {"receiver": self.service, "accepted": "refused" not in answer, "answer": answer}
