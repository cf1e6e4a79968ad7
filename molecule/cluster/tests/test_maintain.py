"""`celery-stack maintain` on a cluster. The later deploy of test_resilience.py shows that it leaves nothing to restart."""

import json
import subprocess

import pytest

from support.cluster import Cluster
from support.renewals import FOLDER, lasts, processes, shorten, tls_ports

testinfra_hosts = ["ansible://data1"]


@pytest.mark.slow
def test_maintain_renews_certificates_and_backs_up_without_deploying_settings(node, tmp_path):
    # This host runs every service that presents a certificate.
    due = Cluster.host(node.inventory, "ops1")
    shorten(due, 5 * 86400)
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / "key"], check=True)
    settings = {
        "redis_backup_recipients": [(tmp_path / "key.pub").read_text().strip()],
        "redis_backup_directory": str(tmp_path / "backups"),
    }
    undeployed = {"pki_names": ["undeployed.example.org"], "redis_min_replicas_max_lag": 77}
    before = processes(due), node.host.file(f"{FOLDER}/host.crt").content

    run = node.celery_stack("maintain", "--extra-vars", json.dumps(settings | undeployed))

    assert run.returncode == 0, run.stdout + run.stderr
    assert lasts(due, 390)
    ports = tls_ports(due)
    assert all(ports.values()), ports
    assert {443, 5671, 6379, 9100, 9121, 9122, 15691, 25672, 26379} <= set(ports)
    assert (processes(due), node.host.file(f"{FOLDER}/host.crt").content) == before
    assert "undeployed" not in due.host.check_output(f"openssl x509 -text -in {FOLDER}/host.crt")
    assert not due.host.file("/etc/redis/celery-platform.conf").contains("max-lag 77")
    assert len(list(tmp_path.glob("backups/backup-*"))) == 1
    assert "DEAD LETTERS RESULTS orders" in " ".join(run.stdout.split())
    assert "critical" in run.stdout.partition("Saved")[2]
