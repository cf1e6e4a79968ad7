"""Removing a node from a real RabbitMQ cluster deletes no message."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack
from types import SimpleNamespace
from uuid import uuid4

import pytest
from amqp import Message
from ansible_collections.celery_platform.stack.plugins.modules import rabbitmq_forget
from kombu import Connection

from support.brokers import running_rabbitmq
from support.ports import free_port
from support.waiting import wait_for

pytestmark = pytest.mark.needs("rabbitmq-server")


class Ended(Exception):
    """The module has returned its result."""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """Start two nodes. Return rabbitmqctl for each by its name, and a function that connects to the second."""
    cookie, nodes, port = uuid4().hex, {}, free_port()
    with ExitStack() as stack:
        for name, listeners in (("staying", "listeners.tcp = none"), ("leaving", f"listeners.tcp.1 = 127.0.0.1:{port}")):
            (folder := tmp_path / name).mkdir()
            (folder / ".erlang.cookie").touch(0o600)
            (folder / ".erlang.cookie").write_text(cookie)
            seeds = "".join(f"cluster_formation.classic_config.nodes.1 = {node}\n" for node in nodes)
            control = stack.enter_context(running_rabbitmq(folder, f"{listeners}\n{seeds}"))
            nodes[control("eval", "atom_to_list(node()).").strip('"')] = control
        monkeypatch.setenv("HOME", str(tmp_path / "staying"))
        monkeypatch.setenv("ERL_FLAGS", "+sbwt none -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}")
        yield nodes, lambda: Connection(f"amqp://guest:guest@127.0.0.1:{port}//", transport_options={"confirm_publish": True})


@pytest.fixture
def forget(cluster, monkeypatch):
    """Return a function that runs the module on the first node, and returns its result with the warnings."""
    staying, leaving = cluster[0]

    def run(check=False, members=(staying, leaving), before_command=lambda command: None):
        result = {"warnings": []}

        def end(**values):
            result.update(values)
            raise Ended

        def run_command(command, environ_update):
            before_command(command)
            done = subprocess.run([f"/usr/lib/rabbitmq/bin/{command[0]}", *command[1:]], capture_output=True, text=True, check=False)
            return done.returncode, done.stdout, done.stderr

        module = SimpleNamespace(params={"node": staying, "nodes": [staying], "members": members}, check_mode=check, get_bin_path=str)
        vars(module).update(run_command=run_command, warn=result["warnings"].append, fail_json=end, exit_json=end)
        monkeypatch.setattr(rabbitmq_forget, "AnsibleModule", lambda **_: module)
        with pytest.raises(Ended):
            rabbitmq_forget.main()
        return result

    return run


def test_node_is_removed_only_when_its_own_queues_are_known_to_be_empty(cluster, forget):
    nodes, connect = cluster
    (_, on_staying), (leaving, on_leaving) = nodes.items()
    queues = {"celery": {}, "taken": {}, "single": {"x-queue-type": "quorum", "x-quorum-initial-group-size": 1}}

    def send(channel, queue):
        channel.basic_publish(Message("task", delivery_mode=2), routing_key=queue)

    assert "did not configure" in forget(members=[])["msg"]

    on_staying("set_policy", "celery-platform-temporary", "^events$", '{"max-length": 5}')
    with connect() as connection:
        channel = connection.channel()
        for queue, arguments in (queues | {"events": {}}).items():
            channel.queue_declare(queue, durable=True, auto_delete=False, arguments=arguments)
            send(channel, queue)
        assert channel.basic_get("taken")

        refusal = forget(check=True)["msg"]
        assert "only there: celery in the vhost / (1), single in the vhost / (1), taken in the vhost / (1). Stop" in refusal
        channel.queue_delete("single")

    on_leaving("eval", "rabbit:stop().")
    refusal = forget()["msg"]
    assert "may hold messages: celery in the vhost /, taken in the vhost /. Put" in refusal
    assert f"rabbitmqctl forget_cluster_node {leaving}" in refusal

    on_leaving("start_app")
    with connect() as connection:
        channel = connection.channel()
        for queue in ("celery", "taken"):
            wait_for("the message that was kept", lambda queue=queue: channel.basic_get(queue, no_ack=True))

        late = forget(before_command=lambda command: "await_online_quorum" in command[-1] and send(channel, "celery"))
        assert "only there: celery in the vhost / (1). Stop" in late["msg"]
        assert channel.basic_get("celery", no_ack=True)

    removed = forget()
    assert removed["forgotten"] == [leaving]
    assert removed["warnings"][1].endswith("existed only there: celery in the vhost /, taken in the vhost /")
