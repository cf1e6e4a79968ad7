"""Plain Celery with the READMEs' settings, against real brokers with the configuration that the roles render."""

from __future__ import annotations

import os
import pwd
import re
import subprocess
from contextlib import ExitStack

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.client import Client, connect
from cryptography.x509.oid import ExtendedKeyUsageOID

from support.authority import BOTH, Authority
from support.brokers import running_rabbitmq
from support.ports import free_port, is_listening
from support.preflight import SECRET, site
from support.readme_clients import WITHOUT_TLS, ReadmeClient
from support.waiting import wait_for

pytestmark = pytest.mark.needs("redis-server")

MODES = ["required", "optional"]
SLOW_MODES = ["optional", pytest.param("required", marks=pytest.mark.slow)]


def own_certificates(folder, usages, server="localhost"):
    """Write a server's certificate that has only one name, and a client's. Return the settings for them."""
    authority = Authority()
    (folder / "ca.crt").write_bytes(authority.certificate)
    for name, issued in (("host", authority.issue([server], usages=usages)), ("client", authority.issue(["client"]))):
        (folder / f"{name}.crt").write_bytes(issued.certificate)
        (folder / f"{name}.key").write_bytes(issued.key)
    return {"pki_private_ca": False, "pki_directory": str(folder), "redis_bind": "127.0.0.1"}


def usages_for(mode):
    return BOTH if mode == "required" else [ExtendedKeyUsageOID.SERVER_AUTH]


@pytest.fixture
def start(tmp_path):
    """Return a function that starts a Redis or Sentinel with a configuration and an ACL file."""
    with ExitStack() as stack:

        def run(port, settings, users, *arguments):
            folder = tmp_path / str(port)
            folder.mkdir()
            # The templates are rendered for Debian 13, whose Redis has one more command.
            (folder / "users.acl").write_text(users.replace("+client|setinfo", ""))
            (folder / "redis.conf").write_text(re.sub(r"(?m)^(aclfile|dir) .*", "", settings) + f"\naclfile {folder}/users.acl\n")
            server = stack.enter_context(subprocess.Popen(["redis-server", folder / "redis.conf", *arguments], cwd=folder))
            stack.callback(server.kill)
            wait_for("the server", lambda: is_listening(port))

        yield run


def start_redis(start, inventory, port):
    start(port, *(inventory.render(f"redis/templates/{name}.j2") for name in ("celery-platform.conf", "users.acl")))


def test_redis_without_tls_serves_the_password_url(tmp_path, start):
    port = free_port()
    start_redis(start, site(tmp_path / "site", redis_port=port, redis_bind="127.0.0.1"), port)

    assert ReadmeClient("redis", tmp_path, [f"localhost:{port}"], SECRET).attempt(WITHOUT_TLS) == "5"


@pytest.mark.parametrize("mode", MODES)
def test_redis_serves_plain_celery_and_the_roles_modules(tmp_path, start, mode):
    port, settings = free_port(), own_certificates(tmp_path, usages_for(mode))
    inventory = site(tmp_path / "site", redis_port=port, redis_tls=True, redis_tls_client_certificates=mode, **settings)
    start_redis(start, inventory, port)

    ReadmeClient("redis", tmp_path, [f"localhost:{port}"], SECRET).check(needs_certificate=mode == "required")

    server = dict(inventory.value("__redis.server")) | {"user": pwd.getpwuid(os.getuid()).pw_name}
    assert connect(server)("PING") == "PONG"
    with pytest.raises(OSError, match="mismatch"):
        Client("127.0.0.1", port, server | {"address": "127.0.0.2"})


@pytest.mark.parametrize("mode", SLOW_MODES)
def test_sentinel_serves_plain_celery(tmp_path, start, mode):
    port, sentinel, hosts = free_port(), free_port(), ["one", "two", "three"]
    settings = own_certificates(tmp_path, BOTH) | {"redis_port": port, "redis_sentinel_port": sentinel, "redis_address": "localhost"}
    settings |= {"redis_sentinel_password": SECRET, "redis_replication_password": SECRET, "redis_min_replicas_to_write": 0}
    groups = {"redis": hosts, "redis_sentinel": hosts}
    inventory = site(tmp_path / "site", groups, redis_tls_client_certificates=mode, **settings)
    start_redis(start, inventory, port)
    names = ("celery-platform-sentinel.conf", "celery-platform-sentinel-secrets.conf", "sentinel-users.acl")
    config, secrets, users = (inventory.render(f"redis_sentinel/templates/{name}.j2") for name in names)
    start(sentinel, f"sentinel monitor celery localhost {port} 1\n{config}{secrets}", users, "--sentinel")

    ReadmeClient("redis_sentinel", tmp_path, [f"localhost:{sentinel}"] * 3, SECRET).check(needs_certificate=mode == "required")


@pytest.mark.parametrize("mode", SLOW_MODES)
def test_rabbitmq_serves_plain_celery(tmp_path, mode):
    # kombu replaces the name localhost with its address.
    port, settings = free_port(), own_certificates(tmp_path, usages_for(mode), "127.0.0.1")
    settings |= {"rabbitmq_port": port, "rabbitmq_tls": True, "rabbitmq_bind": "127.0.0.1", "rabbitmq_plugins": []}
    inventory = site(tmp_path / "site", {"rabbitmq": ["one"]}, rabbitmq_tls_client_certificates=mode, **settings)
    listeners = re.findall(r"(?m)^(?:listeners|ssl_options)\..*\n", inventory.render("rabbitmq/templates/rabbitmq.conf.j2"))

    with running_rabbitmq(tmp_path, "".join(listeners)) as control:
        control("add_user", "celery_user", SECRET)
        control("set_permissions", "celery_user", ".*", ".*", ".*")
        ReadmeClient("rabbitmq", tmp_path, [f"localhost:{port}"], SECRET).check(needs_certificate=mode == "required")
