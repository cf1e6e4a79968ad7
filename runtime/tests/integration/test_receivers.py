"""The formats of alerts, at local servers."""

import json
from email.header import decode_header

import pytest

from celery_platform._core.receivers import DeliveryError, Receiver
from support.receivers import chat, mail


def request_for(service, body, urgent=False):
    with chat() as server:
        Receiver(f"{server.url.replace('://', '://me:secret@')}/hook#{service}").send("Zürich", body, urgent=urgent)
    return server.requests[0]


@pytest.mark.parametrize(
    ("url", "service"),
    [
        ("https://chat.shop.test/hooks/1", "slack"),
        ("https://discord.com/api/webhooks/1/a", "discord"),
        ("https://discord.com/api/webhooks/1/a/slack", "slack"),
        ("https://prod-1.westeurope.logic.azure.com:443/workflows/1", "teams"),
        ("https://a.b.environment.api.powerplatform.com/powerautomate/1", "teams"),
        ("https://ntfy.sh/topic", "ntfy"),
        ("smtp://mail.shop.test?to=a@shop.test", ""),
        ("smtp://me:pa/ss@mail.shop.test?to=a@shop.test&from=b@shop.test", ""),
        ("file:///etc/passwd", ""),
    ],
)
def test_service_is_recognised_by_its_url(url, service):
    assert Receiver(url).service == service


@pytest.mark.parametrize(("urgent", "flags"), [(True, 4), (False, 4100)])
def test_discord_gets_a_bounded_text_without_mentions(urgent, flags):
    request = request_for("discord", "@everyone [here](https://x)" + "x" * 3000, urgent)
    message = json.loads(request.body)

    assert (request.path, message["allowed_mentions"], message["flags"]) == ("/hook?wait=true", {"parse": []}, flags)
    assert message["content"].startswith("**Zürich**\n@everyone [here] (")
    assert len(message["content"]) <= 2000


def test_teams_gets_an_adaptive_card():
    (attachment,) = json.loads(request_for("teams", "a\nb").body)["attachments"]

    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    assert [block["text"] for block in attachment["content"]["body"]] == ["**Zürich**", "a", "b"]


@pytest.mark.parametrize(("urgent", "priority"), [(True, "high"), (False, "low")])
def test_ntfy_gets_plain_text_with_a_priority_and_a_login(urgent, priority):
    request = request_for("ntfy", "a < b", urgent)

    assert (request.body, request.headers["Priority"], request.headers["Authorization"]) == ("a < b", priority, "Basic bWU6c2VjcmV0")
    assert decode_header(request.headers["Title"]) == [("Zürich".encode(), "utf-8")]


def test_refusal_shows_the_answer_without_the_url():
    with chat() as server:
        assert Receiver(f"{server.url}/revoked").test("app1", False)["answer"] == "HTTP 404 No hook /…"


@pytest.mark.parametrize("scheme", ["smtp", "smtps"])
def test_mail_needs_a_trusted_server_and_the_password(tmp_path, monkeypatch, scheme):
    with mail(tmp_path, scheme) as server:
        with pytest.raises(DeliveryError, match="certificate verify failed"):
            Receiver(server.url).send("", "")
        monkeypatch.setenv("SSL_CERT_FILE", server.ca)
        with pytest.raises(DeliveryError, match="SMTP 535"):
            Receiver(server.url.replace("%2F", "")).send("", "")
        Receiver(server.url).send("Zürich\nBcc: a@b", "• failed")

    ((recipients, message),) = server.messages
    assert recipients == ["ops+celery@shop.test", "dev@shop.test"]
    assert (message["Subject"], message.get_content().strip()) == ("Zürich Bcc: a@b", "• failed")
