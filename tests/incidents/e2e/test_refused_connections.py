"""Brokers that run but refuse new clients, each repaired with its runbook and without the application's source."""

from __future__ import annotations

import shutil
from collections.abc import Callable

import pytest

from support.authority import expire
from support.incidents.lab import Lab
from support.incidents.model import Incident
from support.targets import nightly_except
from support.waiting import wait_for

PKI = "/etc/ssl/celery-platform"
LIMIT = 100
#: Takes every free connection of both brokers, up to twice the limit, and keeps them open.
LEAK = f"""
import contextlib, socket, ssl, time
import amqp
files = dict(ca_certs="{PKI}/ca.crt", certfile="{PKI}/host.crt", keyfile="{PKI}/host.key")
context = ssl.create_default_context(cafile=files["ca_certs"])
context.load_cert_chain(files["certfile"], files["keyfile"])
redis, rabbitmq = [], []
while max(len(redis), len(rabbitmq)) < {2 * LIMIT}:
    before = len(redis) + len(rabbitmq)
    with contextlib.suppress(OSError):
        redis.append(context.wrap_socket(socket.create_connection(("127.0.0.1", 6379), 5), server_hostname="127.0.0.1"))
    with contextlib.suppress(OSError, amqp.AMQPError):
        connection = amqp.Connection("127.0.0.1:5671", "leak", "leak", virtual_host="depot", ssl=files)
        connection.connect()
        rabbitmq.append(connection)
    if len(redis) + len(rabbitmq) == before:
        open("/run/exhausted", "w").close()
        time.sleep(1)
time.sleep(3600)
"""


def queue_tasks(lab: Lab) -> None:
    """Leave tasks in the brokers. Their workers start again during the incident, so they can consume only after the repair."""
    lab.type("systemctl stop <service>")
    for broker in lab.brokers:
        assert not lab.send(broker, 50)


def assert_refused(lab: Lab) -> None:
    for broker in lab.brokers:
        assert lab.send(broker), f"{broker} still accepts tasks"
    lab.type("systemctl start --no-block <service>")
    shutil.rmtree(lab.source)


def exhaust_connections(lab: Lab) -> None:
    lab.edit(redis_settings={"maxclients": LIMIT}, rabbitmq_settings={"connection_max": LIMIT})
    lab.deploy("--tags redis,rabbitmq")
    queue_tasks(lab)
    lab.ssh("rabbitmqctl add_user leak leak && rabbitmqctl set_permissions -p depot leak '' '' ''")
    lab.ssh("cat > /run/leak.py", stdin=LEAK)
    lab.ssh("systemd-run --unit leak $(celery-exec --application depot python -c 'import sys; print(sys.executable)') /run/leak.py")
    wait_for("the leak", lambda: lab.ssh("find /run -maxdepth 1 -name exhausted"), seconds=120, every=2)
    assert_refused(lab)


def raise_limits(lab: Lab) -> None:
    lab.edit(redis_settings={"maxclients": 10 * LIMIT}, rabbitmq_settings={"connection_max": 10 * LIMIT})
    output = lab.follow("ConnectionsExhausted", "production deploy")
    assert "maxclients" in output
    assert "connection_max" in output


def expired(lab: Lab, pem: str) -> str:
    return expire(pem, (lab.inventory / "pki/ca.key").read_bytes(), lab.secret("pki_ca_passphrase"))


def expire_certificates(lab: Lab, names: tuple[str, ...] = ("host", "client")) -> None:
    """Load expired certificates into the running brokers. Established connections remain, as they do when time passes."""
    queue_tasks(lab)
    lab.ssh(f"cp -a {PKI} /run/valid")
    for name in names:
        lab.ssh(f"cat > {PKI}/{name}.crt", stdin=expired(lab, lab.ssh(f"cat {PKI}/{name}.crt")))
    login = "REDISCLI_AUTH=$(cat) redis-cli --tls --cacert ca.crt --cert host.crt --key host.key"
    lab.ssh(f"cd /run/valid && {login} config set tls-cert-file {PKI}/host.crt", stdin=lab.secret("redis_requirepass"))
    served = "openssl s_client -connect 127.0.0.1:5671 </dev/null 2>/dev/null | openssl x509 -noout -checkend 0 || true"
    wait_for("RabbitMQ to reload its certificate", lambda: "will expire" in lab.ssh(served), seconds=150, every=3)
    assert_refused(lab)


def renew_certificates(lab: Lab) -> None:
    processes = "systemctl show --property=MainPID redis-server rabbitmq-server"
    before = lab.ssh(processes)
    assert "has expired" in lab.follow("CertificateAboutToExpire", "--keep-release$")
    assert lab.ssh(processes) == before


def expire_ca(lab: Lab) -> None:
    file = lab.inventory / "pki/ca.crt"
    file.write_text(expired(lab, file.read_text()))
    expire_certificates(lab, ("host", "client", "ca"))


def replace_ca(lab: Lab) -> None:
    lab.follow("CertificateAboutToExpire", "production replace-ca")
    assert lab.ssh(f"cat {PKI}/ca.crt") == (lab.inventory / "pki/ca.crt").read_text().strip()


INCIDENTS = [
    Incident("Connections exhausted", "ConnectionsExhausted", exhaust_connections, raise_limits),
    Incident(
        "Expired certificate",
        "CertificateAboutToExpire",
        expire_certificates,
        renew_certificates,
        failing="celery-stack -e production status",
    ),
    Incident("Expired CA", "CertificateAboutToExpire", expire_ca, replace_ca, failing="celery-stack -e production status"),
]


@pytest.mark.parametrize("incident", nightly_except(INCIDENTS, "expired-ca"))
def test_runbook_resolves_incident(incident: Incident, lab: Lab, record_property: Callable[[str, object], None]) -> None:
    incident.run(lab, record_property)
