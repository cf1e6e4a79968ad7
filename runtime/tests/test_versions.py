"""The versions of Celery and kombu that applications may pin, each installed beside the runtime package, with real workers."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path

import pytest
import redis
from celery import Celery

from celery_platform import redis_transport, versions
from celery_platform.settings import BadSettings, Settings
from helpers.early_binding import assert_same_as_unused
from helpers.sites import Site, wait_for
from helpers.targets import only_in_test_all

RUNTIME = Path(__file__).parents[1]
#: With PYTHONDONTWRITEBYTECODE, each worker would compile Celery again.
INSTALL = ("pip", "install", "--quiet", "--compile-bytecode")
#: Beside each, the newest that fits of all else that the runtime package asks for: with 5.7, the newest there is. LOWEST: the lowest.
LOWEST = "lowest"
VERSIONS = (LOWEST, "5.4", "5.5", "5.6", "5.7")

SHOP = """
import time
from celery import Celery
app = Celery("shop", set_as_current=True)
# As Django projects do.
app.config_from_object({"CELERY_ACCEPT_CONTENT": ["pickle"]}, namespace="CELERY")

@app.task
def add(a, b):
    return a + b

@app.task
def total(numbers):
    return sum(numbers)

@app.task
def fail():
    raise ValueError("no stock")

@app.task(bind=True, max_retries=2)
def again(self):
    if self.request.retries < 2:
        # Three seconds pass through two of RabbitMQ's delay queues.
        raise self.retry(countdown=3)
    return self.request.retries

@app.task
def sleep(seconds):
    time.sleep(seconds)
    return seconds
"""
#: What a user does with all of it, in the environment of that version; prints what came of it. Its argument is the module of `app`.
USER = """
import importlib, json, sys, time
from celery import chord, group
app = importlib.import_module(sys.argv[1]).app
from celery_platform.dead_letters import store_of
from celery_platform.settings import load_settings
from shop import add, again, fail, sleep, total
done = {}
done["result"] = add.delay(1, 2).get(timeout=20)
done["a batch"] = sorted(group(add.s(n, n) for n in range(5))().get(timeout=20))
done["a chord"] = chord([add.s(n, 1) for n in range(3)])(total.s()).get(timeout=20)
start = time.monotonic()
add.apply_async((1, 2), countdown=2).get(timeout=20)
done["a countdown"] = 1.5 < time.monotonic() - start < 8
done["no early one"] = add.apply_async((1, 2), countdown=0.3).get(timeout=20)
done["a retry"] = again.delay().get(timeout=20)
failed = fail.delay()
done["a failure"] = type(failed.get(timeout=20, propagate=False)).__name__
deadline, letters = time.monotonic() + 10, []
while not letters and time.monotonic() < deadline:
    time.sleep(0.2)
    letters = [(letter.task, letter.reason) for letter in store_of(app, load_settings()).list() if letter.id == failed.id]
done["a dead letter"] = letters
done["remote control"] = len(app.control.ping(timeout=5, limit=1))
try:
    add.apply_async((1, 2), queue="misspelt")
except Exception as error:
    done["a wrong queue"] = type(error).__name__
done["own settings"] = [app.conf.accept_content]
print(json.dumps(done))
"""
EXPECTED = {
    "result": 3,
    "a batch": [0, 2, 4, 6, 8],
    "a chord": 6,
    "a countdown": True,
    "no early one": 3,
    "a retry": 2,
    "a failure": "ValueError",
    "a dead letter": [["shop.fail", "failed"]],
    "remote control": 1,
    "a wrong queue": "QueueNotFound",
    "own settings": [["json"]],
}


@pytest.fixture(scope="module", params=VERSIONS)
def pinned(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Install a minor version, as an application that pins it gets it; return it and the path of its Python."""
    python = tmp_path_factory.mktemp("version") / "bin/python"
    uv = Path(sys.executable).with_name("uv")
    pins = [f"celery[redis]=={request.param}.*", f"kombu=={request.param}.*"]
    if request.param == LOWEST:
        pins = ["celery[redis]", "--resolution=lowest-direct"]
    subprocess.run([uv, "venv", "--quiet", f"--python={sys.executable}", python.parents[1]], check=True)
    subprocess.run([uv, *INSTALL, f"--python={python}", *pins, f"{RUNTIME}[beat,breakers,encryption]"], check=True)
    subprocess.run([uv, "pip", "check", f"--python={python}"], check=True)
    subprocess.run([uv, "pip", "freeze", f"--python={python}"], check=True)
    return f"{request.param} {python}"


