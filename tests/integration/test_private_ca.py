"""Which CA an environment uses, and when that CA must not sign."""

import json
import shutil
import sys

import pytest
from ansible import constants
from ansible_collections.celery_platform.stack.plugins.module_utils.host.certificate_fields import key_ids

from support.authority import Authority
from support.collection import Project
from support.layouts import SCRIPT, Repository
from support.preflight import ONE_HOST, SECRET, site

OLD, NEW = (Authority(f"Celery Platform production 2026-01-0{day} 03:04:05").certificate.decode() for day in (1, 2))


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def ca(directory, certificate=OLD, name="ca"):
    return {f"{directory}/{name}.crt": certificate, f"{directory}/{name}.key": "key"}


def state(repository, sources, *bundles, **extra):
    """Return the CA directory and its problem if the inspected hosts have these CA files."""
    answers = [{"__common_probe": {"pki_foreign_files": {"trusted": key_ids(bundle)}}} for bundle in bundles]
    facts = dict(zip(["one", "two"], answers, strict=False))
    directory, finding = repository.value(sources, "[pki_ca_directory, __pki_finding]", facts=facts, **extra)
    return directory.removeprefix(f"{repository.folder}/"), finding.get("problem", "")


@pytest.mark.parametrize(
    ("layout", "existing", "own"),
    [
        pytest.param("files", "inventories/pki", "inventories/pki/staging", id="shared"),
        pytest.param("files", "inventories/pki/stage", "inventories/pki/staging", id="renamed"),
        pytest.param("sources", "cloud/pki", "staging/pki", id="first source"),
    ],
)
def test_existing_ca_is_used_only_if_the_hosts_trust_it(repository, layout, existing, own):
    staging = repository.environments(layout)["staging"]
    repository.write(ca(existing))

    assert state(repository, staging, "", OLD) == (existing, "")
    assert state(repository, staging, "", "") == (own, "")
    assert state(repository, staging, "", OLD, site_move_hosts=["two"]) == (own, "")


def test_ca_is_undetermined_in_a_run_limited_to_a_new_host(repository):
    staging = repository.environments("files")["staging"]
    repository.write(ca("inventories/pki"))

    assert "cannot be determined" in state(repository, staging, "")[1]


def test_host_cannot_select_the_ca_of_a_sibling(repository):
    staging = repository.environments("files")["staging"]
    repository.write(ca("inventories/pki/production"))

    assert state(repository, staging, OLD, "")[0] == "inventories/pki/staging"


def test_copied_ca_is_not_used_for_a_new_environment(repository):
    production, staging = repository.environments("directories").values()
    repository.write(ca("inventories/production/pki") | ca("inventories/staging/pki"))

    assert state(repository, production, "", "") == ("inventories/production/pki", "")
    assert state(repository, staging, "", "") == ("inventories/staging/pki/staging", "")
    assert state(repository, staging, OLD, "") == ("inventories/staging/pki", "")
    shutil.rmtree(repository.folder / "inventories/production")
    assert state(repository, staging, "", "") == ("inventories/staging/pki", "")


def test_outdated_checkout_cannot_reinstate_a_replaced_ca(repository):
    staging = repository.environments("directories")["staging"]
    repository.write(ca("inventories/staging/pki"))

    assert "did not issue" in state(repository, staging, NEW, NEW)[1]
    assert state(repository, staging, NEW, NEW, pki_replace=True)[1] == ""
    repository.write(ca("inventories/staging/pki", NEW, "next"))
    assert state(repository, staging, OLD + NEW, OLD)[1] == ""
    assert "already use next.crt" in state(repository, staging, OLD + NEW, NEW + OLD)[1]


def test_replacement_keeps_the_old_ca_of_a_custom_directory(repository):
    staging = repository.environments("directories")["staging"]
    repository.write(ca("inventories/staging/pki") | ca("shared"))

    assert repository.value(staging, "__pki_replacement.files") == []
    assert "/shared/retired-" in repository.value(staging, "__pki_replacement.copy_to", pki_ca_directory=f"{repository.folder}/shared")


@pytest.mark.parametrize(("name", "bundle"), [("ca", ""), ("next", OLD)], ids=["first", "next"])
def test_job_needs_a_pushed_ca(repository, monkeypatch, name, bundle):
    def problem():
        return state(repository, ["inventories/staging"], bundle, bundle, pki_next_ca=name == "next")[1]

    monkeypatch.setenv("CI", "true")
    repository.environments("directories")
    repository.write(ca("inventories/staging/pki") if bundle else {})
    for command in ("init --bare ../origin", "remote add origin ../origin", "commit --allow-empty -m Start", "push -u origin HEAD"):
        repository.git(*command.split())

    assert f"{name}.crt does not exist" in problem()
    repository.write(ca("inventories/staging/pki", NEW, name))
    for command in ("add .", "commit -m CA", "push"):
        assert "is not committed and pushed" in problem()
        repository.git(*command.split())
    assert problem() == ""


@pytest.mark.parametrize(("lab", "problems"), [("one", 0), ("unrelated", 1)])
def test_preflight_lets_only_a_lab_create_a_ca_in_a_job(tmp_path, monkeypatch, lab, problems):
    monkeypatch.setenv("CI", "true")

    found = site(tmp_path, ONE_HOST | {"pki": ["one"], "lab": [lab]}, pki_ca_passphrase=SECRET).judge("pki")

    assert ["celery-stack create-ca" in problem for problem in found] == [True] * problems


def test_awx_finds_a_ca_in_the_project(repository, monkeypatch):
    def found(bundle, name="Cloud"):
        return state(repository, ["inventory/hosts"], bundle, bundle, awx_job_id=1, awx_inventory_name=name)

    monkeypatch.setattr(constants, "CONFIG_FILE", f"{repository.folder}/project/ansible.cfg")
    shutil.rmtree(repository.folder / ".git")
    repository.write({"inventory/hosts": SCRIPT} | ca("project/production/pki"))
    assert found("") == ("project/production/pki", "")
    repository.write({"project/staging/group_vars/all.yml": ""})
    assert "would lose its CA" in found("")[1]
    repository.write(ca("project/staging/pki", NEW))
    assert found(NEW) == found("", "Staging") == ("project/staging/pki", "")


def test_next_ca_is_created_without_hosts_and_the_shared_ca_is_unchanged(tmp_path):
    project = Project(tmp_path)
    project.use_checkout()
    project.environment |= {"ANSIBLE_PIPELINING": "1"}
    host = {"ansible_ssh_executable": "false", "ansible_python_interpreter": sys.executable, "pki_ca_passphrase": SECRET}
    inventory = json.dumps({"pki": {"hosts": {"one": host}}})
    command, pki = ["celery_platform.stack.operations.create_ca", "-i", "shop/staging.yml"], project.folder / "shop/pki"
    project.write({"shop/staging.yml": inventory})
    assert "Commit and push shop/pki." in project.run("ansible-playbook", *command)
    shared = {path.name: path.read_text() for path in pki.iterdir()}
    project.write({"shop/production.yml": inventory})

    project.play(*command, "-e", "pki_next_ca=true")

    assert {path.name: path.read_text() for path in pki.glob("*.*")} == shared
    assert {path.name: path.read_text() for path in pki.glob("staging/ca.*")} == shared
    assert "ENCRYPTED PRIVATE KEY" in (pki / "staging/next.key").read_text()
