"""Replacing secrets and the CA on several hosts, while tasks flow: none is lost or refused."""

from __future__ import annotations

import os
import re
import subprocess
import time

import pytest
import yaml
from amqp.exceptions import AccessRefused

from support.cluster import PASSWORDS, SENTINEL, Cluster
from support.drills import restarted_senders
from support.nodes import texts, wait_for
from support.rabbit import RabbitCluster
from support.targets import only_in_test_all

testinfra_hosts = ["ansible://app1"]
pytestmark = pytest.mark.broker("rabbitmq")

#: Secrets that no rotation replaces.
KEPT = {"vault_pki_ca_passphrase", "vault_rabbitmq_cookie"}
PRINTABLE = "".join(map(chr, range(0x20, 0x7F)))


def assert_sentinels_are_connected(cluster):
    for name in cluster.nodes:
        assert [peer["flags"] for peer in cluster.client(name, SENTINEL).sentinel_sentinels("celery")] == ["sentinel"] * 2, name


@only_in_test_all
def test_passwords_of_any_characters_work(cluster: Cluster) -> None:
    """On both brokers: RabbitMQ carries the tasks, Redis keeps their results. The next test replaces them."""
    node = cluster.application
    vault = node.inventory / "group_vars/all/vault.yml"
    before = yaml.safe_load(vault.read_text())
    after = {
        name: PRINTABLE[number:] + PRINTABLE[:number]
        for number, name in enumerate(sorted(before.keys() - {*KEPT, "vault_celery_app_encryption_keys"}))
    }
    # Sentinel could not read its own file again.
    after["vault_redis_sentinel_password"] = re.sub("[ '\"]", "", after["vault_redis_sentinel_password"])
    # As a rotation writes them, which the next one finishes.
    previous = {"site_previous_secrets": {after[name]: before[name] for name in after}}
    vault.write_text(yaml.safe_dump(before | after | previous))
    started = int(time.time())
    node.converge(playbook="playbooks/operations/rotate_secrets.yml")
    cluster.log_in()
    assert_sentinels_are_connected(cluster)
    for host in (*cluster.nodes.values(), node):
        # Escaping or partial masking would hide a whole password from this search.
        assert not re.findall(r".*(?:ABCDEFGH|stuvwxyz).*", host.host.check_output(f"journalctl --since=@{started}"))
    node.host.check_output("celery-exec python -m orders.demo")
    shown, code = node.type_make("status")
    assert code == 0, shown
    assert node.converge()["changed"] == []


@only_in_test_all
@pytest.mark.promise("Passwords or the encryption key are rotated")
def test_all_secrets_are_rotated(cluster: RabbitCluster) -> None:
    node = cluster.application
    vault = node.inventory / "group_vars/all/vault.yml"
    before = yaml.safe_load(vault.read_text())
    with restarted_senders(node) as tasks:
        # The controller dies once the vault has both, before hosts have the new ones, and the next run goes on.
        with node.start_playbook("playbooks/operations/rotate_secrets.yml") as interrupted:
            # The preflight of all hosts comes first.
            wait_for("both in the vault", lambda: "site_previous_secrets" in vault.read_text(), seconds=600)
            time.sleep(20)
            interrupted.kill()
        rotated = node.run_playbook(playbook="playbooks/operations/rotate_secrets.yml")
    assert rotated.returncode == 0, rotated.stdout[-3000:]
    cluster.log_in()
    assert_sentinels_are_connected(cluster)
    assert "Resuming the interrupted rotation" in rotated.stdout
    after = yaml.safe_load(vault.read_text())
    assert after.keys() == before.keys()
    assert {name for name in after if after[name] == before[name]} == KEPT
    keys = [vault["vault_celery_app_encryption_keys"] for vault in (before, after)]
    assert keys[1][1:] == keys[0]
    secrets = [*texts(before).values(), *texts(after).values()]
    assert not [secret for secret in secrets if secret in rotated.stdout + rotated.stderr]
    assert len(tasks) > 1000
    assert [task for task in tasks if task["error"] or not task["done"]] == []
    # The new ones are in force, and the old ones are not.
    assert node.converge()["changed"] == []
    for user, variable in PASSWORDS.items():
        assert cluster.client("data1", user=user, password=after[f"vault_{variable}"]).ping()
        with pytest.raises(Exception, match=r"invalid username-password|WRONGPASS"):
            cluster.client("data1", user=user, password=before[f"vault_{variable}"]).ping()
    # Not with rabbitmqctl: Debian's wrapper passes its arguments through a shell, which this password breaks.
    cluster.connect("data1", password=after["vault_celery_app_rabbitmq_password"]).close()
    with pytest.raises(AccessRefused):
        cluster.connect("data1", password=before["vault_celery_app_rabbitmq_password"])


@only_in_test_all
@pytest.mark.promise("A deployment, rollback, drain")
def test_the_ca_is_replaced(cluster: Cluster) -> None:
    node, folder = cluster.application, cluster.application.inventory / "pki"
    trusted, shown = "/etc/ssl/celery-platform/ca.crt", "/etc/ssl/celery-platform/host.crt"
    # As late as can be: all other runs refuse a CA that ends so soon.
    ends_soon = ["openssl", "x509", "-in", "ca.crt", "-signkey", "ca.key", "-passin", "env:PASSPHRASE", "-days", "20", "-out", "ca.crt"]
    subprocess.run(ends_soon, cwd=folder, env=os.environ | {"PASSPHRASE": cluster.secrets["vault_pki_ca_passphrase"]}, check=True)
    before = (folder / "ca.crt").read_text()
    with restarted_senders(node) as tasks:
        # The controller dies once the new CA signs.
        with node.start_playbook("playbooks/operations/replace_ca.yml") as interrupted:
            wait_for("the new CA", lambda: (folder / "old.crt").exists(), seconds=900)
            time.sleep(20)
            interrupted.kill()
        assert node.host.file(trusted).content.count(b"BEGIN CERTIFICATE") == 2
        output, code = node.type_make("replace-ca")
    assert code == 0, output[-3000:]
    cluster.log_in()
    assert {path.name for path in folder.iterdir()} == {"ca.crt", "ca.key"}
    after = (folder / "ca.crt").read_text()
    assert after != before
    for host in [*cluster.nodes.values(), *cluster.workers]:
        assert host.host.file(trusted).content_string.split() == after.split()
        host.host.check_output(f"openssl verify -CAfile {trusted} {shown}")
    assert len(tasks) > 1000
    assert [task for task in tasks if task["error"] or not task["done"]] == []
