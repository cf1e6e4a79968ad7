"""A failover behind one endpoint: new connections reach the new primary, and open connections stay with the old one."""

import selectors
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import kombu
import pytest
import redis
from celery import Celery
from redbeat.schedulers import get_redis

from celery_platform._beat import redbeat_config
from celery_platform._brokers.redis import failover
from celery_platform._compat import backports
from celery_platform._results import redis_backend
from celery_platform.settings import Settings
from support.sentinels import Servers
from support.sites import cli, free_port, wait_for

OURS, KOMBUS = "celery_platform._brokers.redis.transport:Transport", "kombu.transport.redis:Transport"


class Endpoint:
    """A TCP proxy in front of two Redis servers."""

    def __init__(self, servers, replicated):
        self.target = servers.redis()
        self.next = servers.redis(replica_of=self.target if replicated else None)
        self.old, self.new, self.replicated = servers.client(self.target), servers.client(self.next), replicated
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"redis://127.0.0.1:{self.listener.getsockname()[1]}"
        self.settings = Settings(application="shop", broker_url=self.url, result_backend=self.url)
        self.running = True
        self.thread = threading.Thread(target=self._forward)
        self.thread.start()

    def demote(self):
        if self.replicated:
            self.old.set("written", 1)
            assert self.old.wait(1, 20_000)
        self.new.replicaof("NO", "ONE")
        # The old primary gets nothing from the new one, which is the worst case for subscribers.
        self.old.replicaof("127.0.0.1", free_port())

    def redirect(self):
        self.target = self.next

    def fail_over(self):
        self.demote()
        self.redirect()

    def _forward(self):
        with selectors.DefaultSelector() as selector:
            selector.register(self.listener, selectors.EVENT_READ)
            while self.running:
                for key, _ in selector.select(0.1):
                    if key.fileobj is self.listener:
                        client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.target))
                        selector.register(client, selectors.EVENT_READ, server)
                        selector.register(server, selectors.EVENT_READ, client)
                    elif key.fileobj.fileno() >= 0 and not self._copy(key.fileobj, key.data):
                        for end in (key.fileobj, key.data):
                            selector.unregister(end)
                            end.close()
            for key in selector.get_map().values():
                key.fileobj.close()

    @staticmethod
    def _copy(source, target):
        with suppress(OSError):
            data = source.recv(65536)
            target.sendall(data)
            return data


@pytest.fixture
def endpoint(request, tmp_path, monkeypatch):
    monkeypatch.setattr(failover, "_endpoints", set())
    with Servers(tmp_path) as servers:
        endpoint = Endpoint(servers, replicated=getattr(request, "param", False))
        failover.install(Celery(set_as_current=False), endpoint.settings)
        yield endpoint
        endpoint.running = False
        endpoint.thread.join()


@pytest.mark.parametrize("transport", [OURS, KOMBUS])
@pytest.mark.promise("The primary becomes a replica")
def test_publish_waits_until_the_endpoint_leads_to_a_primary(endpoint, transport):
    errors = []

    def redirect_late(error, interval):
        errors.append(error)
        if len(errors) == 3:
            endpoint.redirect()

    with kombu.Connection(endpoint.url, transport=transport) as connection:
        producer = connection.Producer()
        producer.publish("before", routing_key="work")
        endpoint.demote()
        policy = {"max_retries": 5, "interval_start": 0, "interval_step": 0, "interval_max": 0, "errback": redirect_late}
        producer.publish("after", routing_key="work", retry=True, retry_policy=policy)
    assert endpoint.new.llen("work") == 1


def test_control_command_reaches_subscribers_of_the_new_primary(endpoint):
    exchange = kombu.Exchange("celery.pidbox", type="fanout")
    with kombu.Connection(endpoint.url, transport=OURS) as connection, endpoint.new.pubsub() as subscriber:
        producer = connection.Producer(exchange=exchange)
        producer.publish("before")
        endpoint.fail_over()
        subscriber.subscribe("/0.celery.pidbox")
        assert subscriber.get_message(timeout=20)["type"] == "subscribe"
        producer.publish("revoke", retry=True, declare=[exchange], retry_policy={"interval_start": 0})
        assert subscriber.get_message(timeout=20)["type"] == "message"


