"""A site of one host grows to three, with Sentinel and TLS, and what waited runs."""

from __future__ import annotations

from pathlib import Path

from support.controller import Controller

#: What docs/how-to/application.md says under "From one host to several".
SECRETS = ("pki_ca_passphrase", "redis_replication_password", "redis_sentinel_password")
HOSTS = """
all:
  children:
    lab:
      hosts:
        quickstart: {lab_host_number: 11}
        second: {lab_host_number: 12}
        third: {lab_host_number: 13}
    redis: {children: {lab: }}
    redis_sentinel: {children: {lab: }}
    celery_worker: {children: {lab: }}
    celery_beat: {hosts: {quickstart: , second: }}
    pki: {children: {lab: }}
"""


def test_a_site_of_one_host_grows_to_three(tmp_path: Path) -> None:
    controller = Controller(tmp_path / "site")
    inventory = controller.folder / "inventories/quickstart"
    settings, secrets = inventory / "group_vars/all/main.yml", inventory / "group_vars/all/vault.yml.example"
    try:
        controller.type("deploy")
        controller.type("drain HOST=quickstart")
        ids = controller.send_tasks()

        (inventory / "hosts.yml").write_text(HOSTS)
        with settings.open("a") as file:
            file.writelines(f'{name}: "{{{{ vault_{name} }}}}"\n' for name in SECRETS)
        with secrets.open("a") as file:
            file.writelines(f"vault_{name}:\n" for name in SECRETS)
        controller.type("deploy")
        controller.see_their_results(ids, "ssh HOST=second")
        controller.type("undrain HOST=quickstart")
        assert "master of 2 replicas" in controller.type("status ARGS=--extra-vars=status_all=true")
    finally:
        controller.type("destroy")
