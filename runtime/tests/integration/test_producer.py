"""Producers, such as web servers, cron jobs and shells, whose application code has no settings for the deployment."""

from __future__ import annotations

import re
import textwrap
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from celery import Celery

from celery_platform._serialization.keyring import generate_key
from support.permissions import PASSWORD, PRODUCER, add_redis_user
from support.sentinels import Servers
from support.silent_port import silent_port
from support.sites import Site, wait_for
from support.targets import on_redis_first, only_in_test_all, slow_cases

#: The application that workers run and producers import. Its code names a broker on a developer's machine.
TASKS = """
from celery import Celery
app = Celery("shop", broker="redis://127.0.0.1:1/0")
@app.task(name="sell")
def sell(number):
    return number + 1
@app.task(name="total")
def total(numbers):
    return sum(numbers)
"""
#: The ways in which web applications create and configure their Celery application. Each defines a task `sell`.
APPLICATIONS = {
    "plain": "from shop import sell",
    "django": """
        import os, sys, types
        os.environ["DJANGO_SETTINGS_MODULE"] = "project_settings"
        module = types.ModuleType("project_settings")
        module.CELERY_BROKER_URL, module.CELERY_TASK_ACKS_LATE = "amqp://guest@127.0.0.1:1//", False
        module.CELERY_RESULT_BACKEND = "redis://127.0.0.1:1/1"
        sys.modules["project_settings"] = module
        from celery import Celery, shared_task
        app = Celery("project")
        app.config_from_object("project_settings", namespace="CELERY")
        @shared_task(name="sell")
        def sell(number): pass
    """,
    "factory": """
        from celery import Celery, shared_task
        @shared_task(name="sell")
        def sell(number): pass
        def create_app():
            app = Celery("flask")
            app.config_from_object({"broker_url": "redis://127.0.0.1:1/9", "result_backend": "redis://127.0.0.1:1/9"})
            app.set_default()
            return app
        create_app()
        create_app()
    """,
    "read before it is configured": """
        from celery import Celery
        app = Celery("late")
        assert app.conf.task_default_queue
        app.config_from_object({"broker_url": "redis://127.0.0.1:1/9"})
        sell = app.signature("sell")
    """,
    "send_task as the first use": """
        from types import SimpleNamespace
        from celery import Celery
        app = Celery("client", broker="redis://127.0.0.1:1/9")
        sell = SimpleNamespace(delay=lambda *args: app.send_task("sell", args, serializer="json"))
    """,
    "several": """
        from celery import Celery
        from shop import app as other
        assert other.conf.broker_url
        app = Celery("second", broker="redis://127.0.0.1:1/0")
        sell = app.signature("sell")
    """,
}


@pytest.fixture(params=["redis", "rabbitmq"])
def shop(request: pytest.FixtureRequest, site: Site, redis_url: str) -> Iterator[Site]:
    """Return a site with encryption and a running worker."""
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", key_prefix="shop:", queues='["batch", "default"]')
    site.set(encryption="on", routes='{"sell": {"queue": "batch"}}')
    site.secret(encryption_keys=generate_key())
    if request.param == "rabbitmq":
        request.getfixturevalue("restricted_rabbitmq")
    with site.worker("--queues=batch"):
        yield site


@contextmanager
def producer(site: Site) -> Iterator[Site]:
    """Make a site's processes producers until the block ends."""
    site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
    yield site
    del site.environment["CELERY_LOADER"]


def run(site: Site, *sources: str, check: bool = True) -> str:
    """Run these lines as a producer, and return the output."""
    with producer(site):
        done = site.run("python", "-c", "\n".join(map(textwrap.dedent, sources)), check=check, timeout=120)
    return done.stdout if check else done.stdout + done.stderr


@on_redis_first("shop")
def test_every_kind_of_application_sends_and_reads_its_results(shop: Site) -> None:
    for name, source in APPLICATIONS.items():
        assert run(shop, source, "print(sell.delay(6).get(timeout=20))") == "7\n", name


def test_encrypted_result_is_bound_to_its_task_id_if_the_backend_is_used_first(site: Site, redis_url: str) -> None:
    site.write("from celery import Celery\napp = Celery('shop')\n")
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", encryption="on")
    site.secret(encryption_keys=generate_key())
    source = """
        from shop import app
        backend = app.backend
        backend.store_result("paid", 7, "SUCCESS")
        backend.set(backend.get_key_for_task("unpaid"), backend.get(backend.get_key_for_task("paid")))
        print(backend.get_result("paid"))
        backend.get_result("unpaid")
    """
    output = run(site, source, check=False)
    assert output.startswith("7\n")
    assert "encrypted for a different task or result" in output


