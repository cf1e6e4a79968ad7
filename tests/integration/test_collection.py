"""The collection as ansible-galaxy builds and installs it, and its playbook `init`."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile

import pytest
import yaml

import celery_platform
from support import REPOSITORY
from support.collection import Project
from support.targets import only_in_test_all, require

#: Files that an operator may keep in a checkout, and that galaxy.yml excludes.
PRIVATE = [
    ".vault_pass",
    "backups/shop/redis.age",
    "credentials.yml",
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
    *(".lab/id", "README.md.orig", "controller_ed25519", "roles.tar", "playbooks/site.yml.bak", "roles/pki/files/client.p12"),
    *("platform-vault-pass", "runtime/src/celery_platform/production.env"),
]
#: Untracked files that galaxy.yml does not exclude, so only Git distinguishes them from source files.
UNTRACKED = ["do-token", "docs/logins.txt", "playbooks/secrets.yml", "playbooks/lookup_plugins/team.py", "roles/redis/vars/production.yml"]
#: The top-level entries of the collection.
CONTENTS = (
    *("CHANGELOG.md", "LICENSE", "README.md", "SECURITY.md", "requirements.txt", "requirements.yml"),
    *("celery_stack", "containers", "docs", "examples", "meta", "playbooks", "plugins", "roles", "runtime"),
)


def git(folder, *arguments):
    identity = ["-c", "user.name=operator", "-c", "user.email=operator@example.org", "-c", "commit.gpgsign=false"]
    return subprocess.check_output(["git", *identity, *arguments], cwd=folder, text=True).splitlines()


def files_in(tarball):
    with tarfile.open(tarball) as archive:
        return {member.name for member in archive if not member.isdir()} - {"MANIFEST.json", "FILES.json"}


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A repository in which the working tree's files are committed, and the operator's files are untracked."""
    require("clone")
    folder = tmp_path_factory.mktemp("checkout")
    for name in git(REPOSITORY, "ls-files", "--cached", "--others", "--exclude-standard"):
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, folder / name, follow_symlinks=False)
    for command in ("init --quiet", "add --all", "commit --quiet --message=Release"):
        git(folder, *command.split())
    for name in PRIVATE + UNTRACKED:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("private")
    return folder


@pytest.fixture(scope="module")
def product(checkout):
    return {name for name in git(checkout, "ls-files", *CONTENTS) if not re.search(r"/\.|/tests/|^docs/.*\.py$", name)}


@pytest.fixture(scope="module")
def tarball(checkout, tmp_path_factory):
    return Project(tmp_path_factory.mktemp("build")).build(checkout)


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


def test_execution_environment_has_the_controllers_packages_without_pins():
    files = yaml.safe_load((REPOSITORY / "meta/execution-environment.yml").read_text())["dependencies"]
    listed = {kind: set(re.findall(r"(?m)^\w\S*", (REPOSITORY / name).read_text())) for kind, name in files.items()}
    pinned = set(re.findall(r"(?m)^([\w-]+)==", (REPOSITORY / "requirements.txt").read_text()))

    # Only celery-stack needs Click, Flask and Waitress, and a job runs the playbooks without it.
    names = {line.partition(">=")[0] for line in listed["python"]}
    assert names == pinned - {"ansible", "ansible-core", "click", "flask", "podman-compose", "waitress"}
    assert "age" in listed["system"]


