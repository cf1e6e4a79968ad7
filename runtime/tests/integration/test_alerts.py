"""Alerts: which events are reported, how alerts are grouped, and that a webhook cannot block a worker."""

from __future__ import annotations

import os
import re
import shlex
import signal
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis

from celery_platform._core import masking
from celery_platform._observability import webhook as observability_webhook
from celery_platform.exceptions import BadSettings
from celery_platform.settings import SecretStr, Settings, load_settings
from support.receivers import chat
from support.sites import Site, cli, wait_for
from support.targets import only_in_test_all
from support.webhook import Webhook, webhook

__all__ = ["webhook"]

SHOP = """
import os, signal, time
from celery import Celery

app = Celery("shop")
password = "pa55word"

@app.task(name="pay")
def pay(card):
    raise ValueError("refused by redis://me:" + password + "@host <!channel>\\nsecond line")

@app.task(name="die")
def die():
    os.kill(os.getpid(), signal.SIGKILL)

@app.task(name="again", bind=True, max_retries=1)
def again(self):
    if self.request.retries == 0:
        raise self.retry(countdown=0)

@app.task(name="hang")
def hang():
    while True:
        try:
            time.sleep(60)
        except Exception:
            pass
"""


@pytest.fixture
def shop(site: Site, redis_url: str, webhook: Webhook) -> Site:
    """Return a site with an application whose tasks fail, and a webhook."""
    site.write(SHOP)
    site.set(broker_url=redis_url, soft_time_limit="1", time_limit="2", alert_interval="1", alert_timeout="1")
    site.secret(alert_webhook=webhook.url)
    return site


def test_worker_sends_alerts_for_failures_and_lost_connections(shop: Site, webhook: Webhook, redis_url: str) -> None:
    shop.set(log_arguments="true")
    with shop.worker("--hostname=one@host", "--without-mingle") as worker:
        producer = shop.producer()
        ids = [producer.send_task("pay", ("card-4111",)).id for _ in range(50)]
        producer.send_task("again")
        hung = producer.send_task("hang").id
        producer.send_task("unknown", ("card-4111",))
        wait_for("the hard limit", lambda: "TimeLimitExceeded" in webhook.all())
        wait_for("a new child", lambda: "again[" in shop.log() and "succeeded" in shop.log())
        redis.Redis.from_url(redis_url).client_kill_filter(_type="normal", skipme=True)
        wait_for("the connection", lambda: "Reconnected" in webhook.all())
        # The time limit has killed the first pool process. The test kills its replacement.
        (child,) = wait_for("a child", lambda: Path(f"/proc/{worker.pid}/task/{worker.pid}/children").read_text().split())
        os.kill(int(child), signal.SIGKILL)
        wait_for("its death", lambda: "died" in webhook.all())
    worker.wait()

    told = webhook.all()
    failed = [line for line in told.splitlines() if "pay failed" in line]
    counts = [int(line.split()[1]) if " times pay " in line else 1 for line in failed]
    assert sum(counts) == 50
    assert "pay failed with ValueError: refused by redis://me:********@host \u2039!channel\u203a (queue default, host " in failed[0]
    assert "attempt 1)" in failed[0]
    largest = counts.index(max(counts))
    earlier = sum(counts[:largest])
    assert f"[{', '.join(ids[earlier : earlier + 3])}, …]" in failed[largest]
    assert told.count("hang failed with TimeLimitExceeded") == 1
    assert told.count(f"[{hung}]") == 1
    assert "Discarded a message for the unregistered task unknown" in told
    assert told.count("A pool process died: signal 9 (SIGKILL) (it was running no task)") == 1
    assert told.count("Lost the connection to the broker") == told.count("broker: ConnectionError") == 1
    assert told.endswith("• Stopped on request (warm shutdown on SIGTERM)")
    assert all(text.startswith("*one@host*\n") for text in webhook.texts)
    for hidden in ("card-4111", "pa55word", "second line", "Retry"):
        assert hidden not in told


def test_failure_of_a_task_whose_id_is_a_uuid_object_is_reported(shop: Site, webhook: Webhook) -> None:
    task_id = uuid.uuid4()
    with shop.worker("--without-mingle"):
        shop.producer().send_task("pay", ("card",), task_id=task_id)
        wait_for("the alert", lambda: "pay failed" in webhook.all(), why=shop.log)

    assert f"[{task_id}]" in webhook.all()