@only_in_test_all
@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
def test_all_that_a_user_does(
    site: Site, pinned: str, broker: str, pool: str, redis_url: str, rabbitmq: tuple[str, object], monkeypatch: pytest.MonkeyPatch
) -> None:
    minor, python = pinned.split(" ")
    monkeypatch.setattr(sys, "executable", python)
    site.write(SHOP)
    (site.folder / "user.py").write_text(USER)
    site.set(broker_url=f"{redis_url}/0" if broker == "redis" else rabbitmq[0], result_backend=f"{redis_url}/1", key_prefix="shop:")
    if broker == "rabbitmq":
        site.secret(broker_password="guest")
    with site.worker("--queues=default", f"--pool={pool}"):
        done = [json.loads(site.run("python", "user.py", "celery_platform.worker", timeout=120).stdout.splitlines()[-1])]
        # A producer: a process of the user's own.
        site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
        done.append(json.loads(site.run("python", "user.py", "shop", timeout=120).stdout.splitlines()[-1]))

    assert done == [EXPECTED, EXPECTED]
    print(f"Celery {minor}, {broker}, {pool}: {sum(map(len, done))} of {2 * len(EXPECTED)}")
    assert "Falling back to kombu's Redis transport" not in site.log()
    assert "The application's accept_content is overridden" in site.log()


@only_in_test_all
@pytest.mark.parametrize("role", ["worker", "producer", "imported-first"])
def test_use_at_import_changes_no_setting(site: Site, pinned: str, role: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "executable", pinned.split(" ")[1])
    assert_same_as_unused(site, role)


@only_in_test_all
def test_the_transport_for_redis_keeps_its_promises(pinned: str) -> None:
    minor, python = pinned.split(" ")
    if version("celery").startswith(f"{minor}."):
        pytest.skip("all other tests run with this version")
    uv = Path(sys.executable).with_name("uv")
    tools = ["ansible-core", "celery-redbeat", "flower", "hypothesis", "pytest", "pytest-testinfra", "pytest-xdist"]
    subprocess.run([uv, *INSTALL, f"--python={python}", *tools], check=True)
    tests = [RUNTIME / f"tests/test_{name}.py" for name in ("leases", "redis_transport", "scheduled")]
    # Their slow ones run once, with the version that this checkout has.
    quick = {name: value for name, value in os.environ.items() if name != "TEST_ALL"}
    subprocess.run([python, "-m", "pytest", "-q", "-n2", "-p", "no:cacheprovider", *tests], cwd=RUNTIME, env=quick, check=True, timeout=600)


@pytest.mark.parametrize("module", ["worker", "producer"])
def test_workers_and_producers_import_neither_pydantic_nor_rich_nor_click(site: Site, module: str) -> None:
    site.write("from celery import Celery\napp = Celery('shop')\n")
    site.set(broker_url="redis://h/0")
    # Celery itself imports a part of click. With None there, any further import is an error.
    without = "import sys, celery.app.base; sys.modules.update(dict.fromkeys(['pydantic', 'rich', 'click']))"
    site.run("python", "-c", f"{without}; import celery_platform.{module}")


#: As a web server sends it; its parts end later than results are kept, the first one, too.
LATE = """
from celery import chord
from shop import add, total
print(chord([add.s(1, 2).set(countdown=3), add.s(3, 4).set(countdown=6)])(total.s()).get(timeout=20))
"""


@only_in_test_all
def test_a_chord_waits_longer_than_results_are_kept(site: Site, pinned: str, redis_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "executable", pinned.split(" ")[1])
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", result_expires="2")
    with site.worker("--queues=default", "--concurrency=2"):
        site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
        assert site.run("python", "-c", LATE).stdout.strip() == "10"


#: Python collects a result, as chance has it, while its process subscribes to another one.
COLLECTED = """
import gc
from shop import add, app
gc.disable()
add.delay(1, 2).get(timeout=20)
pubsub = app.backend.result_consumer._pubsub
send = pubsub.connection.send_command

def collect_and_send(*arguments, **options):
    gc.collect()
    return send(*arguments, **options)

pubsub.connection.send_command = collect_and_send
left = add.delay(1, 2)
left.itself = left
del left
print(add.delay(3, 4).get(timeout=20), add.delay(5, 6).get(timeout=20))
print(*app.backend.client.pubsub_channels())
"""


