"""Hosts leave a RabbitMQ cluster and join the workers, through the whole playbook. The tests run in order on one site."""

from __future__ import annotations

import pytest
import yaml

from support.cluster import Cluster
from support.drills import Stream
from support.released_site import ReleasedSite

pytestmark = pytest.mark.nightly

FIRST, SECOND, THIRD = HOSTS = ["host1", "host2", "host3"]
RELEASE = "/etc/celery/orders/current/release"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    groups = {"rabbitmq": HOSTS, "pki": HOSTS, "redis": [FIRST], "celery_worker": [FIRST]}
    variables = {"celery_broker": "rabbitmq", "rabbitmq_minimum_nodes": 1}
    # A single host would turn TLS off, and so lock out the running producer.
    variables |= {"rabbitmq_tls": True, "redis_tls": True}
    site = ReleasedSite(tmp_path_factory.mktemp("hosts"), "HEAD", "lab", groups, variables)
    try:
        site.set_lab("started")
        site.make("deploy")
        yield site
    finally:
        site.set_lab("absent")


def set_group(site, group, hosts):
    file = site.inventory / "hosts.yml"
    content = yaml.safe_load(file.read_text())
    content["all"]["children"][group] = {"hosts": dict.fromkeys(hosts)}
    file.write_text(yaml.safe_dump(content))


def test_cluster_shrinks_from_three_nodes_to_one_without_losing_a_task(site):
    node = Cluster.host(site.inventory, FIRST)
    with Stream(node, [node], rate=5, countdown=30) as stream:
        set_group(site, "rabbitmq", [FIRST])
        site.make("deploy", "KEEP_RELEASE=yes")
        stream.goes_on()
        report = stream.report(seconds=180)

    print(report)
    assert report.lost == []
    members = site.ssh("rabbitmqctl --silent list_queues --vhost=orders members")
    assert [host for host in HOSTS if host in members] == [FIRST]


def test_new_host_copies_the_running_release(site):
    source = site.clone.with_name("application")
    moved = source.rename(source.with_name("moved"))

    try:
        set_group(site, "celery_worker", [FIRST, SECOND])
        site.make("deploy", "KEEP_RELEASE=yes")
    finally:
        moved.rename(source)

    describe = f"readlink {RELEASE} && cat {RELEASE}/.complete && systemctl is-active celery-orders-worker@critical"
    assert site.ssh(describe, SECOND) == site.ssh(describe, FIRST)
    assert site.ssh("find /var/tmp -name 'celery-release-*'") == ""
    site.make("drain", f"HOST={SECOND}")
    assert "accepts tasks again" in site.make("undrain", f"HOST={SECOND}")
