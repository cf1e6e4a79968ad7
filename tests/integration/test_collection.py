"""The collection as ansible-galaxy builds and installs it, and its playbook `init`."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tarfile

import pytest
import yaml

import celery_platform
from helpers import REPOSITORY
from helpers.collection import Project
from helpers.targets import only_in_test_all

#: Files that an operator may keep in a checkout.
PRIVATE = [
    ".vault_pass",
    "backups/shop/redis.age",
    "credentials.yml",
    "deploy.yml",
    "group_vars/all.yml",
    "id_ed25519",
    "inventories/shop/hosts.yml",
    "inventories/shop/pki/ca.key",
    "my-inventory/hosts.yml",
    "password.txt",
    "pki/ca.key",
    "playbooks/group_vars/all.yml",
    "production/hosts.yml",
    "roles/team/files/server.key",
    "roles/team/vars/vault.yml",
    "examples/orders/.env",
]


@pytest.fixture(scope="module")
def tarball(tmp_path_factory):
    folder = tmp_path_factory.mktemp("build")
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=REPOSITORY, text=True)
    for name in [*filter(None, names.split("\0")), *PRIVATE]:
        (copy := folder / "checkout" / name).parent.mkdir(parents=True, exist_ok=True)
        copy.write_text("private") if name in PRIVATE else shutil.copy(REPOSITORY / name, copy, follow_symlinks=False)
    return Project(folder).build(folder / "checkout")


@pytest.fixture(scope="module")
def installed(tarball, tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("installed"))
    project.install(tarball)
    return project.home


@pytest.fixture
def project(installed, tmp_path):
    (tmp_path / "home").symlink_to(installed)
    return Project(tmp_path)


def test_metadata_agree_with_the_runtime_and_the_requirements():
    galaxy = yaml.safe_load((REPOSITORY / "galaxy.yml").read_text())
    requirements = yaml.safe_load((REPOSITORY / "requirements.yml").read_text())["collections"]

    assert galaxy["version"] == celery_platform.__version__
    assert galaxy["dependencies"] == {entry["name"]: entry["version"] for entry in requirements}


def test_tarball_has_the_product_and_no_test_inventory_or_secret(tarball):
    with tarfile.open(tarball) as archive:
        names = set(archive.getnames())
    folders = ("containers", "docs/runbooks", "meta", "playbooks", "plugins", "roles", "runtime/src")
    product = subprocess.check_output(["git", "ls-files", *folders], cwd=REPOSITORY, text=True).splitlines()

    assert [name for name in product if name not in names and "/tests/" not in name] == []
    assert names & set(PRIVATE) == set()
    assert [name for name in names if re.search(r"(^|/)(tests|molecule|inventories|collections)(/|$)", name)] == []


@only_in_test_all
def test_init_creates_a_project_whose_messages_name_the_collections_commands(project):
    project.play("celery_platform.stack.init")
    vault = project.folder / "inventory/group_vars/all/vault.yml"
    assert vault.stat().st_mode & 0o777 == 0o600
    assert "passlib==" in (project.folder / "requirements.txt").read_text()

    vault.unlink()
    status, output = project.attempt("ansible-playbook", "-i", "inventory", "celery_platform.stack.preflight")

    assert status == 2
    assert "ansible_host of app1 is a placeholder" in output
    assert "Run `ansible-playbook -i inventory celery_platform.stack.operations.generate_secrets`" in output


def test_init_overwrites_nothing(project):
    files = {"ansible.cfg": "[defaults]\n", "requirements.txt": "boto3\n", "inventory/hosts": "web1\n"}
    project.write(files)

    assert project.play("celery_platform.stack.init") == []
    assert {str(path.relative_to(project.folder)): path.read_text() for path in project.folder.rglob("*") if path.is_file()} == files


@only_in_test_all
def test_every_playbook_is_found_by_its_qualified_name(project):
    files = [*REPOSITORY.glob("playbooks/*.yml"), *REPOSITORY.glob("playbooks/operations/*.yml")]
    names = ["celery_platform.stack." + ".".join(path.relative_to(REPOSITORY / "playbooks").with_suffix("").parts) for path in files]

    assert project.run("ansible-playbook", "-i", "one,", "--syntax-check", *names).count("playbook: ") == len(names)


@only_in_test_all
def test_relative_source_is_found_in_the_project(project):
    project.play("celery_platform.stack.init")
    shutil.copytree(REPOSITORY / "examples/orders", project.folder / "app")
    preflight = ["ansible-playbook", "celery_platform.stack.preflight", "-e", "check_settings_without_hosts=true", "-e"]

    assert project.attempt(*preflight, "celery_app_source=app")[0] == 0
    assert project.attempt(*preflight, "celery_app_source=roles")[0] == 2


@only_in_test_all
def test_roles_after_an_imported_playbook_are_the_teams(project):
    play = "- import_playbook: celery_platform.stack.redis\n- {hosts: localhost, gather_facts: false, roles: [redis, common]}\n"
    project.write({f"roles/{name}/tasks/main.yml": f"- debug: {{msg: team {name}}}" for name in ("redis", "common")} | {"site.yml": play})

    output = project.run("ansible-playbook", "-i", "one,", "site.yml")

    assert "team redis" in output
    assert "team common" in output


@only_in_test_all
def test_missing_python_package_gets_one_message(project, tmp_path):
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    subprocess.run([tmp_path / "venv/bin/pip", "install", "--quiet", "ansible-core==2.19.*"], check=True)
    project.play("celery_platform.stack.init")
    project.write({"inventory/monitoring.ini": "[monitoring]\napp1\n"})
    search = f"{project.home / 'collections'}:{next(p for p in sys.path if p.endswith('site-packages'))}"

    command = [tmp_path / "venv/bin/ansible-playbook", "celery_platform.stack.preflight", "-e", "check_settings_without_hosts=true"]
    status, output = project.attempt(*command, ANSIBLE_COLLECTIONS_PATH=search)

    assert status == 2
    assert "markdown-it-py is not installed" in output
    assert "-m pip install passlib" in output
    assert "Skipping filter" not in output


@only_in_test_all
@pytest.mark.parametrize("play", ["celery_platform.stack.site", "own.yml"])
def test_old_ansible_gets_one_error(project, tmp_path, play):
    subprocess.run([sys.executable, "-m", "venv", tmp_path / "venv"], check=True)
    subprocess.run([tmp_path / "venv/bin/pip", "install", "--quiet", "ansible-core==2.18.*"], check=True)
    role = "{name: celery_platform.stack.celery_worker, rolespec_validate: false}"
    project.write({"own.yml": f"- {{hosts: all, connection: local, gather_facts: false, tasks: [import_role: {role}]}}"})

    status, output = project.attempt(tmp_path / "venv/bin/ansible-playbook", "-i", "one,", play)

    assert status == 1
    assert output.count("ERROR") == 1, output
    assert "needs ansible-core 2.19 or later" in output
