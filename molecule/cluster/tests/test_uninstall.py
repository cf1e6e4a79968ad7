"""`celery-stack uninstall` on three hosts with every service. It removes the deployment, so it is the scenario's last file."""

from __future__ import annotations

from support.cluster import Cluster
from support.nodes import Node

testinfra_hosts = ["ansible://data1"]

BROKERS = ["rabbitmq-server", "redis-server", "redis-sentinel"]
SERVICES = {
    "data1": [*BROKERS, "celery-orders-worker@default", "celery-orders-beat"],
    "data2": [*BROKERS, "host-checks.timer"],
    "ops1": [*BROKERS, "prometheus", "nginx", "flower"],
}
#: Files of the host's owner whose names resemble those of the deployment.
FOREIGN = [
    *("/etc/celery-platform-notes", "/etc/redis/celery-platform.conf.orig", "/usr/local/share/celery-platform/README"),
    *("/opt/celery/orders/releases/20240101/README", "/var/lib/celery/billing/invoice", "/srv/uploads/photo"),
]
MOUNT = "/var/lib/celery/orders/uploads"
LEFT = "find /etc /opt /usr/local /var/lib /var/log -ipath '*celery*' ! -type d ! -path '/var/lib/celery-platform-lock/*'"


def test_uninstall_removes_the_deployment_and_nothing_else(node: Node) -> None:
    hosts = {name: Cluster.host(node.inventory, name) for name in SERVICES}

    def states(name: str) -> set[str]:
        return {hosts[host].show(unit, name)[name] for host, units in SERVICES.items() for unit in units}

    for host in hosts.values():
        for path in FOREIGN:
            host.write(path, "of the owner")
        host.host.check_output("nft add table inet owner")
    node.host.check_output(f"mkdir {MOUNT} && mount --bind /srv/uploads {MOUNT}")
    node.celery_python("app.send_task('orders.tasks.decline_payment', [8], countdown=3600)")

    refused = node.celery_stack("uninstall", "--purge", "--yes")
    assert refused.returncode == 2
    assert "--abandon orders" in refused.stdout + refused.stderr
    assert states("ActiveState") == {"active"}

    run = node.celery_stack("uninstall", "--purge", "--yes", "--abandon=orders")

    assert run.returncode == 0, run.stdout + run.stderr
    assert f"/var/lib/celery/orders, because {MOUNT} is a mount point" in run.stdout
    assert states("ActiveState") == {"inactive"}
    assert "enabled" not in states("UnitFileState")
    for host in (one.host for one in hosts.values()):
        left = {path for path in host.check_output(LEFT).splitlines() if not path.startswith("/var/lib/celery/orders/")}
        assert left | {"/srv/uploads/photo"} == set(FOREIGN)
        assert {host.file(path).content_string for path in FOREIGN} == {"of the owner"}
        assert host.check_output("nft list tables") == "table inet owner"
        assert host.check_output("find /var/lib/redis /var/lib/rabbitmq -type f") == ""
    assert hosts["ops1"].host.check_output("find /var/lib/prometheus/metrics2 -type f") == ""
