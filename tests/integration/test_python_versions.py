"""Both ends of the ranges of supported Pythons. uv finds the interpreters on PATH, or downloads them."""

import json
import re
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from support import REPOSITORY
from support.collection import BIN, Project
from support.controller import Controller
from support.preflight import MAIN, VAULT

RANGE = SpecifierSet(tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["requires-python"])
SUPPORTED = list(RANGE.filter(f"3.{minor}" for minor in range(30)))


def python(version, folder):
    subprocess.run([BIN / "uv", "venv", "--quiet", "--no-project", "--python", version, folder / "python"], check=True)
    return str(folder / "python/bin/python")


def test_make_and_the_pins_cover_the_range_of_the_package():
    makefile = (REPOSITORY / "Makefile").read_text()
    ((oldest, too_new),) = re.findall(r"\(3, (\d+)\) <= sys.version_info < \(3, (\d+)\)", makefile)
    pins = [Requirement(line) for line in re.findall("(?m)^ansible.*", (REPOSITORY / "requirements.txt").read_text())]

    assert [f"3.{minor}" for minor in range(int(oldest), int(too_new))] == SUPPORTED
    assert f"Python {SUPPORTED[0]} to {SUPPORTED[-1]}" in makefile
    for version in SUPPORTED:
        assert [pin.name for pin in pins if pin.marker.evaluate({"python_version": version})] == ["ansible", "ansible-core"]


@pytest.mark.slow
@pytest.mark.parametrize("version", [SUPPORTED[0], SUPPORTED[-1]])
def test_controller_installs_and_passes_the_preflight(tmp_path, version):
    clone = Controller(tmp_path / "clone").folder
    project = Project(tmp_path, clone / ".venv/bin")

    project.run("make", "-C", clone, "secrets", f"PYTHON={python(version, tmp_path)}")
    project.run("celery-stack", "init", "--host", "127.0.0.1")

    preflight = ["ansible-playbook", "-i", "inventory", clone / "playbooks/preflight.yml", "-e", '{"check_settings_without_hosts": true}']
    assert "Create the application archive" in project.run(*preflight)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "refused"),
    [("3.8", True), ("3.9", True), ("3.10", True), ("3.11", False), ("3.14", False), ("3.15", sys.version_info < (3, 14))],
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