@only_in_test_all
@pytest.mark.parametrize("shop", ["rabbitmq", pytest.param("redis", marks=only_in_test_all)], indirect=True)
def test_forked_processes_and_threads_can_send(shop: Site) -> None:
    """As under gunicorn with `--preload` and under uWSGI, the parent has already sent a task, and has open connections."""
    source = """
        import os, sys, traceback
        from concurrent.futures import ThreadPoolExecutor
        from shop import app, sell
        assert sell.delay(0).get(timeout=20) == 1
        parents = app.pool, app.amqp.producer_pool, app.backend
        children = []
        for number in range(3):
            if not (child := os.fork()):
                try:
                    assert not {id(app.pool), id(app.amqp.producer_pool), id(app.backend)} & set(map(id, parents))
                    with ThreadPoolExecutor(4) as pool:
                        assert list(pool.map(lambda n: sell.delay(n).get(timeout=20), range(8))) == list(range(1, 9))
                except BaseException:
                    traceback.print_exc()
                    sys.stderr.flush()
                    os._exit(1)
                os._exit(0)
            children.append(child)
        ends = [os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) for child in children]
        print(ends, sell.delay(1).get(timeout=20))
    """
    shown = run(shop, source, check=False)
    assert shown == "[0, 0, 0] 2\n"


@only_in_test_all
def test_requests_that_arrive_during_configuration_reach_the_deployments_broker(site: Site, redis_url: str) -> None:
    """They arrive before and after Celery reads the application's own settings, which would connect them to the wrong broker."""
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", publish_timeout="3")
    source = """
        import faulthandler, time
        from concurrent.futures import ThreadPoolExecutor
        from celery_platform._bootstrap import configuration
        from shop import app, sell
        faulthandler.dump_traceback_later(60, exit=True)
        apply = configuration.apply
        def apply_slowly(*arguments):
            time.sleep(0.5)
            return apply(*arguments)
        configuration.apply = apply_slowly
        app.on_configure.connect(lambda **_: time.sleep(0.5), weak=False)
        def send(after):
            time.sleep(after)
            return app.send_task("sell", (1,)).id
        with ThreadPoolExecutor() as pool:
            first = pool.submit(lambda: sell.delay(1))
            others = list(pool.map(send, (SECOND, 2)))
        print(len({first.result().id, *others}))
    """
    for second in ("0.25", "0.75"):
        assert run(site, source.replace("SECOND", second)) == "3\n", second


@on_redis_first("shop")
def test_remote_control_works_as_the_first_use_of_the_application(shop: Site) -> None:
    """The mailbox is created while the settings are being read."""
    assert "pong" in run(shop, "from shop import app; print(app.control.ping(timeout=10, limit=1))")


@only_in_test_all
def test_concurrent_remote_control_and_send_do_not_deadlock(site: Site, redis_url: str) -> None:
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    source = """
        import faulthandler, time
        from concurrent.futures import ThreadPoolExecutor
        from shop import app, sell
        faulthandler.dump_traceback_later(30, exit=True)
        app.on_configure.connect(lambda **_: time.sleep(1), weak=False)
        def ask():
            time.sleep(0.5)
            return app.control.mailbox
        with ThreadPoolExecutor() as pool:
            asked, sent = pool.submit(ask), pool.submit(sell.delay, 1)
            print(type(asked.result()).__module__, len(sent.result().id))
    """
    assert run(site, source) == "celery_platform._brokers.redis.control 36\n"


@only_in_test_all
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_groups_chords_and_countdowns_arrive(shop: Site) -> None:
    source = """
        from celery import group, signature
        from shop import sell
        print(group(sell.s(n) for n in range(3)).delay().get(timeout=20), sell.apply_async((1,), countdown=1).get(timeout=20))
        print((sell.s(1) | sell.s()).delay().get(timeout=20))
    """
    assert run(shop, source) == "[1, 2, 3] 2\n3\n"


@only_in_test_all
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_undeclared_queue_is_an_error_for_the_sender(shop: Site) -> None:
    source = "from shop import sell\nfrom celery.exceptions import QueueNotFound\n"
    source += "try: sell.apply_async((1,), queue='celery')\nexcept QueueNotFound as error: print(error)\n"
    assert "celery" in run(shop, source)


