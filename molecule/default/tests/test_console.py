"""`celery-stack console` in Chromium. The scenario `default` runs it on Redis, and `cluster` on RabbitMQ."""

from __future__ import annotations

import json
import uuid
from collections.abc import Iterator

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.run import run_record
from selenium.webdriver.common.keys import Keys

from support.browser import Browser
from support.console import open_console, press, see
from support.nodes import Node, wait_for

pytestmark = pytest.mark.needs("chromium-driver")
testinfra_hosts = ["ansible://celery_worker"]

RUN = uuid.uuid4().hex[:8]
SCRIPTS = "障害対応\u3000می\u200cرود"
MARKUP = RUN + """"><img src=x onerror=alert(1)>{{ 7 * 7 }}""" + SCRIPTS
FAILURES = """
app.send_task("orders.tasks.load_prices", [f"/srv/{id}"], task_id=id)
app.send_task(markup)
for _ in range(2):
    app.send_task("orders.tasks.decline_payment", [markup]).get(60, propagate=False)
"""


@pytest.fixture(scope="module")
def running(node: Node, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with open_console(node.inventory, tmp_path_factory.mktemp("browser")) as browser:
        yield browser


@pytest.fixture
def browser(running: Browser) -> Iterator[Browser]:
    yield running
    assert running.faults() == []


def uses_rabbitmq(node: Node) -> bool:
    return node.variables.get("celery_broker") == "rabbitmq"


def see_after_refresh(browser: Browser, selector: str, text: str) -> None:
    """On RabbitMQ, the console does not repeat a search that reads the dead letters."""
    script = f"""
if (document.querySelector({selector!r})?.textContent.includes({text!r})) return true;
document.querySelector(".refresh")?.click();
"""
    wait_for(f"{selector} with {text!r}", lambda: browser.script(script), seconds=60, every=1)


def test_failed_task_is_replayed_and_markup_is_escaped(browser: Browser, node: Node) -> None:
    task = str(uuid.uuid4())
    node.celery_python(f"id, markup = {task!r}, {MARKUP!r}{FAILURES}")

    browser.open(f"/failures?q={task}")
    see_after_refresh(browser, "h1", "1 task")
    press(browser, "#groups a", "load_prices")
    press(browser, "#letters a", task)
    see(browser, "[aria-label=Traceback]", "FileNotFoundError")
    node.write(f"/srv/{task}", "4.99")
    press(browser, "button", "Replay")
    see(browser, ".outcome.good", "1 replayed")
    see(browser, "#state", "Succeeded")
    see(browser, "#log", "FileNotFoundError")
    see(browser, "h1", "orders.tasks.load_prices")
    see(browser, "dl", "Queue")
    see(browser, "dl", "Worker")
    see(browser, "#attempts", "1 of replay 1")
    browser.open(f"/failure?id={task}")
    see(browser, ".empty", "This dead letter is gone")
    node.host.check_output("rm /srv/%s", task)

    browser.open(f"/failures?q={RUN}")
    see_after_refresh(browser, "h1", "3 tasks in 2 groups")
    see(browser, "#groups a", MARKUP)
    press(browser, "#groups a", "decline_payment")
    press(browser, "tbody [type=checkbox]")
    press(browser, "#letters a")
    see(browser, "[aria-label=Traceback]", f"CardDeclined: order {MARKUP}")
    assert not browser.find("[aria-label=Arguments]")
    press(browser, "a", "Show arguments")
    assert json.loads(see(browser, "[aria-label=Arguments]").text) == {"args": [MARKUP], "kwargs": {}}

    browser.open(f"/failures?q={RUN}")
    press(browser, "button", "Delete all")
    press(browser, "#confirm", "Delete 3 tasks")
    see(browser, ".outcome.good", "3 deleted")
    see(browser, ".empty", "No fail")

    browser.open("/history")
    recorded = see(browser, "#operations tr", task).text
    assert all(text in recorded for text in ("dead-letters replay", "succeeded", f"{run_record.user()}@"))
    see(browser, "#operations tr", "orders.tasks.decline_payment (2)")


def test_scheduled_task_is_listed_and_cancelled(browser: Browser, node: Node) -> None:
    name, task = f"later.{RUN}", f"later-{RUN}"
    node.celery_python(f"app.send_task({name!r}, queue='batch', countdown=86_400, task_id={task!r})")
    browser.open("/")
    press(browser, "#queues a", "batch")
    see(browser, "#names", name)
    see(browser, "#scheduled", "in 23 h")

    press(browser, "#scheduled a", task)
    see(browser, "#state", "Scheduled")
    see(browser, "h1", name)
    browser.open("/queue?name=batch")
    press(browser, f"button[aria-label='Cancel: {task}']")
    press(browser, "#confirm")

    see(browser, ".outcome.good")
    if uses_rabbitmq(node):
        see(browser, "#scheduled .badge", "revoked")
    wait_for("the count", lambda: name not in see(browser, "#names").text)
    browser.open("/history")
    see(browser, "#operations", f"{name} (1)")


def test_mistyped_id_is_unknown(browser: Browser, node: Node) -> None:
    typo = f"typo-{RUN}"
    browser.open(f"/task?id={typo}")
    see(browser, "#state", "Unknown")
    if not uses_rabbitmq(node):
        assert not browser.find(".verdict button")
        return
    press(browser, "button", "Revoke this ID")
    see(browser, "main", "the ID may be wrong")
    press(browser, "#confirm")
    see(browser, ".outcome.warn", "No task has this ID")
    browser.open("/history")
    recorded = see(browser, "#operations tr:has(.badge.warn)", typo).text
    assert "No task was found with this ID" in recorded
    assert "Tasks affected" not in recorded


@pytest.mark.slow
def test_stopped_worker_changes_the_overview(browser: Browser, node: Node) -> None:
    unit = "celery-orders-worker@batch"
    browser.open("/")
    see(browser, "#hosts")
    node.host.check_output("systemctl stop %s", unit)
    try:
        see(browser, "#status .verdict.bad")
        see(browser, "#status", "batch")
        for path in ("/workers", "/queue?name=batch"):
            browser.open(path)
            see(browser, ".missing", "celery@batch")
    finally:
        node.host.check_output("systemctl start %s", unit)
    wait_for("the worker", lambda: not browser.find(".missing"), seconds=60)


@pytest.mark.slow
def test_backlog_is_counted_by_name_and_can_be_set_aside_on_redis(browser: Browser, node: Node) -> None:
    name = f"flood.{RUN}"
    node.celery_python(f"for number in range(29): app.send_task({name!r}, queue='batch', countdown=86_400)")
    browser.open("/queue?name=batch")
    assert "29" in see(browser, "#names tr", name).text.split()
    if uses_rabbitmq(node):
        assert not browser.find("#names button")
        return

    def confirm(label: str, outcome: str) -> None:
        press(browser, f"button[aria-label='{label}']")
        press(browser, "#confirm")
        see(browser, ".outcome.good", outcome)

    # Otherwise a worker would take the tasks that are brought back.
    node.host.check_output("celery-exec celery-platform pause batch")
    try:
        for verb in ("Set aside", "Bring back", "Set aside"):
            confirm(f"{verb}: {name}", "29 tasks")
        browser.open("/")
        press(browser, "#queues a", "29 tasks set aside")
        press(browser, f"button[aria-label='Delete: {name}']")
        node.celery_python(f"for number in range(10): app.send_task({name!r}, queue='batch')")
        node.host.check_output("celery-exec celery-platform backlog set-aside %s --yes", name)
        press(browser, "#confirm", "Delete 29 tasks")
        see(browser, "#aside", "10 tasks")
        confirm(f"Delete: {name}", "10 tasks")
        browser.open("/history")
        see(browser, "#operations", f"{name} (29)")
    finally:
        node.host.check_output("celery-exec celery-platform resume batch")


@pytest.mark.parametrize(
    ("path", "selector", "text"),
    [
        ("/", "#queues", "critical"),
        ("/", "#hosts .badge", ""),
        ("/queue?name=batch", "#held", "Held"),
        ("/tasks", "#chart", "Runs per minute"),
        ("/tasks?period=week", "#tasks", "orders.tasks."),
        ("/workers", "h2", "celery@batch"),
        ("/schedule", "table", "expire_carts"),
        ("/schedule", "#countdowns a", "batch"),
        ("/task?id=*", "#log", "No host has logged this ID"),
        ("/queue/pause?queue=batch&reason=+", "[role=alert]", "Give a reason"),
        ("/history", "#releases", "current"),
        ("/runbooks/CeleryDeadLetters.html", "h2", "Resolution"),
    ],
)
def test_page_shows_its_data_on_a_phone(browser: Browser, path: str, selector: str, text: str) -> None:
    browser.resize(360)
    try:
        browser.open(path)
        see(browser, selector, text)
        assert browser.script("return document.documentElement.scrollWidth") <= 360
    finally:
        browser.resize(1200)


@pytest.mark.slow
def test_task_in_a_paused_queue_is_counted_and_revoked(browser: Browser, node: Node) -> None:
    browser.open("/")
    press(browser, "[aria-label='Pause: batch']")
    press(browser, ":popover-open :focus", keys=MARKUP + Keys.ENTER)
    try:
        see(browser, ".outcome.good", "confirmed by 1 worker")
        see(browser, "#queues", MARKUP)
        task = node.celery_python("print(app.send_task('orders.tasks.batch_import', [0]).id)")
        row = "#queues tr:has([aria-label='Resume: batch'])"
        see(browser, f"{row} [data-label=Waiting]", "1")
        # The peak depends on the earlier tests, which share the console.
        see(browser, f"{row} .plot", "peak")
        browser.open("/workers")
        see(browser, ".badge.warn", "batch (paused)")
        press(browser, "body", keys="/")
        press(browser, "#search:focus", keys=task + Keys.ENTER)
        press(browser, "button", "Revoke the task")
        press(browser, "#confirm")
        see(browser, ".outcome.good", "confirmed the revoke")
        see(browser, "#state", "Revoked")
        assert not browser.find(".verdict button")
    finally:
        browser.open("/")
        press(browser, "button", "Resume")
        see(browser, ".outcome.good", "Resume batch")
    browser.open(f"/task?id={task}")
    see_after_refresh(browser, "#log", "Discarding revoked task")
    see(browser, "h1", "orders.tasks.batch_import")
    browser.open("/history")
    see(browser, "#operations", f"Reason: {MARKUP}")


@pytest.mark.slow
def test_running_task_is_listed_and_terminated(browser: Browser, node: Node) -> None:
    task = node.celery_python("print(app.send_task('orders.tasks.batch_import', [180], soft_time_limit=200, time_limit=210).id)")
    browser.open("/workers")
    press(browser, "a", task)
    press(browser, "button", "Terminate the task")
    press(browser, "#confirm")
    see(browser, ".outcome.good")
    see(browser, "#state", "Revoked")


@pytest.mark.slow
def test_periodic_task_runs_now(browser: Browser) -> None:
    browser.open("/schedule")
    press(browser, "button[aria-label*=carts]", "Run now")
    press(browser, "#confirm")
    press(browser, ".outcome.good .id")
    see(browser, "#state", "Succeeded")


@pytest.mark.slow
def test_only_selected_tasks_are_deleted(browser: Browser, node: Node) -> None:
    mark = uuid.uuid4().hex
    node.celery_python(f"for _ in range(3): app.send_task('orders.tasks.decline_payment', [{mark!r}]).get(60, propagate=False)")
    browser.open(f"/failures?q={mark}")
    see_after_refresh(browser, "h1", "3 tasks")
    press(browser, "#groups a")
    for box, count, left in (("tbody [type=checkbox]", 1, "2 tasks"), ("#all", 2, "No fail")):
        press(browser, box, keys=Keys.SPACE)
        press(browser, "button", "Delete selected")
        press(browser, "#confirm", f"Delete {count} task")
        see(browser, ".outcome.good", f"{count} deleted")
        see(browser, ".heading, .empty", left)


@pytest.mark.slow
def test_pages_report_a_stopped_redis_and_recover(browser: Browser, node: Node) -> None:
    task = node.celery_python("result = app.send_task('orders.tasks.batch_import', [0]); result.get(60); print(result.id)")
    browser.open("/")
    see(browser, "#hosts")
    if uses_rabbitmq(node):
        return
    node.host.check_output("systemctl stop redis-server")
    try:
        see(browser, "[role=alert]", "Cannot read the queues")
        assert browser.find("#status .verdict.bad")
        browser.open(f"/task?id={task}")
        see(browser, "[role=alert]", "Cannot read the task")
        assert not browser.find(".verdict button")
    finally:
        node.host.check_output("systemctl start redis-server")
    see(browser, "#state", "Succeeded")
