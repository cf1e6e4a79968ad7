"""`celery-stack scenario` and `molecule create`, up to the start of the hosts. tests/e2e/test_scenario.py deploys them."""

import re
import sys

import pytest

from support import staging_repository


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    return staging_repository.with_scenario(tmp_path_factory.mktemp("team"))


@pytest.mark.slow
def test_existing_scenario_is_not_replaced(project):
    files = {str(file.relative_to(project.folder)): file.read_text() for file in project.folder.glob("molecule/**/*.*")}
    command = (sys.executable, project.home / "collections/celery_stack.py", "scenario")

    status, output = project.attempt(*command, ANSIBLE_VAULT_PASSWORD_FILE="ansible.cfg")

    assert (bool(status), "molecule/default exists and was not changed" in output) == (True, True), output
    assert len(files) == 5
    assert all((project.folder / name).read_text() == text for name, text in files.items())


@pytest.mark.needs("root")
def test_derived_settings_pass_the_preflight_without_the_vault_password(project, tmp_path):
    # The lab stops at its first step, after the settings were checked.
    (tmp_path / "unshare").write_text("#!/bin/sh\necho no-namespaces >&2; exit 1")
    (tmp_path / "unshare").chmod(0o755)

    status, output = project.attempt("molecule", "create", PATH=f"{tmp_path}:{project.environment['PATH']}")

    assert (bool(status), "no-namespaces" in output) == (True, True), output[-6000:]
    assert re.search(r"app2-real-invalid +: ok=[1-9]\d* +changed=0 +unreachable=0 +failed=0", output), output[-6000:]
    assert [file.name for file in (project.folder / staging_repository.STAGING).glob("*.*")] == ["hosts.yml"]