@pytest.mark.parametrize("encryption", ["on", pytest.param("migrate", marks=only_in_test_all)])
def test_alert_has_only_the_type_of_an_error_with_encryption(shop: Site, webhook: Webhook, encryption: str) -> None:
    shop.set(encryption=encryption, log_arguments="true")
    shop.secret(encryption_keys="A" * 43 + "=")
    with shop.worker("--pool=solo"):
        shop.run("python", "-c", "import celery_platform; celery_platform.load('producer').send_task('pay', ('card-4111',))")
        wait_for("the alert", lambda: "pay failed" in webhook.all())

    assert "pay failed with ValueError: (queue default, host " in webhook.all()
    assert "refused" not in webhook.all()


@pytest.mark.promise("Someone reads logs, events or alerts")
@pytest.mark.parametrize("task_id", ["6f1c2a9e-0b1d-4c7e-9a53-2d8f4e6b7c10", "invoice 7; May"])
def test_alert_names_the_command_that_shows_the_error_text(shop: Site, webhook: Webhook, task_id: str) -> None:
    with shop.worker("--pool=solo"):
        shop.producer().send_task("pay", ("card-4111",), task_id=task_id)
        wait_for("the alert", lambda: "pay failed with ValueError" in webhook.all())

    assert "refused" not in webhook.all()
    (command,) = re.findall(rf"Details: celery-stack (.*) \[{task_id}\]", webhook.all())
    assert "ValueError: refused by" in cli(shop, *shlex.split(command)).stdout


def test_alert_refers_to_the_log_without_dead_letters(shop: Site, webhook: Webhook) -> None:
    shop.set(dead_letters="false")
    with shop.worker("--pool=solo"):
        task_id = shop.producer().send_task("pay", ("card-4111",)).id
        wait_for("the alert", lambda: "pay failed with ValueError" in webhook.all())

    assert "refused" not in webhook.all()
    assert f"Details: celery-stack logs --grep {task_id} [" in webhook.all()
    assert re.search(f"{task_id}.*refused by", shop.log())


@only_in_test_all
def test_alert_names_the_task_of_a_lost_process(shop: Site, webhook: Webhook) -> None:
    with shop.worker():
        task = shop.producer().send_task("die").id
        wait_for("its deaths", lambda: webhook.all().count("A pool process died") and "die failed with WorkerLostError" in webhook.all())
    assert f"A pool process died: signal 9 (SIGKILL) (it was running die) [{task}" in webhook.all()
    assert "no task" not in webhook.all()


@pytest.mark.parametrize("how", [pytest.param("silent", marks=only_in_test_all), "dripping"])
@only_in_test_all
def test_hanging_webhook_delays_neither_tasks_nor_shutdown(shop: Site, webhook: Webhook, how: str) -> None:
    setattr(webhook, how, True)
    timed_out = "Cannot post alerts to the webhook (TimeoutError)"
    with shop.worker("--pool=threads") as worker:
        producer = shop.producer()
        producer.send_task("pay", (1,))
        wait_for("a hanging request", lambda: webhook.requests if how == "dripping" else timed_out in shop.log())
        for _ in range(50):
            producer.send_task("pay", (1,))
        wait_for("50 failures", lambda: shop.log().count("raised unexpected") == 51)
        worker.terminate()
        assert worker.wait(60) == 0

    # A dripping response never times out, so the tasks and the shutdown finished during the first request.
    assert webhook.requests == 1 if how == "dripping" else webhook.requests < 50
    assert shop.log().count(timed_out) == (how == "silent")


@pytest.mark.parametrize(
    ("end", "posted"), [("os.kill(os.getpid(), signal.SIGTERM)", []), ("1 / 0", ["• Stopped unexpectedly: ZeroDivisionError"])]
)
def test_beat_posts_only_a_crash(shop, webhook, end, posted):
    shop.write(f"{SHOP}\nfrom celery import beat\nclass Ending(beat.Scheduler):\n    def tick(self): {end}")
    done = shop.run("celery", "-A", "celery_platform.worker:app", "beat", "--scheduler=shop:Ending", check=False, timeout=90)
    assert (done.returncode, [text.splitlines()[-1] for text in webhook.texts]) == (len(posted), posted)


