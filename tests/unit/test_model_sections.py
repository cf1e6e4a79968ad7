"""Each section of the model, on plain mappings. test_model.py has the connections and accounts."""

from __future__ import annotations

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model import redis_acl
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.deployment import SECTIONS, Deployment
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.section import Section, as_data, attributes, component, value_of

from support.model import StaticInputs

HOSTS = {
    "data": {"ansible_host": "10.0.0.1", "redis_sentinel_port": 26380, "inventory_hostname_short": "Data"},
    "app": {"ansible_host": "10.0.0.2", "celery_app_name": "shop", "celery_worker_list": [{"name": "mail", "queues": ["mail"]}]},
    "alias": {"ansible_host": "10.0.0.2", "celery_app_name": "billing", "celery_broker": "rabbitmq"},
}
GROUPS = {name: ["data"] for name in ("redis", "redis_sentinel", "rabbitmq")} | {
    "all": list(HOSTS),
    "celery_worker": ["app", "alias"],
    "celery_beat": ["app"],
    "celery_alias": ["alias"],
}
SETTINGS = {
    "inventory_hostname": "app",
    "group_names": ["celery_worker", "celery_beat", "celery_flower"],
    "groups": GROUPS,
    "ansible_play_hosts": list(HOSTS),
    "celery_app_name": "shop",
    "celery_app_runtime": "venv",
}
WORKERS = [{"name": "mail", "arguments": ["--prefetch-multiplier=4", "--queues=other", "worker.task_acks_late=no"]}]
COMPANIONS = [{"name": "sweep", "schedule": "daily"}, {"name": "web", "hosts": "other"}]
DEBIAN = {"distribution": "Debian", "distribution_major_version": "13", "architecture": "../x86_64"}
PLAIN_BEAT = {"host": {"plain_celery": ["beat.service"], "plain_beats": ["beat.service"]}}


def probe(**ownership):
    return {"__common_probe": {"ownership": ownership}}


#: Each case has an attribute, the variables that it needs, and its expected value.
CASES = [
    ("probe.used_ports", {"__common_probe": {"ownership": {"ports": [80]}}}, [80]),
    ("fresh_probe.paths", {"__common_probe": {"host": {"paths": ["/a"]}}, "__site_follows_preflight": True}, ["/a"]),
    ("migration.competitors", {"__common_probe": PLAIN_BEAT}, ["beat.service"]),
    ("migration.competitors", {"__common_probe": PLAIN_BEAT, "inventory_hostname": "data"}, ["beat.service"]),
    ("migration.competitors", {"__common_probe": PLAIN_BEAT | {"ownership": {"applications": {"shop": {}}}}}, []),
    ("site.machine", {"inventory_hostname": "alias"}, "app"),
    ("site.hosts_by_application", {}, {"shop": ["app"], "billing": ["alias"]}),
    ("site.reads_source", {"ansible_run_tags": ["redis", "prometheus_rules"], "site_keep_release": False}, False),
    ("site.reads_source", {"ansible_run_tags": ["redis", "team"], "site_keep_release": False}, True),
    ("packages.vendor", {"ansible_facts": DEBIAN}, "vendor/debian13-x86_64"),
    ("packages.brokers", {"site_in_own_playbook": True}, []),
    ("dns.resolved", {"__common_probe": {"names": {"addresses": {"a": ["192.0.2.1"], "b": ["127.0.1.1"]}}}}, {"a": ["192.0.2.1"]}),
    (
        "pki.subject_alt_name",
        {"ansible_host": "fd00:0::2", "pki_names": ["APP", "shop.example"], "pki_addresses": [], "site_certificate_names": [""]},
        ["DNS:app", "DNS:localhost", "DNS:shop.example", "IP:fd00::2", "IP:127.0.0.1", "IP:::1"],
    ),
    ("firewall.ssh", {"ansible_port": 2222, "firewall_ssh_sources": ["admin"]}, [{"name": "ssh", "port": 2222, "from": ["admin"]}]),
    ("firewall.declared", {"firewall_state": "absent"}, {}),
    ("redis.drop_in_file", {"redis_implementation": "valkey"}, "/etc/systemd/system/valkey-server.service.d/celery-platform.conf"),
    ("redis.for_others", {"redis_client_groups": ["celery_alias"]}, False),
    ("redis_sentinel.endpoints", {}, ["10.0.0.1:26380"]),
    ("rabbitmq.nodes", {"rabbitmq_node_name": "rabbit"}, ["rabbit@data"]),
    (
        "rabbitmq.own_series",
        {"__common_probe": {"rabbitmq": {"installed": "3.10.8", "candidate": "4.0.5"}}, "rabbitmq_upgrade": "yes"},
        "4.0",
    ),
    ("celery_app.hosts", {}, ["app"]),
    ("celery_app.time_limit", {"celery_app_soft_time_limit": 1000, "celery_app_time_limit": None}, 1500),
    ("celery_app.soft_time_limit", {"celery_app_soft_time_limit": None, "celery_app_time_limit": 60}, 40),
    ("celery_app.soft_time_limit", {"celery_app_soft_time_limit": None, "celery_app_time_limit": 3600}, 2400),
    (
        "celery_worker.without_grace",
        {"celery_app_soft_time_limit": None, "celery_app_time_limit": 3600, "celery_worker_list": [{"name": "mail", "time_limit": 1200}]},
        [],
    ),
    ("celery_app.beat_units", {"celery_app_runtime": "container"}, ["units/celery-shop-beat.container"]),
    ("celery_app.source_shown", {"celery_app_source": "https://deploy:token@git.example/shop.git"}, "https://git.example/shop.git"),
    ("celery_app.round_trip", {}, ["celery-exec", "--application", "shop", "celery-platform", "round-trip", "--worker=celery@mail.app"]),
    ("celery_worker.names", {"inventory_hostname": "alias", "celery_app_name": "billing"}, ["celery@default.app"]),
    ("celery_worker.refused_arguments", {"celery_worker_list": WORKERS}, ["--queues=other", "worker.task_acks_late=no"]),
    ("celery_beat.default_interval", {"celery_beat_scheduler": ""}, 60),
    ("celery_beat.default_interval", {"celery_beat_scheduler": "redbeat.RedBeatScheduler"}, 5),
    (
        "celery_producer.after",
        {"celery_app_after": ["db.service", "web.service"], "celery_producer_units": ["web.service"]},
        ["db.service"],
    ),
    ("celery_monitor.all", {"celery_app_name": "billing"}, [{"name": "billing", "number": 0}, {"name": "shop", "number": 1}]),
    ("celery_flower.socket", {"site_application_number": 1}, "/run/flower-shop/flower.sock"),
    ("celery_flower.name", probe(avoided=["flower"]), "celery-platform-flower"),
    ("monitoring_proxy.service", probe(taken_over=["nginx.service"]), "celery-platform-proxy.service"),
    ("exporters.redis_target", {"redis_tls": True, "redis_address": "fd00::1", "redis_port": 6379}, "rediss://[fd00::1]:6379"),
    ("prometheus.worker_hosts", {}, ["app"]),
    ("prometheus.data", probe(taken_over=["prometheus.service"]), "/var/lib/prometheus/celery-platform"),
    ("alertmanager.broker_alerts", {"celery_broker": "redis"}, [["shop", "RedisWithoutMaster"], ["billing", "RabbitmqMajorityDown"]]),
    ("log_forwarder.services", {"log_forwarder_services": ["celery-*", "a.b"]}, "^(celery-.*|a[.]b)[.]service$"),
    (
        "host_checks.application_units",
        {"log_forwarder_address": "", "celery_worker_list": WORKERS, "celery_app_companions": COMPANIONS},
        ["celery-shop-worker@mail.service", "celery-shop-beat.service", "celery-shop-timer@sweep.timer"],
    ),
    ("host_checks.unknown_names", {"host_checks_ignored": ["HostDown", "TargetMissing", "Typo"]}, ["Typo"]),
    ("image.name", {"site_keep_release": True} | probe(applications={"shop": {"image": "localhost/shop:1"}}), "localhost/shop:1"),
    ("compose.project", {"compose_state": "absent", "compose_name": "new", "__compose_written_name": "old.shop"}, "oldshop"),
    ("migration.name", {"migrate_application": ""}, ""),
    ("migration.host", {"migrate_application": "billing"}, "alias"),
]


