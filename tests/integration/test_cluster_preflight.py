"""Preflight refuses settings and host states with which a cluster would not work."""

import re
import subprocess

import pytest

from support.preflight import ONE_HOST, PROBE, SECRET, site

GUEST = {"name": "guest", "password": SECRET}
BY_NAME = "{{ inventory_hostname }}"
LOOPBACK_NAME = {"host": {"wrong_names": {"two": "two resolves to 127.0.1.1"}}}
READ_ONLY = {"path": "/var/lib/redis", "mount": "/", "writable": False, "needed_mb": 256, "free_mb": 999}


def cluster(folder, hosts=("one", "two", "three"), **settings):
    secrets = {"rabbitmq_cookie": SECRET, "rabbitmq_administrator_password": SECRET, "pki_ca_passphrase": SECRET}
    inventory = site(folder, ONE_HOST | dict.fromkeys(("redis", "redis_sentinel", "rabbitmq", "pki"), hosts), **secrets | settings)
    for host in hosts:
        inventory.manager.set_host_variable(host, "__common_probe", PROBE)
    return inventory


@pytest.mark.parametrize(
    ("role", "settings", "probed", "message"),
    [
        ("rabbitmq", {}, {"rabbitmq": {"running": True, "version": "4.0.5", "cookie_differs": True}}, "rabbitmq_cookie differs"),
        ("rabbitmq", {}, {"rabbitmq": {"running": True, "version": "3.10.8"}}, "rabbitmq_upgrade .*4.0 on one with 3.10"),
        ("rabbitmq", {"rabbitmq_address": BY_NAME}, LOOPBACK_NAME, "rabbitmq_host .*on one: two resolves"),
        ("rabbitmq", {"rabbitmq_host": "Data"}, {}, "rabbitmq_host .*Data.*a unique short name"),
        ("rabbitmq", {"rabbitmq_settings": {"listeners.tcp.1": 5672}}, {}, "rabbitmq_settings .*listeners.tcp.1"),
        ("rabbitmq", {"rabbitmq_administrator_password": ""}, {}, "rabbitmq_administrator_password .*RabbitMQ administrator"),
        ("rabbitmq", {"rabbitmq_users": [GUEST]}, {}, "rabbitmq_users .*any name except guest"),
        ("rabbitmq", {"rabbitmq_users": [GUEST, GUEST]}, {}, "rabbitmq_users .*a unique name for each user"),
        ("rabbitmq", {"rabbitmq_users": [GUEST | {"application": "elsewhere"}]}, {}, "rabbitmq_users .*elsewhere.*that are listed in"),
        ("redis", {}, {"host": {"disks": [READ_ONLY]}}, "/var/lib/redis is on a read-only disk"),
    ],
)
def test_problem_is_reported(tmp_path, monkeypatch, role, settings, probed, message):
    for probe, found in probed.items():
        monkeypatch.setitem(PROBE, probe, PROBE[probe] | found)
    inventory = cluster(tmp_path, **settings)

    problems = inventory.judge(role)

    assert any(re.match(message, problem, re.DOTALL) for problem in problems), problems


def test_even_number_of_rabbitmq_nodes_causes_a_warning(tmp_path):
    inventory = cluster(tmp_path, ["one", "two", "three", "zero"])

    inventory.judge("rabbitmq")

    assert "cluster of 4 nodes tolerates no more failures than a cluster of 3" in " ".join(inventory.warnings)


def test_wrong_passphrase_and_lost_key_of_the_ca_are_reported(tmp_path):
    (tmp_path / "pki").mkdir()
    files = ["-keyout", "ca.key", "-out", "ca.crt", "-passout", "pass:another"]
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-subj", "/CN=CA", *files], cwd=tmp_path / "pki", check=True)
    assert re.search("pki_ca_passphrase .*Wrong passphrase", " ".join(cluster(tmp_path).judge("pki")))

    (tmp_path / "pki/ca.key").unlink()
    assert "pki_ca_directory contains ca.crt, but no ca.key" in " ".join(cluster(tmp_path).judge("pki"))