def test_invalid_settings_raise_an_error_that_names_the_variable_on_each_send(site: Site) -> None:
    site.write(TASKS)
    site.set(broker_url="redis://127.0.0.1:1/0", publish_timeout="soon")
    source = """
        from shop import app, sell
        for _ in range(2):
            try:
                sell.delay(1)
            except Exception as error:
                print(type(error).__name__, error)
        print("lives")
    """
    told = "BadSettings CELERY_PLATFORM_PUBLISH_TIMEOUT is 'soon'"
    assert re.fullmatch(rf"{told}.*\n{told}.*\nlives\n", run(site, source))
    # Importing the application raises no error, because the settings are read only when it needs its broker.
    assert run(site, "import shop; print('imported')") == "imported\n"


def test_producer_changes_neither_logging_nor_signal_handlers(site: Site) -> None:
    site.write(TASKS)
    site.set(broker_url="redis://127.0.0.1:1/0", log_format="json")
    source = """
        import logging, signal, sys
        logging.basicConfig(format="mine %(message)s", stream=sys.stdout, level=logging.INFO)
        before = [signal.getsignal(number) for number in signal.valid_signals()], logging.root.handlers[:], logging.getLogRecordFactory()
        from shop import app
        assert app.conf.broker_url.endswith(":1/0") and app.conf.task_create_missing_queues is False
        after = [signal.getsignal(number) for number in signal.valid_signals()], logging.root.handlers[:], logging.getLogRecordFactory()
        print(before == after)
    """
    assert run(site, source) == "True\n"


@pytest.mark.parametrize("broker", ["redis://127.0.0.1:{silent}/0", *slow_cases("redis://127.0.0.1:1/0", "amqp://127.0.0.1:1//")])
def test_unreachable_broker_raises_an_error_at_the_publish_timeout(site: Site, broker: str) -> None:
    site.write(TASKS)
    source = """
        import time
        from kombu.exceptions import OperationalError
        from shop import sell
        begin = time.monotonic()
        try: sell.delay(1)
        except OperationalError as error: print(round(time.monotonic() - begin, 1), error)
    """
    with silent_port() as port:
        site.set(broker_url=broker.format(silent=port), publish_timeout="2")
        shown = run(site, source)
    seconds, _, told = shown.partition(" ")
    assert told.startswith("The broker did not accept the task: ")
    assert float(seconds) >= 2


def test_wait_for_a_result_survives_a_failover(site: Site, tmp_path: Path) -> None:
    site.write(TASKS)
    with Servers(tmp_path) as servers, ThreadPoolExecutor() as pool:
        port = servers.redis()
        site.set(broker_url=f"redis://127.0.0.1:{port}/0", result_backend=f"redis://127.0.0.1:{port}/1", key_prefix="shop:")
        # The timeout is longer than a busy machine takes to restart a server.
        site.set(publish_timeout="25")
        source = "from shop import sell\nprint(sell.apply_async((6,), task_id='one').get(timeout=100))"
        waiting = pool.submit(run, site, source, check=False)
        with redis.Redis(port=port) as client:
            # Celery reads the result once after it subscribes, without retries. The second MGET comes from the wait that follows.
            wait_for("a waiting client", lambda: client.info("commandstats").get("cmdstat_mget", {}).get("calls", 0) >= 2)
        servers.kill(port)
        time.sleep(6)
        servers.redis(port=port)
        stored = Celery(backend=f"redis://127.0.0.1:{port}/1", set_as_current=False)
        stored.conf.result_backend_transport_options = {"global_keyprefix": "shop:"}
        stored.backend.store_result("one", 7, "SUCCESS")
        assert waiting.result() == "7\n"


def test_a_producer_needs_no_package_but_celery(site: Site, redis_url: str) -> None:
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0")
    absent = "import sys; sys.modules |= dict.fromkeys(['cryptography', 'redbeat', 'prometheus_client'])\n"
    assert run(site, absent, "from shop import sell; print(len(sell.delay(1).id))") == "36\n"


def test_producer_publish_timeout_defaults_to_ten_seconds(site: Site) -> None:
    site.write(TASKS)
    site.set(broker_url="redis://127.0.0.1:1/0")
    source = "from shop import app; print(app.conf.task_publish_retry_policy['max_retries'])"
    assert run(site, source) == "10\n"
    site.set(publish_timeout="7")
    assert run(site, source) == "7\n"


def test_application_with_an_explicit_loader_keeps_its_broker(site: Site) -> None:
    site.write(TASKS)
    site.set(broker_url="redis://127.0.0.1:1/0")
    source = "from celery import Celery; print(Celery('own', broker='redis://127.0.0.1:2/0', loader='app').conf.broker_url)"
    assert run(site, source) == "redis://127.0.0.1:2/0\n"