@pytest.mark.parametrize(("attribute", "variables", "expected"), CASES, ids=[case[0] for case in CASES])
def test_model_attribute_has_the_expected_value(attribute, variables, expected):
    section, name = attribute.split(".")
    model = Deployment(StaticInputs(SETTINGS | variables, HOSTS))

    assert as_data(value_of(getattr(model, section), name)) == expected


def test_components_cannot_share_an_attribute():
    class Paths(Section):
        directory = "/etc"

    class Role(Section):
        first = component(Paths)
        second = component(Paths)

    with pytest.raises(TypeError, match="Role has these attributes twice: directory"):
        attributes(Role)


def test_every_section_has_a_case():
    assert {attribute.partition(".")[0] for attribute, *_ in CASES} == set(SECTIONS)


def rules(user, in_cache=False):
    grants = redis_acl.grants(user, [{"name": "shop"}, {"name": "billing"}, user], {"shop": ["mail"], "billing": []}, in_cache)
    return " ".join(redis_acl.filled(grant.rule, grant.prefix, grant.database, grant.queues) for grant in grants).split()


def test_producer_may_write_only_to_its_applications_queues():
    words = rules({"name": "web", "purpose": "producer", "application": "shop"})

    assert {"(~shop:mail*", "(%W~shop:scheduled:mail", "%W~shop:scheduled-tasks:mail", "~shop:celery-task-meta-*"} < set(words)
    assert not [word for word in words if "billing" in word]


def test_own_commands_of_a_user_may_contain_braces():
    assert rules({"name": "tool", "commands": ["+get", "~{tag}:*"]})[-2:] == ["+get", "~{tag}:*"]


@pytest.mark.parametrize(("in_cache", "granted"), [(False, set()), (True, {"+flushdb", "allkeys"})])
def test_only_the_cache_instance_may_be_flushed(in_cache, granted):
    assert {"+flushdb", "allkeys"} & set(rules({"name": "cache", "purpose": "cache", "prefix": ""}, in_cache)) == granted


def test_workers_and_producers_are_confined_to_their_applications_cache_database():
    shop = {"celery_app_cache_url_variables": ["CACHE_URL"], "celery_app_cache_database": 3}
    shop |= {"celery_app_redis_password": "worker", "celery_producer_redis_password": "producer"}
    settings = SETTINGS | shop | {"celery_monitor_user": "monitoring", "redis_users": []}

    cache = Deployment(StaticInputs(settings, HOSTS | {"app": HOSTS["app"] | shop})).redis.cache

    assert cache.cache_databases_by_user == {"shop": [3], "shop-producer": [3]}


def test_python_versions_come_from_the_applications_own_hosts():
    probed = {
        name: host | {"__common_probe": {"host": {"pythons": {"python3": f"3.11.{n}"}}}} for n, (name, host) in enumerate(HOSTS.items())
    }

    assert Deployment(StaticInputs(SETTINGS | probed["app"], probed)).celery_app.source.host_pythons == ["3.11.1"]
