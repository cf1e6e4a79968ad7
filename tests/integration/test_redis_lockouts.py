"""The preflight names the clients that a new port, address or TLS setting would lock out of a real Redis."""

from __future__ import annotations

import os
import pwd
import subprocess
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import redis
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator
from ansible_collections.celery_platform.stack.plugins.module_utils.probes import redis_setup
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.acl import Record
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.client import connect

from support.authority import Authority
from support.ports import free_port, is_listening
from support.preflight import PROBE, SECRET, site
from support.waiting import wait_for

pytestmark = pytest.mark.needs("redis-server")


class Host:
    """A running Redis with the users `orders`, which is the deployment's, and `legacy`."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.port, self.is_managed, self.is_running = folder, stack, free_port(), True, True
        self.config = folder / "own.conf"
        authority = Authority()
        issued = authority.issue(["127.0.0.1"])
        self.tls = {name: str(folder / f"{name}.pem") for name in ("ca", "certificate", "key")}
        for name, content in zip(self.tls, (authority.certificate, *issued), strict=True):
            (folder / f"{name}.pem").write_bytes(content)
        self.server = {"address": "127.0.0.1", "port": self.port, "service": "redis-server.service", "passwords": [SECRET], "tls": {}}
        self.server["user"] = pwd.getpwuid(os.getuid()).pw_name

    def start(self, *lines, tls=""):
        listener = [f"port {self.port}"]
        if tls:
            listener = ["port 0", f"tls-port {self.port}", f"tls-auth-clients {tls}", "tls-ca-cert-file {ca}".format(**self.tls)]
            listener += ["tls-cert-file {certificate}".format(**self.tls), "tls-key-file {key}".format(**self.tls)]
        users = [f"user {name} on >{SECRET} ~* +@all" for name in ("default", "orders", "legacy")]
        self.config.write_text("\n".join(["bind 127.0.0.1 127.0.0.2", f"dir {self.folder}", *listener, *(lines or users), ""]))
        self.stack.callback(self.stack.enter_context(subprocess.Popen(["redis-server", self.config], stdout=subprocess.DEVNULL)).kill)
        wait_for("Redis", lambda: is_listening(self.port), every=0.01)

    def client(self, user, address="127.0.0.1", **options):
        login = {"username": user, "password": SECRET} if user else {}
        client = self.stack.enter_context(redis.Redis(address, self.port, db=2, **login, **options))
        client.set("page", "x")
        return client

    def inspect(self, server=(), **changes):
        arguments = {"server": self.server | dict(server), "base": str(self.config), "config": str(self.config)}
        arguments |= {"state": str(self.folder / "state"), "acl": [str(self.folder / name) for name in "ab"]}
        arguments |= {"bind": ["127.0.0.1", "127.0.0.2"], "own_users": ["orders"]}
        checked = ArgumentSpecValidator(redis_setup.ARGUMENTS).validate(arguments | changes)
        assert not checked.error_messages
        return redis_setup.probe(SimpleNamespace(params=checked.validated_parameters))


@pytest.fixture
def host(tmp_path, monkeypatch):
    with ExitStack() as stack:
        host = Host(tmp_path, stack)
        monkeypatch.setattr(redis_setup, "is_managed", lambda service: host.is_managed)
        monkeypatch.setattr(redis_setup, "unit_of", lambda module, service: {"ActiveState": "active" if host.is_running else "failed"})
        yield host


def test_managed_clients_are_reported_and_foreign_clients_cause_a_refusal(host):
    host.start()
    disk_guard = connect(host.server)
    host.client("orders")

    assert host.inspect()["report"] == []
    found = host.inspect({"tls": host.tls})
    assert found["report"][0] == (
        "Redis: 1 client of the user orders in database 2 at 127.0.0.1 will be locked out, because redis_tls turns TLS on."
    )
    assert found["refusals"] == []

    host.client("legacy")
    host.client("default")
    assert [line.split()[6] for line in host.inspect({"tls": host.tls})["refusals"]] == ["default", "legacy"]
    assert disk_guard("PING")


@pytest.mark.parametrize(
    ("bind", "is_refused"),
    [(["127.0.0.1"], True), (["::*"], True), (["127.0.0.2"], False), (["-127.0.0.2"], False), (["*"], False), (["0.0.0.0"], False)],
)
def test_removing_an_address_in_use_is_refused(host, bind, is_refused):
    host.start()
    host.client("legacy", "127.0.0.2")

    assert ["redis_bind lacks 127.0.0.2" in line for line in host.inspect(bind=bind)["refusals"]] == [True] * is_refused


def test_tls_changes_that_lock_out_existing_clients_are_refused(host):
    host.start(tls="no")
    host.client("legacy", ssl=True, ssl_ca_certs=host.tls["ca"])

    assert host.inspect({"tls": host.tls}, requires_certificate=False)["refusals"] == []
    assert "requires a certificate" in host.inspect({"tls": host.tls})["refusals"][0]
    assert "turns TLS off" in host.inspect()["refusals"][0]


def test_client_of_a_kept_tls_port_is_not_refused(host):
    port = free_port()
    files = "tls-ca-cert-file {ca}\ntls-cert-file {certificate}\ntls-key-file {key}".format(**host.tls)
    host.start(f"tls-port {port}", files, "tls-auth-clients no", f"requirepass {SECRET}")
    own = host.folder / "role.conf"
    own.write_text(f"bind 127.0.0.1\nport {host.port}\n")
    client = host.stack.enter_context(redis.Redis("127.0.0.1", port, password=SECRET, ssl=True, ssl_ca_certs=host.tls["ca"]))
    client.ping()

    assert host.inspect(config=str(own))["refusals"] == []
    assert "redis_bind lacks 127.0.0.1" in host.inspect(config=str(own), bind=["127.0.0.2"])["refusals"][0]


def test_new_port_of_the_cache_is_refused(host):
    host.start()
    host.client("legacy")
    cache = {"service": "redis-server@cache.service", "port": host.port + 1, "config": str(host.config), "acl": str(host.folder / "c")}
    cache |= {"owners": {}, "databases": {}, "custom_users": [], "excluded_hosts": {}}

    (refusal,) = host.inspect(cache=cache)["refusals"]

    assert refusal.startswith("Cache: 1 client of the user legacy")
    assert refusal.endswith(f"redis_cache_port is not {host.port}.")


def test_running_server_with_an_unknown_password_refuses_only_a_bind_change(host):
    host.start("requirepass unknown")

    assert host.inspect()["refusals"] == []
    assert "cannot be listed" in host.inspect(bind=["127.0.0.1"])["refusals"][0]
    host.is_running = False
    assert host.inspect(bind=["127.0.0.1"])["refusals"] == []


def test_takeover_reports_eviction_and_locked_out_clients(host):
    host.is_managed = False
    host.start("maxmemory-policy allkeys-lru")
    cache = host.client("")

    found = host.inspect()
    assert "Eviction ends" in str(found["report"])
    assert found["report"][-2:] == [
        "Database 2 keeps its 1 key.",
        "1 client of the user default in database 2 at 127.0.0.1 will be locked out, because the user default gets the password in "
        "redis_requirepass.",
    ]
    assert [connection[:3] for connection in found["lost_connections"]] == [[cache.client_info()["addr"], f"127.0.0.1:{host.port}", "2"]]
    assert found["refusals"] == []
    assert "turns TLS on" in host.inspect({"tls": host.tls})["refusals"][0]

    cache.config_set("requirepass", "old")
    host.config.write_text(host.config.read_text() + "requirepass old\n")
    assert host.inspect()["report"][-1].endswith("can reconnect.")
    assert "redis_requirepass" in host.inspect(keep_default_login=False)["lost_connections"][0][3]


@pytest.mark.parametrize("kept", [[], ["legacy"]])
def test_acl_file_is_removable_only_without_foreign_users(host, kept):
    Record(managed=["orders"], kept=kept).write(str(host.folder / "a"))

    assert bool(host.inspect()["removable"]) is not bool(kept)


@pytest.mark.parametrize("is_allowed", ["false", "true"])
def test_preflight_stops_unless_the_lockout_is_allowed(tmp_path, is_allowed):
    inventory = site(
        tmp_path, redis_allow_lockout=is_allowed, redis_users=[{"name": "cache", "purpose": "cache", "password": SECRET[1:] + "x"}]
    )
    inventory.probe = PROBE | {"redis_setup": {"report": ["1 client is lost."], "refusals": ["1 client is lost."]}}

    problems = inventory.judge("redis")

    assert len(problems) == (is_allowed == "false"), problems
    assert all("1 client is lost." in text and "redis_allow_lockout=true" in text for text in problems)
    assert "1 client is lost." in inventory.warnings[0]
    assert {"orders", "cache", "default"} & set(inventory.value("__redis.service_users")) == {"orders"}