def test_waiter_gets_a_result_that_only_the_new_primary_has(endpoint, monkeypatch):
    monkeypatch.setattr(failover, "CHECK_INTERVAL", 0.1)
    reader, worker = (Celery(backend=endpoint.url, set_as_current=False) for _ in range(2))
    backports.install(reader, endpoint.settings)
    redis_backend.install()
    worker.backend.store_result("one", None, "STARTED")
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(lambda: reader.AsyncResult("one").get(timeout=20))
        wait_for("the subscription", endpoint.old.pubsub_channels)
        endpoint.fail_over()
        worker.backend.store_result("one", 7, "SUCCESS")
        assert waiting.result() == 7


def test_chord_counter_is_written_to_the_new_primary(endpoint):
    app = Celery(backend=endpoint.url, set_as_current=False)
    redis_backend.install()
    app.backend.get_state("opens a connection")
    endpoint.fail_over()
    app.backend.add_to_chord("group", None)
    assert endpoint.new.get("celery-taskset-meta-group.t") == b"1"


@pytest.mark.parametrize("endpoint", [True], indirect=True)
def test_redbeat_keeps_its_lock(endpoint):
    app = Celery(set_as_current=False)
    app.conf.update(redbeat_config.celery_config(endpoint.settings))
    failover.install(app, endpoint.settings)
    lock = get_redis(app).lock("lock", timeout=30)
    assert lock.acquire()
    assert lock.extend(1)
    endpoint.fail_over()
    assert lock.extend(600)
    assert endpoint.new.ttl("lock") > 60


def test_replica_at_another_address_still_raises_read_only_error(endpoint):
    endpoint.demote()
    with pytest.raises(redis.ReadOnlyError):
        endpoint.old.set("key", 1)


SHOP = """
import os, time
from celery import Celery

app = Celery("shop")

@app.task(name="work")
def work(name, hold=False):
    print(name, file=open("ran", "a"))
    while hold and not os.path.exists("go"):
        time.sleep(0.05)
    if name == "bad":
        raise ValueError(name)
    return name
"""


@pytest.mark.slow
@pytest.mark.parametrize("endpoint", [True], indirect=True)
@pytest.mark.parametrize(("transport", "pool"), [("atomic", "prefork"), ("atomic", "threads"), ("kombu", "prefork")])
@pytest.mark.promise("The same happens while tasks run")
def test_worker_survives_and_no_good_task_fails(site, endpoint, transport, pool):
    site.write(SHOP)
    site.set(broker_url=f"{endpoint.url}/0", result_backend=f"{endpoint.url}/1", queues='["default"]', redis_transport=transport)
    app, ran = site.producer(), site.folder / "ran"
    backports.install(app, endpoint.settings)
    redis_backend.install()
    with site.worker("--concurrency=3", f"--pool={pool}", "--without-mingle") as worker:
        sent = [app.send_task("work", (name, True)) for name in ("running", "bad")]
        wait_for("both to start", lambda: ran.exists() and len(ran.read_text().split()) == 2)
        endpoint.demote()
        (site.folder / "go").touch()
        wait_for("the worker to notice", lambda: "Connection to broker lost" in site.log() or worker.poll(), why=site.log)
        endpoint.redirect()
        sent.append(app.send_task("work", ("after",)))
        assert [str(result.get(timeout=60, propagate=False)) for result in sent] == ["running", "bad", "after"]
        wait_for("the acknowledgements", lambda: endpoint.new.hlen("dead-letters") and not endpoint.new.hlen("unacked"), why=site.log)
        assert app.control.ping(timeout=20, limit=1)
        assert worker.poll() is None, site.log()
    assert "1 dead letters" in cli(site, "queues").stdout
    assert transport == "kombu" or sorted(ran.read_text().split()) == ["after", "bad", "running"]
