"""The Pythons of the controller and of hosts. uv finds the interpreters on PATH, or downloads them."""

import json
import subprocess
import sys
import tomllib

import pytest
from packaging.specifiers import SpecifierSet

from support import REPOSITORY
from support.collection import BIN, Project
from support.controller import Controller
from support.preflight import MAIN, VAULT

CONTROLLER = (REPOSITORY / ".python-version").read_text().strip()


def python(version, folder):
    subprocess.run([BIN / "uv", "venv", "--quiet", "--no-project", "--python", version, folder / "python"], check=True)
    return str(folder / "python/bin/python")


def test_package_requires_the_python_of_the_checkout():
    required = SpecifierSet(tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["requires-python"])

    assert list(required.filter(f"3.{minor}" for minor in range(30))) == [CONTROLLER]


@pytest.mark.slow
@pytest.mark.needs("python3-venv")
def test_make_refuses_an_older_python_and_replaces_its_environment(tmp_path):
    clone = Controller(tmp_path / "clone").folder
    project = Project(tmp_path)
    subprocess.run(["/usr/bin/python3", "-m", "venv", "--without-pip", clone / ".venv"], check=True)

    status, output = project.attempt("make", "-C", clone, ".venv/controller", "PYTHON=/usr/bin/python3")
    assert status == 2
    assert f"needs Python {CONTROLLER}, but found" in output

    project.run("make", "-C", clone, ".venv/controller", f"PYTHON={sys.executable}")
    assert f"python version = {CONTROLLER}." in project.run(clone / ".venv/bin/ansible", "--version")


@pytest.mark.slow
def test_controller_installs_and_passes_the_preflight(tmp_path):
    clone = Controller(tmp_path / "clone").folder
    project = Project(tmp_path, clone / ".venv/bin")

    project.run("make", "-C", clone, "secrets", f"PYTHON={sys.executable}")
    project.run("celery-stack", "init", "--host", "127.0.0.1")

    preflight = ["ansible-playbook", "-i", "inventory", clone / "playbooks/preflight.yml", "-e", '{"check_settings_without_hosts": true}']
    assert "Create the application archive" in project.run(*preflight)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "refused"),
    [("3.8", True), ("3.9", True), ("3.10", True), ("3.11", False), ("3.14", False), ("3.15", False)],
)
def test_preflight_checks_the_python_of_a_host(tmp_path, version, refused):
    project = Project(tmp_path)
    host = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": python(version, tmp_path)}
    # Without a broker, the run ends when it has judged the settings.
    groups = {"celery_worker": {"hosts": {"app": MAIN | VAULT | host | {"__lock_directory": str(tmp_path / "lock")}}}}
    project.write({"inventory/hosts.yml": json.dumps(groups)})

    status, output = project.attempt("ansible-playbook", "-i", "inventory", "--check", REPOSITORY / "playbooks/preflight.yml")

    assert status == 2
    assert (f"app runs Ansible's modules with Python {version}" in output) == refused, output
    assert refused or "invalid; nothing was changed on any host" in output, output
