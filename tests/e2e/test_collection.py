"""Deploys from the installed collection: its playbooks, and its roles in a team's own plays."""

from __future__ import annotations

import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from support import REPOSITORY
from support.collection import Project

pytestmark = pytest.mark.nightly

PREFIX = "celery_platform.stack."
#: The team's own roles, which each play also runs.
TEAM_ROLES = {f"roles/{name}/tasks/main.yml": f"- debug: {{msg: team {name}}}\n" for name in ("common", "redis")}


@contextmanager
def lab(project, hosts, groups, secrets=(), **variables):
    """Replace the example's hosts by lab hosts in these groups."""
    project.play(PREFIX + "init")
    children = {"lab": {"hosts": {host: {"lab_host_number": number} for number, host in enumerate(hosts, 11)}}}
    children |= {group: {"hosts": dict.fromkeys(members)} for group, members in groups.items()}
    variables |= {name: f"{{{{ vault_{name} }}}}" for name in secrets}
    project.write({"inventory/hosts.yml": yaml.safe_dump({"all": {"children": children}}), **TEAM_ROLES})
    project.write({"inventory/group_vars/all/test.yml": yaml.safe_dump(variables)})
    with (project.folder / "inventory/group_vars/all/vault.yml.example").open("a") as example:
        example.writelines(f"vault_{name}:\n" for name in secrets)
    try:
        project.play(PREFIX + "lab")
        yield
    finally:
        project.play(PREFIX + "lab", "-e", "lab_state=absent")


def shell(project, host, command):
    return project.run("ssh", "-F", ".lab/inventory/ssh_config", host, command)


def readme_plays(*roles):
    """Return a playbook with the play of each role's README."""
    plays = []
    for role in roles:
        (example,) = re.findall(r"(?s)```yaml\n# playbook.yml\n(.*?)```", (REPOSITORY / "roles" / role / "README.md").read_text())
        plays += [play | {"roles": ["common", *play["roles"], "redis"]} for play in yaml.safe_load(example)]
    return yaml.safe_dump(plays)


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    project.install(project.build())
    return project


@pytest.fixture
def newest_ansible(tmp_path):
    """The commands of the newest ansible-core, which needs a newer Python than the pinned version."""
    uv, venv = Path(sys.executable).with_name("uv"), tmp_path / "venv"
    subprocess.run([uv, "venv", "--quiet", "--python", ">=3.13", venv], check=True)
    subprocess.run([uv, "pip", "install", "--quiet", "--python", venv, "pip", "ansible"], check=True)
    subprocess.run([uv, "pip", "install", "--quiet", "--python", venv, "--upgrade", "ansible-core"], check=True)
    return venv / "bin"


def test_git_url_deploys_with_the_newest_ansible_and_finds_a_host_that_left(tmp_path, newest_ansible):
    project = Project(tmp_path, newest_ansible)
    project.install(f"git+file://{REPOSITORY}")
    print(re.findall(r"core [\d.]+", project.run("ansible", "--version")))
    groups = {"redis": ["one"], "celery_worker": ["one"], "celery_beat": ["one"], "web": ["other"]}
    with lab(project, ["one", "other"], groups, firewall_state="started", celery_platform_firewall_state="present"):
        project.play(PREFIX + "site", "--check")
        assert project.play(PREFIX + "site")
        assert project.play(PREFIX + "site") == []
        assert "orders" in project.run("ansible-playbook", PREFIX + "operations.status")
        assert "critical" in project.run("ansible-playbook", PREFIX + "operations.demo")
        assert "table inet" in shell(project, "one", "nft list tables")
        assert shell(project, "other", "ls /var/lib /etc/systemd/system | grep -c celery || true").strip() == "0"
        assert "rollback_to" in project.attempt("ansible-playbook", PREFIX + "operations.rollback")[1]

        hosts = yaml.safe_load((project.folder / "inventory/hosts.yml").read_text())
        hosts["all"]["children"] |= {group: {"hosts": {"other": None}} for group in ("redis", "celery_worker", "celery_beat")}
        project.write({"inventory/hosts.yml": yaml.safe_dump(hosts)})
        assert "All hosts in the groups are new" in project.attempt("ansible-playbook", PREFIX + "site")[1]

        hosts["all"]["children"]["celery_platform"] = {"hosts": {"one": None}}
        project.write({"inventory/hosts.yml": yaml.safe_dump(hosts)})
        project.play(PREFIX + "celery", "--limit=one")
        assert shell(project, "one", "systemctl is-active celery-orders-beat || true").strip() == "inactive"


def test_readme_plays_deploy_an_application_on_one_host(project):
    groups = {group: ["one"] for group in ("cache", "jobs", "scheduler", "web")}
    with lab(project, ["one"], groups, ["celery_producer_redis_password"]):
        project.write({"playbook.yml": readme_plays("redis", "celery_app", "celery_worker", "celery_beat", "celery_producer")})
        project.play("playbook.yml", "--check")
        output = project.run("ansible-playbook", "playbook.yml")
        assert (output.count("team common"), output.count("team redis")) == (5, 5)
        assert project.play("playbook.yml") == []

        shell(project, "one", "systemctl is-active celery-orders-beat && celery-exec celery-platform round-trip")
        shell(project, "one", "test -x /usr/local/sbin/celery-producer-exec")


def test_play_variables_configure_rabbitmq_and_its_workers(project):
    with lab(
        project, ["one"], {"brokers": ["one"]}, ["rabbitmq_cookie", "rabbitmq_administrator_password", "celery_app_rabbitmq_password"]
    ):
        variables = project.folder / "inventory/group_vars/all/main.yml"
        (play,) = yaml.safe_load(readme_plays("rabbitmq"))
        play["vars"] = yaml.safe_load(variables.read_text()) | play["vars"]
        play["roles"].append(PREFIX + "celery_worker")
        variables.unlink()
        project.write({"playbook.yml": yaml.safe_dump([play])})

        assert project.play("playbook.yml")
        assert project.play("playbook.yml") == []
        assert "amqp://orders" in shell(project, "one", "celery-exec celery-platform round-trip && cat /etc/celery/orders/celery.env")


def test_readme_play_deploys_sentinel_and_a_limit_keeps_the_replicas(project):
    hosts = ["one", "two", "three"]
    with lab(project, hosts, {"cache": hosts}, ["redis_replication_password", "redis_sentinel_password", "pki_ca_passphrase"]):
        project.write({"playbook.yml": readme_plays("redis_sentinel")})

        assert project.play("playbook.yml")
        output = project.run("ansible-playbook", "playbook.yml", "--limit=two", "--diff")
        assert "changed=0" in output, output
        assert shell(project, "two", "grep -c known-replica /var/lib/redis/sentinel-state.conf").strip() == "2"
