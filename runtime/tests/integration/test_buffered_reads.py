"""A worker's event loop reads messages that wait in a buffer of the process, where they do not make the socket readable."""

import select
import socket
import ssl
import threading
import time
from contextlib import closing, suppress

import pytest
import redis
from kombu import Connection, Consumer, Exchange, Producer, Queue
from kombu.asynchronous.hub import Hub

from celery_platform._brokers.rabbitmq import transport as rabbitmq_transport
from celery_platform._brokers.redis import transport as redis_transport
from support.authority import Authority
from support.sites import wait_for

#: Seconds for which the relay collects the server's data, so that consecutive frames share a TLS record.
COLLECT = 0.2


def relay(listener, context, port):
    """Serve one TLS client, and pass its data to and from a plain port."""
    with (
        suppress(OSError),
        context.wrap_socket(listener.accept()[0], server_side=True) as client,
        socket.create_connection(("127.0.0.1", port)) as server,
    ):
        while True:
            if server in select.select([client, server], [], [])[0]:
                time.sleep(COLLECT)
                source, target = server, client
            else:
                source, target = client, server
            if not (data := source.recv(65536)):
                return
            target.sendall(data)


@pytest.fixture
def tls_connection(rabbitmq, tmp_path):
    issued, context = Authority().issue(["127.0.0.1"]), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    (tmp_path / "server.pem").write_bytes(issued.certificate + issued.key)
    context.load_cert_chain(tmp_path / "server.pem")
    plain = Connection(rabbitmq[0])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, args=(listener, context, plain.port), daemon=True).start()
        address = {"hostname": "127.0.0.1", "port": listener.getsockname()[1], "virtual_host": plain.virtual_host}
        with Connection(**address, ssl={"cert_reqs": ssl.CERT_NONE}, transport=rabbitmq_transport.Transport) as connection:
            yield connection


def test_deliveries_in_the_tls_record_of_a_reply_are_read_at_once(rabbitmq, tls_connection):
    queue, received = Queue("batch"), []
    with Connection(rabbitmq[0], transport_options={"confirm_publish": True}) as sender:
        for number in range(4):
            Producer(sender).publish(number, routing_key=queue.name, declare=[queue])
    with closing(Hub()) as hub:
        tls_connection.register_with_event_loop(hub)
        consumer = Consumer(tls_connection, [queue], callbacks=[lambda body, _: received.append(body)], no_ack=True, auto_declare=False)
        consumer.consume()
        assert tls_connection.connection.sock.pending(), "the deliveries must share the record of the reply"
        # With this timer, an idle poll takes ten seconds.
        hub.call_later(60, print)
        deadline = time.monotonic() + 5
        while len(received) < 4 and time.monotonic() < deadline:
            hub.run_once()
        assert received == [0, 1, 2, 3]
        assert time.monotonic() < deadline

    tls_connection.collect()
    for callback in list(hub.on_tick):
        callback()
    assert not hub.on_tick


def test_invalid_broadcast_does_not_delay_the_next_ones_on_redis(redis_url):
    exchange, received = Exchange("commands", "fanout"), []
    with Connection(redis_url, transport=redis_transport.Transport) as connection, redis.Redis.from_url(redis_url) as client:
        consumer = Consumer(connection, [Queue("mine", exchange)], callbacks=[lambda body, _: received.append(body)], no_ack=True)
        consumer.consume()
        with suppress(TimeoutError):
            connection.drain_events(timeout=0.1)
        wait_for("the subscription", client.pubsub_numpat)
        producer = Producer(connection, exchange)
        producer.publish("first")
        client.publish(consumer.channel._get_publish_topic(exchange.name, ""), "no JSON")
        producer.publish("second")
        connection.drain_events(timeout=5)
    assert received == ["first", "second"]