@only_in_test_all
def test_celery_url_variables_do_not_override_the_deployments_broker(site: Site, redis_url: str) -> None:
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.environment |= {"CELERY_BROKER_URL": "redis://127.0.0.1:1/0", "CELERY_RESULT_BACKEND": "redis://127.0.0.1:1/1"}
    with site.worker("--queues=default"):
        assert run(site, "from shop import sell; print(sell.delay(1).get(timeout=20))") == "2\n"


@only_in_test_all
def test_worker_is_configured_as_a_worker_despite_the_producer_loader(site: Site, redis_url: str) -> None:
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    with producer(site), site.worker("--queues=default"):
        assert site.producer().send_task("sell", (1,)).get(timeout=20) == 2


# --- The permissions of the producer user in Redis ---


@pytest.fixture
def limited(site: Site, redis_url: str) -> Iterator[tuple[Site, redis.Redis]]:
    """Return a site whose producers log in as the producer user of the role redis, and a client for that Redis."""
    server = redis.Redis.from_url(redis_url, decode_responses=True)
    add_redis_user(server, PRODUCER, queues=("batch", "default", "idle"))
    site.write(TASKS)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.set(key_prefix="shop:", queues='["batch", "default", "idle"]', routes='{"sell": {"queue": "batch", "priority": 3}}')
    site.secret(broker_password=PASSWORD, result_backend_password=PASSWORD)
    with site.worker("--queues=batch,default"):
        for name in ("BROKER_URL", "RESULT_BACKEND"):
            site.environment[f"CELERY_PLATFORM_{name}"] = site.environment[f"CELERY_PLATFORM_{name}"].replace("shop@", "shop-producer@")
        yield site, server


def test_producer_stamps_tasks_for_coalescing(limited: tuple[Site, redis.Redis]) -> None:
    site, server = limited
    site.set(coalesce='["total"]')

    run(site, "from shop import total; total.apply_async([[]], queue='idle')")

    (key,) = server.scan_iter("shop:*idle*", _type="list")
    assert server.info("server")["run_id"] in server.lindex(key, 0)


def test_producer_user_can_send_tasks_and_read_results(limited: tuple[Site, redis.Redis]) -> None:
    site, server = limited
    source = """
        from celery import chord, group
        from shop import app, sell
        print(group(sell.s(n) for n in range(3)).delay().get(timeout=20), sell.apply_async((1,), countdown=1).get(timeout=20))
        print((sell.s(1) | sell.s()).delay().get(timeout=20))
        print(chord([sell.s(1), sell.s(2)])(app.signature("total")).get(timeout=20))
        result = sell.delay(1); result.get(timeout=20); result.forget()
        from celery.result import GroupResult
        kept = group(sell.s(n) for n in range(2)).delay(); kept.save()
        print(GroupResult.restore(kept.id, app=app).get(timeout=20)); kept.delete()
    """
    assert run(site, source).splitlines() == ["[1, 2, 3] 2", "3", "5", "[1, 2]"]
    # A task that no replica confirms is withdrawn.
    site.set(confirm_replicas="1", confirm_timeout="1", publish_timeout="1")
    told = run(site, "from shop import sell; sell.apply_async((1,), queue='idle')", check=False)
    assert re.search(r"which may still run: .* removed from queue \S+ because only 0 of 1 replicas confirmed it", told)
    assert server.llen("shop:idle\x06\x163") == 0


def test_producer_user_is_denied_all_other_commands(limited: tuple[Site, redis.Redis]) -> None:
    _, server = limited
    address = server.connection_pool.connection_kwargs
    client = redis.Redis(address["host"], address["port"], username="shop-producer", password=PASSWORD, decode_responses=True)
    server.mset({"other": "x", "shop:mine": "x"})
    server.lpush("shop:default", "a task")
    attempts: list[tuple[str | int, ...]] = [
        ("GET", "other"),
        ("GET", "shop:mine"),
        ("LRANGE", "shop:default", 0, -1),
        ("RPOP", "shop:default"),
        ("BRPOP", "shop:default", 1),
        ("DEL", "shop:default"),
        ("HGETALL", "shop:unacked"),
        ("HGETALL", "shop:dead-letters"),
        ("PUBLISH", "/0.celery.pidbox", "shutdown"),
        ("PUBLISH", "shop:/0.celery.pidbox", "shutdown"),
        ("KEYS", "*"),
        ("SCAN", 0),
        ("FLUSHALL",),
        ("CONFIG", "GET", "*"),
        ("ACL", "LIST"),
        ("EVAL", "return redis.call('GET', 'other')", 0),
    ]
    for attempt in attempts:
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.execute_command(*attempt)
    server.acl_log_reset()