@only_in_test_all
def test_wheel_has_only_tracked_files(checkout, product, tmp_path):
    Project(tmp_path).run(sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir", tmp_path, checkout)

    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        names = {name.split("/", 3)[3] for name in wheel.namelist() if name.startswith("ansible_collections/")}
    links = {"playbooks/operations/lookup_plugins", "playbooks/stages/lookup_plugins"}
    copies = {f"{link}/celery_platform.py" for link in links}
    assert names == product - links | copies | {"MANIFEST.json"}


def test_release_build_has_only_committed_files_and_the_publishers_url(checkout, product, tmp_path):
    url = "https://git.example.org/team/stack"
    Project(tmp_path).run(sys.executable, checkout / "scripts/build_collection.py", "--repository", url, "--output-path", tmp_path)

    (tarball,) = tmp_path.glob("*.tar.gz")
    assert files_in(tarball) == product
    with tarfile.open(tarball) as archive:
        assert json.load(archive.extractfile("MANIFEST.json"))["collection_info"]["repository"] == url


@pytest.mark.parametrize("url", ["https://ci:hidden@example.org/a", "https://example.org/a?token=hidden", "git@example.org:a", "http://["])
def test_release_build_refuses_an_unpublishable_url(checkout, tmp_path, url):
    status, output = Project(tmp_path).attempt(sys.executable, checkout / "scripts/build_collection.py", "--repository", url)

    assert (status, "without a login" in output, "hidden" in output) == (2, True, False)


@only_in_test_all
def test_git_url_installs_without_distlib(checkout, product, tmp_path):
    project = Project(tmp_path)
    project.write({"distlib.py": "raise ImportError"})

    project.run("ansible-galaxy", "collection", "install", "--no-deps", f"git+file://{checkout}", PYTHONPATH=str(project.folder))

    assert [name for name in product if not (project.collection / name).exists()] == []


def test_tarball_has_the_product_and_no_test_inventory_or_secret(tarball, product):
    names = files_in(tarball)

    assert product - names == set(), "galaxy.yml excludes these files."
    assert names - product == set(UNTRACKED)
    assert [name for name in names if re.search(r"(^|(?<!plugin_utils)/)(tests|molecule|inventories|collections)(/|$)", name)] == []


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
    assert "Run `celery-stack -i inventory secrets`" in output


@pytest.fixture(scope="module")
def initialized(installed, tmp_path_factory):
    """A project after `init`, and the path of its inventory."""
    folder, inventory = tmp_path_factory.mktemp("initialized"), "sites/shop[1]"
    (folder / "home").symlink_to(installed)
    project = Project(folder)
    project.play("celery_platform.stack.init", "-e", f"init_inventory={inventory} init_host=2001:db8::1 init_login=deploy")
    return project, inventory


@only_in_test_all
def test_init_ignores_private_files_and_the_unencrypted_vault_but_not_the_ca(initialized):
    project, inventory = initialized
    private = {".vault_pass", "vault-password.txt", "backup.key", ".venv/bin/python", ".lab/id", "backups/shop/redis.age"}
    private |= {f"{inventory}/{name}" for name in ("lab.yml", "vendor/a.whl", "group_vars/all/.vault.yml.new")}
    vault = {f"{inventory}/group_vars/all/{name}" for name in ("vault.yml", ".gitignore")}
    project.write(dict.fromkeys([*private, f"{inventory}/pki/ca.key", "lab.yml", "vendor/library.py"], ""))
    git(project.folder, "init", "--quiet")

    assert set(git(project.folder, "ls-files", "--others", "--ignored", "--exclude-standard")) == private | vault


def test_init_writes_a_playbook_for_plain_ansible(initialized):
    project, _ = initialized

    assert "Start the new revision, host by host" in project.run("ansible-playbook", "site.yml", "--list-tasks")


def test_init_writes_the_given_host(initialized):
    project, inventory = initialized

    hosts = yaml.safe_load((project.folder / inventory / "hosts.yml").read_text())["all"]
    assert (hosts["vars"], hosts["children"]["redis"]["hosts"]) == ({"ansible_user": "deploy"}, {"app1": {"ansible_host": "2001:db8::1"}})


def test_init_takes_the_account_from_the_host(project):
    output = project.run("ansible-playbook", "celery_platform.stack.init", "-e", "init_host=root@192.0.2.1")

    hosts = yaml.safe_load((project.folder / "inventory/hosts.yml").read_text())["all"]
    assert (hosts["vars"], hosts["children"]["redis"]["hosts"]) == ({"ansible_user": "root"}, {"app1": {"ansible_host": "192.0.2.1"}})
    assert "connects as root@192.0.2.1" in output


def test_init_overwrites_nothing(project):
    files = {".gitignore": "*.log\n", "ansible.cfg": "[defaults]\n", "requirements.txt": "boto3\n", "inventory/hosts": "web1\n"}
    project.write(files)

    assert project.play("celery_platform.stack.init") == []
    assert {str(path.relative_to(project.folder)): path.read_text() for path in project.folder.rglob("*") if path.is_file()} == files


@only_in_test_all
def test_every_playbook_is_found_by_its_qualified_name(project):
    files = [
        *REPOSITORY.glob("playbooks/*.yml"),
        *REPOSITORY.glob("playbooks/operations/*.yml"),
        *REPOSITORY.glob("playbooks/stages/*.yml"),
    ]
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
def test_source_is_required_only_if_the_tags_select_the_application(project):
    project.play("celery_platform.stack.init")
    preflight = ["ansible-playbook", "celery_platform.stack.preflight", "-echeck_settings_without_hosts=true", "-ecelery_app_source=gone"]

    project.run(*preflight, "--tags=pki,redis_sentinel")
    code, output = project.attempt(*preflight, "--tags=redis,celery_worker")
    assert (code, "deploy --keep-release" in output) == (2, True), output


@only_in_test_all
def test_roles_after_an_imported_playbook_resolve_to_the_teams_roles(project):
    play = "- import_playbook: celery_platform.stack.redis\n- {hosts: localhost, gather_facts: false, roles: [redis, common]}\n"
    project.write({f"roles/{name}/tasks/main.yml": f"- debug: {{msg: team {name}}}" for name in ("redis", "common")} | {"site.yml": play})

    output = project.run("ansible-playbook", "-i", "one,", "site.yml")

    assert "team redis" in output
    assert "team common" in output


@only_in_test_all
def test_missing_python_package_gets_one_message(project, tmp_path):
    subprocess.run(["/usr/bin/python3", "-m", "venv", tmp_path / "venv"], check=True)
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
    subprocess.run(["/usr/bin/python3", "-m", "venv", tmp_path / "venv"], check=True)
    subprocess.run([tmp_path / "venv/bin/pip", "install", "--quiet", "ansible-core==2.18.*"], check=True)
    role = "{name: celery_platform.stack.celery_worker, rolespec_validate: false}"
    project.write({"own.yml": f"- {{hosts: all, connection: local, gather_facts: false, tasks: [import_role: {role}]}}"})

    status, output = project.attempt(tmp_path / "venv/bin/ansible-playbook", "-i", "one,", play)

    assert status == 1
    assert output.count("ERROR") == 1, output
    assert "needs ansible-core 2.19 or later" in output
