"""Each test provokes an error message, runs the command that the message suggests, and checks that the problem is fixed.

The clone has several environments, so a command that does not select the test's inventory fails.
runtime/tests/integration/test_printed_commands.py covers the messages of `celery-platform`.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible import context
from ansible.parsing.vault import VaultLib, VaultSecret
from ansible.utils.context_objects import CLIArgs
from ansible.utils.vars import load_options_vars

from support import REPOSITORY
from support.advice import printed_command
from support.preflight import MAIN, ONE_HOST, VAULT, Site

PASSWORD = "password of the vault"
LIBRARY = VaultLib([("default", VaultSecret(PASSWORD.encode()))])
STACK = "celery-stack -i shop"
PREFLIGHT = "ansible-playbook -i shop celery_platform.stack.preflight"
WITHOUT_HOSTS = """-e '{"check_settings_without_hosts": true}'"""
THREE_HOSTS = ONE_HOST | {group: ["one", "two", "three"] for group in ("redis", "redis_sentinel", "pki")}


class Project:
    """A working directory with the inventory `shop`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.inventory = folder / "shop"
        self.main = self.inventory / "group_vars/all/main.yml"
        self.vault = self.main.with_name("vault.yml")
        self.example = self.main.with_name("vault.yml.example")
        self.groups = ONE_HOST

    def write(self, groups: dict[str, list[str]] = ONE_HOST, vault: dict[str, str] = VAULT, **settings: Any) -> None:
        self.groups = groups
        Site(self.inventory, groups, {"group_vars/all/main.yml": MAIN | settings, "group_vars/all/vault.yml": vault})
        self.example.write_text("".join(f"{name}:\n" for name in VAULT))

    def problems(self) -> str:
        """Return the problems of the preflight, which runs in this process to save time."""
        return "\n".join(Site(self.inventory, self.groups, {}).judge_hosts())

    def run(self, line: str, *, fails: bool = False, keys: str = "") -> str:
        # Without a controlling terminal, password prompts read standard input.
        done = subprocess.run(line, shell=True, input=keys, capture_output=True, text=True, start_new_session=True, timeout=300)
        output = done.stdout + done.stderr
        assert bool(done.returncode) == fails, f"$ {line}\n{output}"
        return output

    def follow(self, output: str, after: str, keys: str = "") -> str:
        return self.run(printed_command(output, after), keys=keys)

    def encrypt(self) -> None:
        self.vault.write_bytes(LIBRARY.encrypt(self.vault.read_bytes()))

    def decrypted(self) -> dict[str, Any]:
        return dict(yaml.safe_load(LIBRARY.decrypt(self.vault.read_bytes())))


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Project:
    # Nest the project, so that no other test's inventory is its sibling.
    (folder := tmp_path / "team/project").mkdir(parents=True)
    (programs := tmp_path / "bin").mkdir()
    (programs / "celery-stack").write_text(f'#!/bin/sh\nexec "{sys.executable}" "{REPOSITORY}/scripts/celery_stack.py" "$@"\n')
    (programs / "celery-stack").chmod(0o755)
    (folder / "password").write_text(PASSWORD)
    for name in [name for name in os.environ if re.match("ANSIBLE_|CELERY_STACK_|CI$|GITHUB_|GITLAB_", name)]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PATH", f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}")
    monkeypatch.setenv("ANSIBLE_CONFIG", str(REPOSITORY / "ansible.cfg"))
    monkeypatch.setenv("ANSIBLE_SSH_COMMON_ARGS", "-F none -o ProxyCommand=false")
    monkeypatch.chdir(folder)
    monkeypatch.setattr(context, "CLIARGS", CLIArgs({"inventory": [str(folder / "shop")]}))
    # Ansible caches the options of the first command line that it parses.
    monkeypatch.setattr(load_options_vars, "options_vars", None, raising=False)
    return Project(folder)


@pytest.mark.slow
def test_switch_to_rabbitmq_gets_its_secrets_in_an_encrypted_vault(project: Project) -> None:
    project.write(ONE_HOST | {"rabbitmq": ["one"]}, celery_broker="rabbitmq", rabbitmq_minimum_nodes=1)
    project.encrypt()
    preflight = f"{PREFLIGHT} {WITHOUT_HOSTS} --vault-password-file password"

    output = project.follow(project.run(preflight, fails=True), "rabbitmq_cookie is not set")

    project.run(preflight)
    assert project.decrypted().items() > VAULT.items()
    assert [secret for secret in project.decrypted().values() if secret in output + project.main.read_text()] == []


@pytest.mark.slow
def test_secret_in_another_inventory_source_is_kept(project: Project) -> None:
    project.write(ONE_HOST | {"rabbitmq": ["one"]}, vault={}, celery_broker="rabbitmq", rabbitmq_minimum_nodes=1)
    (common := project.folder / "common/group_vars/all").mkdir(parents=True)
    (common / "passwords.yml").write_text(yaml.safe_dump(VAULT))
    (project.folder / "common/hosts.yml").write_text("all: {hosts: {one: }}")
    preflight = f"ansible-playbook -i common -i shop celery_platform.stack.preflight {WITHOUT_HOSTS}"

    project.follow(project.run(preflight, fails=True), "rabbitmq_cookie is not set")

    project.run(preflight)
    assert VAULT.keys().isdisjoint(yaml.safe_load(project.vault.read_text()))


@pytest.mark.slow
def test_advised_command_generates_secrets_for_three_hosts(project: Project) -> None:
    project.write(THREE_HOSTS)

    project.follow(project.problems(), "pki_ca_passphrase is not set")

    assert project.problems() == ""


