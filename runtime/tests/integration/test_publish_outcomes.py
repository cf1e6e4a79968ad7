"""`send_task` ends at `publish_timeout`, and its error tells whether the task may still run.

The transports' own timeouts are set to an hour, so a call that ignores the deadline hangs.
"""

import pickle
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
from celery import Celery
from kombu import pools, transport
from kombu.exceptions import OperationalError

from celery_platform._bootstrap import configuration, startup
from celery_platform._brokers import writes
from celery_platform.exceptions import OutcomeUnknown
from celery_platform.settings import SecretStr, Settings
from support.outages import alarm, without_majority
from support.permissions import APPLICATION, PASSWORD, PRODUCER
from support.sentinels import MASTER, Servers
from support.targets import only_in_test_all, slow_cases

__all__ = ["alarm"]

HOUR = 3600


@pytest.fixture(autouse=True)
def own_transports(monkeypatch):
    monkeypatch.setattr(transport, "TRANSPORT_ALIASES", dict(transport.TRANSPORT_ALIASES))
    monkeypatch.setattr(transport, "_transport_cache", {})
    yield
    pools.reset()


def sender(url, publish_timeout=2, **values):
    settings = Settings(application="shop:app", broker_url=url, publish_timeout=publish_timeout, **values)
    app = Celery("shop", set_as_current=False)
    configuration.apply(app, settings)
    startup.install_connections(app, settings)
    app.conf.broker_transport_options |= {"confirm_timeout": HOUR, "socket_timeout": HOUR, "write_timeout": HOUR}
    return app


def failure(app, name, *args):
    with pytest.raises(OperationalError) as raised:
        app.send_task(name, args, task_id=name)
    return raised.value


def assert_unknown(app, name, *args):
    error = pickle.loads(pickle.dumps(failure(app, name, *args)))
    assert isinstance(error, OutcomeUnknown)
    assert error.task_id == name
    assert f"task {name}, which may still run" in str(error)


def assert_not_sent(app, reason=""):
    error = failure(app, "refused")
    assert not isinstance(error, OutcomeUnknown)
    assert reason in str(error)


@pytest.fixture
def rabbit(restricted_rabbitmq):
    url = restricted_rabbitmq.replace(f"{APPLICATION}@", f"{PRODUCER}@")
    return lambda **values: sender(url, broker_password=SecretStr(PASSWORD), declare_queues=False, **values)


def queued(site):
    with site.producer().connection_for_read() as connection:
        return [message.headers["task"] for message in iter(lambda: connection.default_channel.basic_get("default"), None)]


@pytest.mark.parametrize("resource", ["memory", *slow_cases("disk")])
def test_only_the_task_that_meets_an_alarm_may_still_run(rabbit, site, alarm, resource):
    app = rabbit()
    app.conf.task_send_sent_event = False
    app.send_task("before")
    with alarm(resource):
        assert_unknown(app, "first")
        assert_not_sent(app, "alarm")
    app.send_task("after")
    assert sorted(queued(site)) in (["after", "before", "first"], ["after", "before"])


@only_in_test_all
def test_at_most_once_detects_an_alarm_on_an_open_connection_and_keeps_it(rabbit, site, alarm):
    app = rabbit()
    with app.producer_or_acquire() as producer:
        app.send_task("before", producer=producer)
        connection = producer.connection.connection
    with alarm(), writes.at_most_once():
        assert_not_sent(app, "alarm")
        assert_not_sent(app, "alarm")
    app.send_task("after")
    assert connection.connected
    assert queued(site) == ["before", "after"]


@only_in_test_all
def test_deadline_covers_writing_a_large_message(rabbit, alarm):
    app = rabbit()
    app.conf.update(task_compression=None, task_send_sent_event=False)
    app.send_task("before")
    with alarm():
        assert_unknown(app, "large", "x" * 15_000_000)


@only_in_test_all
def test_task_is_sent_once_if_the_alarm_ends_before_the_deadline(rabbit, site, alarm):
    app = rabbit(publish_timeout=60)
    app.conf.broker_transport_options["confirm_timeout"] = 2
    app.send_task("before")
    with ThreadPoolExecutor() as pool:
        with alarm(), pytest.raises(TimeoutError):
            (sending := pool.submit(app.send_task, "during")).result(5)
        sending.result()
    assert queued(site) == ["before", "during"]


@only_in_test_all
def test_lost_majority_is_unknown(rabbit, rabbitmq_node, restricted_rabbitmq):
    app = rabbit()
    app.send_task("before")
    with without_majority(rabbitmq_node[1], "default", restricted_rabbitmq):
        assert_unknown(app, "during")


def test_frozen_redis_gets_one_unknown_task(tmp_path):
    with Servers(tmp_path) as servers:
        port = servers.redis()
        app = sender(f"redis://127.0.0.1:{port}/0", key_prefix="")
        app.send_task("before")
        servers.running[port].send_signal(signal.SIGSTOP)
        assert_unknown(app, "first")
        assert_not_sent(app)
        servers.running[port].send_signal(signal.SIGCONT)
        app.send_task("after")
        assert b"refused" not in b"".join(servers.client(port).lrange("default", 0, -1))


@only_in_test_all
@pytest.mark.parametrize("fault", ["CONFIG SET maxmemory 1", "CONFIG SET min-replicas-to-write 1", "replica", "kill"])
def test_redis_refusal_is_not_unknown(tmp_path, fault):
    with Servers(tmp_path) as servers:
        port = servers.redis()
        app = sender(f"redis://127.0.0.1:{port}/0")
        app.send_task("before")
        if fault == "kill":
            servers.kill(port)
        else:
            servers.client(port).execute_command(f"REPLICAOF 127.0.0.1 {servers.redis()}" if fault == "replica" else fault)
        assert_not_sent(app)


@only_in_test_all
def test_deadline_covers_replicas_and_sentinels(tmp_path):
    with Servers(tmp_path) as servers:
        sentinel = servers.sentinel(servers.redis(), down_after=60_000)
        app = sender(f"sentinel://127.0.0.1:{sentinel}/0", sentinel_master=MASTER, confirm_replicas=1)
        app.conf.broker_transport_options["sentinel_kwargs"]["socket_timeout"] = HOUR
        assert_unknown(app, "unreplicated")
        servers.running[sentinel].send_signal(signal.SIGSTOP)
        assert_not_sent(app)


@only_in_test_all
def test_deadline_covers_the_wait_for_a_pooled_connection(redis_url):
    app = sender(f"{redis_url}/0")
    with ExitStack() as taken:
        for _ in range(app.producer_pool.limit):
            taken.enter_context(app.producer_pool.acquire())
        assert_not_sent(app, "in use")
