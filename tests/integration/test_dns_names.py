"""Hosts whose addresses are DNS names. The scenario `cluster` deploys such hosts."""

import re

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.host.addresses import resolve

from support.preflight import MAIN, PROBE, SECRET, VAULT, Site

HOSTS = ("one", "two", "three")
ANSWERS = {f"{host}.shop.invalid": [f"192.0.2.{number}"] for number, host in enumerate(HOSTS, 1)}
OWN = "one.shop.invalid"


@pytest.fixture
def named(tmp_path, monkeypatch):
    """Return a function that creates the inventory, with these answers of the first host's resolver."""

    def create(answers=(), own=("192.0.2.1",), groups=None, **settings):
        monkeypatch.setitem(PROBE, "names", {"addresses": ANSWERS | dict(answers), "own": list(own)})
        secrets = ("rabbitmq_cookie", "rabbitmq_administrator_password", "pki_ca_passphrase", "redis_requirepass")
        variables = MAIN | dict.fromkeys(secrets, SECRET) | {"site_internal_address": "{{ inventory_hostname }}.shop.invalid"}
        groups = groups or dict.fromkeys(("redis", "redis_sentinel", "rabbitmq", "pki"), HOSTS)
        site = Site(tmp_path, groups, {"group_vars/all/main.yml": variables | settings})
        for host in HOSTS:
            site.manager.set_host_variable(host, "__common_probe", PROBE)
        return site

    return create


def name_problems(site, role="redis"):
    return [problem.partition("\n")[0] for problem in site.judge(role) if "shop.invalid" in problem.partition("\n")[0]]


def test_rabbitmq_listens_on_the_addresses_of_its_name(named):
    site = named({OWN: ["192.0.2.1", "198.51.100.1", "fd00::1"]}, own=["192.0.2.1", "fd00::1"])

    settings = site.render("rabbitmq/templates/rabbitmq.conf.j2")

    assert re.findall(r"listeners.ssl.\d = (.*):5671", settings) == ["127.0.0.1", "192.0.2.1", "fd00::1"]
    assert "prometheus.ssl.ip = 192.0.2.1\n" in settings
    assert "ListenStream=192.0.2.1:4369" in site.render("rabbitmq/templates/epmd.conf.j2")
    assert '{host, {192,0,2,3}, ["three"]}.' in site.render("rabbitmq/templates/inetrc.j2")
    assert site.value("rabbitmq_endpoints")[0] == f"{OWN}:5671"


def test_rabbitmq_metrics_follow_the_listeners_behind_nat(named):
    site = named(own=[], rabbitmq_bind=["0.0.0.0"])

    assert "prometheus.ssl.ip = 0.0.0.0\n" in site.render("rabbitmq/templates/rabbitmq.conf.j2")


@pytest.mark.parametrize("addresses", [["192.0.2.1"], ["fd00::1"], ["192.0.2.1", "fd00::1"]])
def test_no_server_listens_on_a_name(named, addresses):
    groups = dict.fromkeys(("redis", "redis_sentinel", "pki", "monitoring"), HOSTS)
    site = named({OWN: addresses}, own=addresses, groups=groups, monitoring_proxy_bind=[OWN], redis_exporter_password=SECRET, **VAULT)
    endpoints = [f"[{address}]" if ":" in address else address for address in addresses]

    for template in (
        "redis/templates/celery-platform.conf.j2",
        "redis/templates/celery-platform-cache.conf.j2",
        "redis_sentinel/templates/celery-platform-sentinel.conf.j2",
    ):
        assert re.findall("^bind (.*)", site.render(template).replace('"', ""), re.MULTILINE) == [" ".join(["127.0.0.1", *addresses])]
    for exporter in ("node.conf", "sentinel.service"):
        assert re.findall(r'listen-address="?(\S+):\d+', site.render(f"exporters/templates/{exporter}.j2")) == endpoints[:1]
    assert re.findall(r'listen "?(\S+):443', site.render("monitoring_proxy/templates/nginx.conf.j2")) == endpoints


def test_firewall_admits_the_addresses_that_the_host_has_resolved(named):
    resolved = named(firewall_state="present").value("__firewall_resolved")

    assert resolved["problems"] == []
    assert {"192.0.2.2/31"} == {network for flow in resolved["flows"] if flow["port"] == 6379 for network in flow["ipv4"]}


@pytest.mark.parametrize(
    ("answers", "problem"),
    [
        ({OWN: ["127.0.1.1"]}, f"{OWN} resolves to 127.0.1.1, which other hosts cannot reach"),
        ({OWN: ["198.51.100.1"]}, f"{OWN} resolves to 198.51.100.1, which is no address of this host"),
        ({OWN: []}, f"{OWN} cannot be resolved"),
        ({"two.shop.invalid": []}, "two.shop.invalid cannot be resolved"),
    ],
)
def test_unusable_name_is_reported_once(named, monkeypatch, answers, problem):
    monkeypatch.setitem(PROBE["host"], "foreign_binds", [OWN])

    assert name_problems(named(answers)) == [f"site_internal_address is unusable when resolved on one: {problem}."]


def test_name_in_a_listen_address_is_reported_with_its_variable(named):
    site = named(
        {"pages.shop.invalid": []}, groups={"celery_flower": HOSTS[:1], "pki": HOSTS}, monitoring_proxy_bind=["pages.shop.invalid"]
    )

    assert name_problems(site, "pki") == ["monitoring_proxy_bind is unusable when resolved on one: pages.shop.invalid cannot be resolved."]


def test_name_that_no_service_uses_may_resolve_to_loopback(named):
    site = named({OWN: ["127.0.1.1"]}, groups={"redis": HOSTS[:1], "team": HOSTS})

    assert name_problems(site) == []


def test_malformed_name_has_no_addresses():
    assert (resolve("localhost")[0], resolve("two..dots")) == ("127.0.0.1", [])