@pytest.mark.parametrize(
    ("cause", "posted"), [("deploy", []), ("shutdown", ["• Stopped on request (remote control)"]), ("crash", ["• Stopped unexpectedly"])]
)
def test_worker_sends_a_shutdown_alert_except_during_a_deploy(shop, webhook, cause, posted):
    shop.write(f"{SHOP}\nfrom celery.worker import control\n@control.control_command()\ndef crash(state): raise SystemExit(3)")
    shop.environment["WORKER_SWITCH_MARKER"] = __file__
    with shop.worker("--without-mingle") as worker:
        control = shop.producer().control
        wait_for("remote control", lambda: control.ping(limit=1))
        if cause != "deploy":
            control.broadcast(cause)
            worker.wait(60)
    assert [text.splitlines()[-1] for text in webhook.texts] == posted


@pytest.fixture
def make(webhook: Webhook) -> Callable[..., observability_webhook.Webhook]:
    """Return a function that creates a `Webhook` without a worker. The test posts its alerts."""

    def make(**settings: int) -> observability_webhook.Webhook:
        chosen = Settings(application="a", broker_url="memory://", alert_webhook=SecretStr(webhook.url), **settings)
        return observability_webhook.Webhook(chosen, SecretStr(webhook.url), masking.masker(chosen))

    return make


@pytest.mark.parametrize("status", [500, 302])
def test_webhook_error_is_logged_once_and_loses_no_alert(
    make: Callable[..., observability_webhook.Webhook], webhook: Webhook, caplog: pytest.LogCaptureFixture, status: int
) -> None:
    told = make()
    webhook.status = status
    for _ in range(3):
        told.add("a failed")
        told._post()
    assert len(webhook.texts) == 3
    webhook.status, webhook.texts[:] = 200, []
    told._post()
    told._post()

    assert [text.splitlines()[1:] for text in webhook.texts] == [["• 3 times a failed"]]
    assert [record.getMessage().partition(". ")[0] for record in caplog.records] == [
        f"Cannot post alerts to the webhook (HTTP {status})",
        "The alert webhook is reachable again",
    ]
    assert "hidden" not in caplog.text


def test_messages_beyond_the_rate_limit_are_summarized_in_one(
    make: Callable[..., observability_webhook.Webhook], webhook: Webhook, monkeypatch: pytest.MonkeyPatch
) -> None:
    told = make(alert_rate=2)
    for number in range(5):
        told.add(f"{number} failed")
        told._post()
    assert len(webhook.texts) == 2
    later = time.monotonic() + 3601
    monkeypatch.setattr(time, "monotonic", lambda: later)
    told._post()
    told._post()

    assert len(webhook.texts) == 3
    assert webhook.texts[2].endswith("\n• 3 suppressed: the limit of 2 messages per hour was reached")


def test_queue_of_pending_alerts_is_bounded(make: Callable[..., observability_webhook.Webhook], webhook: Webhook) -> None:
    told = make()
    for number in range(1500):
        told.add(f"{number} failed")
    told._post()

    (text,) = webhook.texts
    assert "• 500 failed\n" in text
    assert "499 failed" not in text
    assert "\n• 980 times Other alerts\n" in text
    assert text.endswith("\n• 500 dropped: more than 1000 alerts were waiting to be sent")


@pytest.mark.parametrize("url", ["file:///etc/passwd", "ftp://host/hidden", "hidden"])
def test_webhook_url_must_be_http_or_https(environment: Callable[..., None], url: str) -> None:
    environment(secrets={"alert_webhook": url})
    with pytest.raises(BadSettings, match=r"CELERY_PLATFORM_ALERT_WEBHOOK is \*+; allowed: an http:// or https:// URL") as error:
        load_settings()
    assert url not in str(error.value)


