"""Diagnosis of a real RabbitMQ node through its listener."""

import os
import signal
import ssl
import subprocess
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import amqp
import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq import health as rabbitmq_health
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq import queries
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import Rabbit, RabbitError
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.health import listener_fault

from support.authority import Authority
from support.brokers import running_rabbitmq
from support.sites import free_port
from support.waiting import wait_for

AUTHORITY = Authority()


def issue(folder, days):
    for name, content in zip(("cacert", "cert", "key"), (AUTHORITY.certificate, *AUTHORITY.issue(["localhost"], days)), strict=True):
        (folder / name).write_bytes(content)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    folder = tmp_path_factory.mktemp("rabbitmq")
    issue(folder, 30)
    settings = {"listeners.tcp": "none", "listeners.ssl.1": f"127.0.0.1:{free_port()}", "connection_max": "3"}
    settings |= {f"ssl_options.{name}file": str(folder / name) for name in ("cacert", "cert", "key")}
    with running_rabbitmq(folder, "".join(f"{name} = {value}\n" for name, value in settings.items())) as control:
        yield settings, control, folder


def test_connection_limit_is_reported(node):
    settings, _, _ = node

    def connect():
        # The node may still count the probe's connection.
        with suppress(amqp.NotAllowed):
            return connections.enter_context(amqp.Connection(settings["listeners.ssl.1"], ssl={"cert_reqs": ssl.CERT_NONE}))

    with ExitStack() as connections:
        for _ in range(3):
            wait_for("a healthy node", lambda: not listener_fault(settings))
            wait_for("a connection", connect)

        assert "connection_max of 3" in listener_fault(settings)
    wait_for("a healthy node", lambda: not listener_fault(settings))


def test_expired_certificate_is_reported_until_it_is_reloaded(node):
    settings, control, folder = node
    issue(folder, -1)
    control("eval", "ssl:clear_pem_cache().")
    assert "certificate has expired" in listener_fault(settings)

    issue(folder, 30)
    control("eval", "ssl:clear_pem_cache().")
    assert listener_fault(settings) == ""


def test_query_needs_rabbitmqctl_only_after_a_failure(node, monkeypatch):
    _, control, folder = node
    name = control("eval", "atom_to_list(node()).").strip('"')
    (folder / "env.conf").write_text(f"NODENAME={name}\nexport HOME={folder}\n")
    monkeypatch.setattr(queries, "ENVIRONMENT_FILE", folder / "env.conf")
    monkeypatch.setattr(queries, "AS_RABBITMQ", ())

    def run_command(command, **_):
        if command[0] == "rabbitmqctl":
            return 69, "", "the cause"
        done = subprocess.run(command, capture_output=True, text=True, timeout=30)
        return done.returncode, done.stdout, done.stderr

    rabbit = Rabbit(SimpleNamespace(run_command=run_command), name)

    assert queries.query(rabbit, 'io:format("~s~n", [node()]).') == f"{name}\n"
    with pytest.raises(RabbitError, match="the cause"):
        queries.query(rabbit, "1 = 2.")
    with pytest.raises(RabbitError, match="did not answer within 1 seconds"):
        queries.query(rabbit, "timer:sleep(5000).", seconds=1)


def test_hung_node_is_reported(node, monkeypatch):
    settings, control, _ = node
    monkeypatch.setattr(rabbitmq_health, "RESPONSE_TIME", 0.5)
    pid = int(control("eval", "os:getpid().").strip('"'))
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for("the fault", lambda: "does not respond" in listener_fault(settings))
    finally:
        os.kill(pid, signal.SIGCONT)
