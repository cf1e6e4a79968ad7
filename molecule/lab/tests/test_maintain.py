"""`celery-stack maintain` carries a busy deployment past the expiry of its certificates."""

import time

import pytest

from support.cluster import Cluster
from support.drills import Stream, record
from support.renewals import FOLDER, lasts, processes, shorten, tls_ports

testinfra_hosts = ["ansible://ops1"]
pytestmark = pytest.mark.slow

#: Treats the files as those of another issuer, such as certbot, so that they are loaded but not renewed.
LOAD_ONLY = (
    "--extra-vars",
    f"pki_private_ca=false pki_client_certificate_file={FOLDER}/client.crt pki_client_key_file={FOLDER}/client.key "
    "pki_client_group=ssl-client",
)
#: Established connections outlive a certificate. Closing them makes every client present its own again.
CLOSE_REDIS_CLIENTS = f"""
import os, subprocess
tls = "--tls --cacert {FOLDER}/ca.crt --cert {FOLDER}/host.crt --key {FOLDER}/host.key"
for kind in ("normal", "pubsub", "replica"):
    subprocess.run(f"redis-cli -e {{tls}} client kill type {{kind}}".split(), env=os.environ | {{"REDISCLI_AUTH": %r}}, check=True)
"""


def maintain(node, *options):
    run = node.celery_stack("maintain", *options)
    print(run.stdout, run.stderr)
    return run


def test_no_task_is_lost_across_the_expiry_of_the_certificates(node):
    groups = node.variables["groups"]
    hosts = {name: Cluster.host(node.inventory, name) for name in groups["pki"]}
    workers = [hosts[name] for name in groups["celery_worker"]]
    before = {name: processes(host) for name, host in hosts.items()}
    served = {name: dict.fromkeys(tls_ports(host), True) for name, host in hosts.items()}
    try:
        with Stream(workers[0], workers, rate=5, results=True, mixed=True) as stream:
            # An idle run gives this machine's pace. The short certificates must outlast two more.
            begun = time.time()
            assert "renewed" not in maintain(node).stdout
            expiry = time.time() + 3 * (time.time() - begun) + 45
            for host in hosts.values():
                shorten(host, expiry - time.time())
            maintain(node, *LOAD_ONLY)
            assert not any(lasts(host, 1) for host in hosts.values())
            assert {name: tls_ports(host) for name, host in hosts.items()} == served

            assert maintain(node).stdout.count("renewed the certificates") == len(hosts)
            assert {name: tls_ports(host) for name, host in hosts.items()} == served
            time.sleep(max(expiry + 5 - time.time(), 0))
            for name in groups["redis"]:
                hosts[name].python(CLOSE_REDIS_CLIENTS % node.secrets["vault_redis_requirepass"])
            hosts[groups["rabbitmq"][0]].host.check_output("rabbitmqctl close_all_connections --global test")
            stream.goes_on()
            report = stream.report(120)
    finally:
        last = maintain(node)

    record("certificates expired", report)
    assert (report.lost, report.without_result, report.failed, report.refused) == ([], [], [], [])
    assert {name: processes(host) for name, host in hosts.items()} == before
    assert all(lasts(host, 390) for host in hosts.values())
    assert last.returncode == 0