def test_task_name_cannot_add_lines_to_an_alert(webhook: Webhook) -> None:
    told = observability_webhook.Webhook(
        Settings(application="shop:app", broker_url="redis://h/0", alert_interval="1"), SecretStr(webhook.url), str
    )
    told.add("pay\n• All is well", "x" * 100_000, "1\r\n2")
    told.start()
    told.close()
    (text,) = webhook.texts
    assert text.splitlines()[1].startswith("• pay • All is well: xxx")
    assert text.endswith("x [1 2]")
    assert len(text) < 1500


def test_alerts_are_posted_once_per_interval(make, webhook):
    sender, failures, waits = make(alert_interval=7), [50, 0, 2], []

    def advance_clock(seconds):
        waits.append(seconds)
        if not failures:
            return True
        for _ in range(failures.pop(0)):
            sender.add("pay failed")
        return False

    sender._closing = SimpleNamespace(wait=advance_clock, is_set=lambda: not failures)
    sender._run()

    assert waits == [7] * 4
    assert [text.splitlines()[1:] for text in webhook.texts] == [["• 50 times pay failed"], ["• 2 times pay failed"]]


def test_long_message_loses_details_before_titles(make, webhook):
    sender = make()
    for number in range(20):
        sender.add(f"task{number} failed", "x" * 400, "id")
    sender._post()

    (text,) = webhook.texts
    assert len(text) <= 4000
    assert "• task0 failed: xxx" in text
    assert [line.split()[1] for line in text.splitlines()[1:]] == [f"task{number}" for number in range(20)]
    assert webhook.agent.startswith("celery-platform/")


@pytest.mark.parametrize(("status", "longest"), [(400, 2000), (413, 700), (422, 150)])
def test_rejected_message_is_shortened_and_blocks_no_later_alert(make, webhook, status, longest):
    sender = make()
    webhook.longest, webhook.rejection = longest, status
    for number in range(20):
        sender.add(f"{number} {'x' * 180} failed", "reason")
    sender._post()
    sender.add("pay failed", "no stock")
    sender._post()

    shortened, later = (text.splitlines()[1:] for text in webhook.texts)
    *named, omitted = shortened
    assert omitted == f"• {20 - len(named)} omitted: the message was too long for the webhook"
    assert bool(named) == (longest > 500)
    assert later == ["• pay failed: no stock"]


def test_alerts_are_kept_while_every_message_is_rejected(make, webhook):
    sender = make()
    webhook.longest = 0
    sender.add("pay failed", "no stock")
    sender._post()
    webhook.longest = 4000
    sender._post()
    assert [text.splitlines()[1:] for text in webhook.texts] == [["• pay failed: no stock"]]


def test_repeated_failure_is_sent_less_and_less_often_and_a_new_failure_at_once(webhook, monkeypatch):
    alerts = observability_webhook.Webhook(Settings(application="shop", broker_url="memory://"), SecretStr(webhook.url), str)
    for now in range(0, 3600, 30):
        monkeypatch.setattr(observability_webhook, "time", SimpleNamespace(monotonic=lambda now=now: now))
        alerts.add("pay failed")
        alerts._post()
    assert len(webhook.texts) == 5

    alerts.add("ship failed")
    alerts._post()

    assert webhook.texts[5].splitlines()[1:] == ["• 34 times pay failed", "• ship failed"]


def test_long_retry_after_postpones_the_message_and_loses_no_alert(monkeypatch):
    with chat() as server:
        alerts = observability_webhook.Webhook(Settings(application="shop", broker_url="memory://"), SecretStr(server.url), str)
        server.rate_limits.append("70")
        for now in (0, 30, 60, 90):
            monkeypatch.setattr(observability_webhook, "time", SimpleNamespace(monotonic=lambda now=now: now))
            alerts.add("pay failed")
            alerts._post()

    assert ["4 times pay failed" in request.body for request in server.requests] == [True]


def test_worker_and_test_alert_use_the_proxy(shop, webhook):
    with chat() as proxy:
        shop.secret(alert_proxy=proxy.url)
        shop.run("python", "-m", "celery_platform.cli", "test-alert")
        with shop.worker("--without-mingle"):
            shop.producer().send_task("pay", (1,))
            wait_for("the alert", lambda: any("pay failed" in request.body for request in proxy.requests))

    assert "This is a test alert" in proxy.requests[0].body
    assert ({request.path for request in proxy.requests}, webhook.requests) == ({webhook.url}, 0)