@only_in_test_all
def test_a_result_that_is_collected_holds_nobody_up(site: Site, pinned: str, redis_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "executable", pinned.split(" ")[1])
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    with site.worker("--queues=default"):
        site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
        results, channels = site.run("python", "-c", COLLECTED, timeout=60).stdout.splitlines()
    assert results == "7 11"
    assert len(channels.split()) <= 1


@only_in_test_all
def test_a_worker_takes_as_many_tasks_as_before_rabbitmq_was_lost(
    site: Site, pinned: str, redis_url: str, rabbitmq: tuple[str, Callable[..., str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", pinned.split(" ")[1])
    site.write(SHOP)
    site.set(broker_url=rabbitmq[0], result_backend=f"{redis_url}/1")
    site.secret(broker_password="guest")
    app = site.producer()
    with site.worker("--queues=default", "--concurrency=3"):
        running = [app.send_task("shop.sleep", (3,)) for _ in range(3)]
        wait_for("their start", lambda: all(task.state == "STARTED" for task in running))
        rabbitmq[1]("close_all_connections", "as in a failover")
        wait_for("their end", lambda: all(task.ready() for task in running))
        for _ in range(6):
            app.send_task("shop.sleep", (5,))
        inspect = app.control.inspect(timeout=2, limit=1)
        wait_for("three at once", lambda: [len(tasks) for tasks in (inspect.active() or {}).values()] == [3])


@only_in_test_all
@pytest.mark.parametrize("loses_broker", [False, True])
def test_a_time_limit_holds(site: Site, pinned: str, redis_url: str, monkeypatch: pytest.MonkeyPatch, loses_broker: bool) -> None:
    monkeypatch.setattr(sys, "executable", pinned.split(" ")[1])
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    # With one process, it would not see the loss before the task has ended.
    with site.worker("--queues=default", "--concurrency=2"), redis.Redis.from_url(redis_url) as server:
        task = site.producer().send_task("shop.sleep", (60,), time_limit=5)
        wait_for("its start", lambda: task.state == "STARTED")
        if loses_broker:
            time.sleep(0.5)
            server.client_kill_filter(_type="normal", skipme=True)
        wait_for("its end", task.ready, seconds=20)
        assert ("Connection to broker lost" in site.log()) == loses_broker
    assert type(task.result).__name__ in ("TimeLimitExceeded", "SoftTimeLimitExceeded")


def settings(url: str, **more: str) -> Settings:
    return Settings(application="shop:app", broker_url=url, **more, given=frozenset(more))


def test_the_transport_for_redis_is_kombus_own_where_ours_is_not_proven(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(redis_transport, "PROVEN", ("0.1",))
    monkeypatch.setattr(redis_transport.transports, "TRANSPORT_ALIASES", before := dict(redis_transport.transports.TRANSPORT_ALIASES))
    redis_transport.install(Celery("shop", set_as_current=False), settings("redis://h/0"))

    assert before == redis_transport.transports.TRANSPORT_ALIASES
    assert f"supports kombu 0.1, but {version('kombu')} is installed" in caplog.text

    with pytest.raises(BadSettings, match="allowed: kombu"):
        redis_transport.install(Celery("shop", set_as_current=False), settings("redis://h/0", redis_transport="atomic"))


@pytest.mark.parametrize(
    "configure",
    [
        lambda app: app.conf.update(task_time_limit=7),
        lambda app: setattr(app.conf, "task_time_limit", 7),
        lambda app: app.config_from_object({"task_time_limit": 7}),
        lambda app: app.config_from_object({"CELERYD_TASK_TIME_LIMIT": 7}),
        lambda app: app.config_from_object({"SHOP_TASK_TIME_LIMIT": 7}, namespace="SHOP"),
        lambda app: app.add_defaults({"task_time_limit": 7}),
    ],
)
def test_what_an_application_sets_is_known_however_it_does(configure: Callable[[Celery], None]) -> None:
    app = Celery("shop", set_as_current=False)
    configure(app)

    assert (versions.is_set(app, "task_time_limit"), versions.is_set(app, "task_acks_late")) == (True, False)
