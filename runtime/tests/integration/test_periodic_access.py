"""Only the application's broker user can change the state of periodic tasks."""

import json
import time

import pytest
import redis
from amqp.exceptions import AccessRefused
from kombu.messaging import Producer

from celery_platform._beat.report_store import QUEUE, FileStore, publish_event
from celery_platform._observability.periodic_channel import EXCHANGE
from celery_platform._observability.periodic_report import EVENT_FIELD, REPORT_EVENT, SUCCESS_EVENT, Record, Report
from celery_platform.settings import Settings
from support import permissions
from support.shop import shop
from support.sites import wait_for
from support.targets import on_redis_first
from support.watchers import running

__all__ = ["shop"]

OVERDUE = "celery_periodic_task_overdue_seconds"
on_rabbitmq = pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)


def report(name):
    return Report("file", time.time(), {"id": Record(name, "works", "daily", pending=(1,))}).to_json()


def publish_celery_event(app, connection, kind, text="", hostname="sender"):
    events = app.events.Dispatcher(connection, hostname=hostname, enabled=False, buffer_while_offline=False)
    events.publish(kind, {EVENT_FIELD: text}, Producer(connection, auto_declare=False))


def overdue(metrics):
    return [key[1] for key, value in metrics.scrape().items() if key[0] == OVERDUE and value]


def wait_for_tick(app, connection, metrics):
    """Wait until the exporter has handled all earlier events."""

    def ticked():
        publish_celery_event(app, connection, "beat-tick", hostname="last")
        return any("last" in key for key in metrics.scrape())

    wait_for("the tick", ticked)


def become_monitor(shop, redis_url, *rules):
    permissions.add_redis_user(redis.Redis.from_url(redis_url), permissions.MONITORING, *rules)
    shop.set(broker_url=shop.environment["CELERY_PLATFORM_BROKER_URL"].replace("shop@", "monitoring@"))
    shop.secret(broker_password=permissions.PASSWORD)


@on_redis_first("shop")
def test_producer_cannot_replace_the_report_or_add_a_success(shop, redis_url, request):
    app, server = shop.producer(), redis.Redis.from_url(redis_url)
    permissions.add_redis_user(server, permissions.PRODUCER)
    with shop.worker("--without-mingle"), app.connection_for_write() as beat:
        become_monitor(shop, redis_url)
        with running(shop) as metrics, beat.clone(userid=permissions.PRODUCER, password=permissions.PASSWORD) as producer:
            wait_for("the report", lambda: publish_event(app, beat, "beat", REPORT_EVENT, report("real")) or overdue(metrics))
            publish_celery_event(app, producer, REPORT_EVENT, report("forged"))
            publish_celery_event(app, producer, SUCCESS_EVENT, json.dumps({"id": time.time()}))
            wait_for_tick(app, producer, metrics)
            assert overdue(metrics) == ["real"]
            with pytest.raises(Exception, match=r"ACCESS_REFUSED|[Nn]o permissions"):
                publish_event(app, producer, "web", REPORT_EVENT, report("forged"))
    denied = permissions.redis_denials(server) or wait_for("the log entry", request.getfixturevalue("rabbitmq_log").denials)
    assert all(permissions.PRODUCER in entry for entry in denied)


@pytest.mark.slow
@on_redis_first("shop")
def test_exporter_without_the_permission_warns_and_receives_other_events(shop, redis_url, request):
    app = shop.producer()
    become_monitor(shop, redis_url, "clearselectors", "allkeys", "+@all", "&shop:/0.celeryev/*")
    if app.conf.broker_url.startswith("amqp"):
        request.getfixturevalue("rabbitmq")[1]("set_permissions", permissions.MONITORING, *["^[^:]*$"] * 3)
    with running(shop) as metrics, app.connection_for_write() as beat:
        wait_for_tick(app, beat, metrics)
        assert "Cannot monitor periodic tasks" in (shop.folder / "exporter.log").read_text()
    assert permissions.redis_denials(redis.Redis.from_url(redis_url)) or request.getfixturevalue("rabbitmq_log").denials()


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["rabbitmq unrestricted"], indirect=True)
def test_exporter_can_start_before_beat_on_a_managed_rabbitmq(shop):
    app = shop.producer()
    shop.set(declare_queues="false")
    with running(shop) as metrics, app.connection_for_write() as beat:
        wait_for_tick(app, beat, metrics)
        wait_for("the report", lambda: publish_event(app, beat, "beat", REPORT_EVENT, report("real")) or overdue(metrics))


def take(store, connection):
    with store.take_successes((), connection) as found:
        return found


@on_rabbitmq
def test_monitors_cannot_change_the_queue_of_successes(shop, rabbitmq_log):
    store = FileStore(Settings(application="shop:app", broker_url="amqp://"))
    app = shop.producer()
    with app.connection_for_write() as connection, connection.clone(userid=permissions.MONITORING) as monitor:
        assert take(store, connection) == {}
        publish_celery_event(app, connection, SUCCESS_EVENT, '{"forged": 1}')
        publish_event(app, connection, "worker", SUCCESS_EVENT, '{"new": 2}')
        channel = monitor.default_channel
        for change in (channel.queue_purge, channel.queue_delete, channel.basic_get, lambda name: channel.queue_unbind(name, EXCHANGE)):
            with pytest.raises(AccessRefused):
                change(QUEUE)
            wait_for("the log entry", rabbitmq_log.denials)
        assert take(store, connection) == {"new": 2}