@pytest.mark.slow
def test_vault_variable_that_the_example_lacks_is_generated(project: Project) -> None:
    users = [{"name": "operator", "password": "{{ vault_monitoring_proxy_password }}"}]
    project.write(ONE_HOST | {"monitoring": ["one"], "celery_flower": ["one"]}, monitoring_proxy_users=users, alertmanager_webhook="")

    project.follow(project.problems(), "vault_monitoring_proxy_password is not set")

    assert project.problems() == ""


def test_weak_secret_is_replaced(project: Project) -> None:
    project.write(vault=VAULT | {"vault_redis_requirepass": "short"})
    problems = project.problems()

    (name,) = re.findall(r"remove (\w+) from the vault", problems)
    project.vault.write_text(re.sub(rf"{name}: .*\n", "", project.vault.read_text()))
    project.follow(problems, "has only 5 characters")

    assert project.problems() == ""


@pytest.mark.slow
def test_secret_of_the_application_is_generated_once_it_is_listed(project: Project) -> None:
    project.write(celery_app_secret_environment={"SECRET_KEY": "{{ vault_shop_secret_key }}"})
    problems = project.problems()

    assert "list the name in vault.yml.example" in problems
    project.example.write_text("vault_shop_secret_key:\n")
    project.follow(problems, "vault_shop_secret_key is not set")

    assert project.problems() == ""


@pytest.mark.slow
def test_advised_command_generates_secrets_for_a_copied_example(project: Project) -> None:
    shutil.copytree(REPOSITORY / "inventories/production", project.inventory, ignore=shutil.ignore_patterns("vault.yml"))

    # The placeholders stop the run before it contacts a host.
    project.follow(project.run(PREFLIGHT, fails=True), "These secrets are not set")

    output = project.run(PREFLIGHT, fails=True)
    assert ("is a placeholder" in output, "are not set" in output) == (True, False)


def test_vault_in_git_is_encrypted(project: Project) -> None:
    project.write()
    project.run("git init -q && git add shop")

    project.follow(project.run(PREFLIGHT, fails=True), "has unencrypted secrets and is in Git", keys=f"{PASSWORD}\n" * 2)

    assert project.decrypted() == VAULT


def test_new_vault_is_encrypted(project: Project) -> None:
    project.write()
    project.vault.unlink()

    project.follow(project.run(f"{STACK} secrets"), "The file is in plain text", keys=f"{PASSWORD}\n" * 2)

    assert project.decrypted().keys() == VAULT.keys()


def test_encrypted_vault_is_opened_with_the_advised_option(project: Project) -> None:
    project.write(vault={})
    project.encrypt()

    (option,) = re.findall(r"Pass its password with (\S+)", project.run(f"{STACK} secrets", fails=True))
    project.run(f"{STACK} secrets {option}", keys=f"{PASSWORD}\n")

    assert project.decrypted().keys() == VAULT.keys()


def test_encrypted_vault_is_edited(project: Project, monkeypatch: pytest.MonkeyPatch) -> None:
    project.write(vault={})
    project.encrypt()
    monkeypatch.setenv("EDITOR", "sed -i s/vault_redis_requirepass/vault_edited/")

    project.follow(project.run(f"{STACK} secrets --vault-password-file password"), "To view or edit it", keys=f"{PASSWORD}\n")

    assert "vault_edited" in project.decrypted()


def test_vault_with_a_new_variable_is_encrypted(project: Project) -> None:
    project.write()
    output = project.run(f"{STACK} variables set API_KEY", keys="a key")

    # Redirect standard input, or ansible-vault would encrypt the pipe instead of the file.
    project.run(f"{printed_command(output, 'is not encrypted')} --vault-password-file password </dev/null")

    assert "a key" in project.decrypted().values()


def test_several_secrets_from_standard_input_are_imported(project: Project) -> None:
    project.write()
    variables = "API_KEY=one\nMAIL_PASSWORD=two\n"
    output = project.run(f"{STACK} variables set API_KEY MAIL_PASSWORD", keys=variables, fails=True)

    project.follow(output, "For several", keys=variables)

    assert set(yaml.safe_load(project.vault.read_text()).values()) > {"one", "two"}


@pytest.mark.slow
def test_passphrase_for_create_ca_is_generated(project: Project) -> None:
    project.write(ONE_HOST | {"pki": ["one"]})

    project.follow(project.run(f"{STACK} create-ca", fails=True), "The private CA requires")

    project.run(f"{STACK} create-ca")
    assert [path.name for path in project.inventory.rglob("ca.crt")] == ["ca.crt"]


@pytest.mark.slow
def test_ca_for_a_job_is_created_in_advance(project: Project) -> None:
    passphrase = VAULT["vault_redis_requirepass"].swapcase()
    project.write(ONE_HOST | {"pki": ["one"]}, pki_ca_passphrase=passphrase)
    in_job = yaml.safe_dump({"site_disposable_controller": True})
    (job := project.main.with_name("job.yml")).write_text(in_job)
    problems = project.problems()

    job.unlink()
    project.follow(problems, "would lose its CA when this job ends")
    project.run("git init -q && git add shop && git -c user.name=a -c user.email=a@example.org commit -qm CA")
    project.run("git init -q --bare ../origin && git remote add origin ../origin && git push -qu origin HEAD")
    job.write_text(in_job)

    assert project.problems() == ""


@pytest.mark.slow
def test_advised_command_adds_a_host_to_a_project_without_hosts(project: Project) -> None:
    obstacle = "The inventory has no host"
    output = project.run("celery-stack init; true")

    output = project.run(printed_command(output, obstacle).replace("ACCOUNT@ADDRESS", "root@127.0.0.1") + "; true")

    assert obstacle not in output
    assert 'ansible_host: "127.0.0.1"' in next(project.folder.rglob("hosts.yml")).read_text()
