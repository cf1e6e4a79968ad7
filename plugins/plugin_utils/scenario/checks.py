"""Helpers for a scenario's testinfra tests, which import this file as `celery_stack_checks`.

The file also runs as a program on the lab's hosts, so it needs only the standard library.
"""

from __future__ import annotations

import json
import re
import socket
import ssl
import struct
import subprocess
from pathlib import Path
from typing import Any

#: The role host_checks stores the state that the inventory expects of a host here.
_SETTINGS = "/etc/celery-platform-checks.json"
_SECONDS = 30


def expected_units(host: Any) -> list[str]:
    """Return the systemd units that the inventory wants to run on a testinfra host."""
    file = host.file(_SETTINGS)
    return list(json.loads(file.content_string)["expected"]["units"]) if file.exists else []


def anonymous_logins(host: Any) -> dict[str, str]:
    """Log in to each Redis, Sentinel and RabbitMQ on a testinfra host without a password. With TLS, the client has a valid certificate.

    Returns:
        `refused`, `accepted` or the error, by server. A server that is down has not refused.
    """
    return dict(json.loads(host.check_output("python3 -c %s", Path(__file__).read_text()))) if host.file(_SETTINGS).exists else {}


def _connect(address: str, port: int, pki: dict[str, str] | None) -> socket.socket:
    connection = socket.create_connection((address, port), _SECONDS)
    if not pki:
        return connection
    context = ssl.create_default_context(cafile=pki["ca"])
    context.check_hostname = False
    context.load_cert_chain(pki["client_certificate"], pki["client_key"])
    return context.wrap_socket(connection)


def _redis(connection: socket.socket) -> str:
    connection.sendall(b"PING\r\n")
    answer = connection.recv(200)
    return "refused" if answer.startswith(b"-NOAUTH") else "accepted" if answer.startswith(b"+PONG") else repr(answer)


def _amqp(connection: socket.socket) -> str:
    """Log in as `guest`, as a client does whose URL has no login."""

    def sized(content: bytes) -> bytes:
        return struct.pack(">I", len(content)) + content

    def method() -> bytes:
        return stream.read(struct.unpack(">BHI", stream.read(7))[2] + 1)

    stream = connection.makefile("rb")
    connection.sendall(b"AMQP\0\0\x09\x01")
    method()
    # Without this capability, RabbitMQ closes the connection without a reason.
    properties = sized(b"\x0ccapabilitiesF" + sized(b"\x1cauthentication_failure_closet\x01"))
    start_ok = struct.pack(">HH", 10, 11) + properties + b"\x05PLAIN" + sized(b"\0guest\0guest") + b"\x05en_US"
    connection.sendall(b"\x01\0\0" + sized(start_ok) + b"\xce")
    answer = method()
    return "refused" if b"ACCESS_REFUSED" in answer else "accepted" if answer.startswith(struct.pack(">HH", 10, 30)) else repr(answer)


def _logins(expected: dict[str, Any]) -> dict[str, str]:
    servers = {kind: (_redis, one["address"], one["port"], one["tls"]) for kind, one in expected["servers"].items()}
    found = {}
    if expected["rabbitmq_nodes"]:
        listed = subprocess.run(["/usr/sbin/rabbitmq-diagnostics", "listeners"], capture_output=True, text=True, check=False).stdout
        listeners = re.findall(r"Interface: \[?([^\s\]]+)\]?, port: (\d+), protocol: amqp(/ssl)?,", listed)
        servers |= {f"rabbitmq {address}:{port}": (_amqp, address, int(port), tls) for address, port, tls in listeners}
        found = {} if listeners else {"rabbitmq": "no listener"}
    for name, (log_in, address, port, tls) in servers.items():
        try:
            with _connect(address, port, expected["pki"] if tls else None) as connection:
                found[name] = log_in(connection)
        except (OSError, struct.error) as error:
            found[name] = str(error)
    return found


if __name__ == "__main__":
    print(json.dumps(_logins(json.loads(Path(_SETTINGS).read_text())["expected"])))
