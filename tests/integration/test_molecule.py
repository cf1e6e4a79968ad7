"""Molecule's own command finds the scenarios' settings and playbooks in a source archive. No host is started."""

import os
import shutil
import subprocess

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.plugin_utils.controller.disposable import JOB_MARKERS

from support import REPOSITORY
from support.targets import slow_cases


@pytest.fixture(scope="module")
def archive(tmp_path_factory):
    """Return a copy of the tracked files, without a Git repository."""
    directory = tmp_path_factory.mktemp("archive")
    names = subprocess.check_output(["git", "ls-files"], cwd=REPOSITORY, text=True).splitlines()
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, directory / name, follow_symlinks=False)
    return directory


# The Django scenario has no inventory until `molecule create` has run.
@pytest.mark.slow
@pytest.mark.needs("clone")
@pytest.mark.parametrize("scenario", ["default", *slow_cases("django")])
def test_scenario_loads_without_git(archive, tmp_path, scenario):
    environment = os.environ | {"ANSIBLE_HOME": str(tmp_path), "MOLECULE_EPHEMERAL_DIRECTORY": str(tmp_path / "molecule")}

    run = subprocess.run(["molecule", "syntax", "-s", scenario], cwd=archive, env=environment, text=True, capture_output=True)

    assert run.returncode == 0, run.stdout + run.stderr


def test_scenarios_clear_every_marker_of_a_ci_job():
    variables = yaml.safe_load((REPOSITORY / "extensions/molecule/config.yml").read_text())["ansible"]["env"]

    assert {name: variables.get(name) for name in JOB_MARKERS} == dict.fromkeys(JOB_MARKERS, "")
