"""A team's playbook imports the collection's plays between its own plays."""

import json
import sys

import pytest
import yaml

from support.collection import Project
from support.targets import slow_cases

SITE = """
- {hosts: all, gather_facts: false, tags: [team], tasks: [{name: First, debug: {msg: first play}}]}
- import_playbook: celery_platform.stack.site
  tags: [celery]
  when: with_celery | default(true) | bool
- {hosts: all, gather_facts: false, tags: [team], tasks: [{name: Last, debug: {msg: last play}}]}
"""
READ_FACTS = {"hosts": "all", "gather_facts": False, "tasks": [{"celery_platform.stack._facts": None, "register": "__site_facts"}]}
#: The inventory has no secrets, so this text in the output proves that the preflight ran.
REFUSAL = "vault_missing"


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    project.use_checkout()
    config = "[defaults]\ninventory = inventory\ngathering = smart\nfact_caching = jsonfile\nfact_caching_connection = facts\n"
    variables = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable, "redis_requirepass": "{{ vault_missing }}"}
    project.write({"ansible.cfg": config, "site.yml": SITE, "inventory/hosts.ini": "[redis]\none\n[celery_worker]\ntwo\n"})
    project.write({"inventory/group_vars/all.yml": yaml.safe_dump(variables)})
    return project


def asserting(*conditions, **keywords):
    return {"hosts": "all", "tasks": [{"assert": {"that": list(conditions)}}], **keywords}


@pytest.mark.parametrize("option", ["--skip-tags=celery", *slow_cases("--tags=team", "-ewith_celery=false", "--start-at-task=Last")])
def test_later_play_runs_if_the_imported_playbook_is_skipped(project, option):
    assert "last play" in project.run("ansible-playbook", "site.yml", "--check", option, ANSIBLE_HOST_PATTERN_MISMATCH="error")


@pytest.mark.slow
@pytest.mark.parametrize("tag", ["celery", *slow_cases("redis_configure", "always")])
def test_preflight_runs_if_a_tag_selects_the_import_or_a_role(project, tag):
    status, output = project.attempt("ansible-playbook", "site.yml", "--check", f"--tags={tag}")

    assert (status, REFUSAL in output) == (2, True), output


def test_start_at_task_inside_the_imported_playbook_is_refused(project):
    status, output = project.attempt("ansible-playbook", "site.yml", "--check", "--start-at-task=Check for revoked secrets")

    assert (status, "--start-at-task is not supported" in output) == (1, True), output


@pytest.mark.slow
def test_facts_of_other_plays_are_unchanged(project):
    gathered = {"hosts": "one", "gather_subset": ["min"], "environment": {"MARK": "team"}}
    unchanged = asserting("ansible_facts.env.MARK == 'team'", "'memtotal_mb' not in ansible_facts", hosts="one")
    untouched = asserting("ansible_facts == {}", "__site_facts.facts.memtotal_mb > 0", hosts="two", gather_facts=False)
    project.write({"site.yml": json.dumps([gathered, READ_FACTS, unchanged, untouched])})
    project.write({"later.yml": json.dumps([asserting("ansible_facts.date_time is mapping", gather_subset=["min"])])})

    project.run("ansible-playbook", "site.yml")
    project.run("ansible-playbook", "later.yml")


def test_cached_facts_of_a_replaced_machine_are_not_used(project):
    project.write({"inventory/host_vars/one.yml": "redis_maxmemory: '{{ ansible_facts.memtotal_mb }}mb'"})
    facts = {"ansible_machine_id": "lost", "ansible_memtotal_mb": 1, "cacheable": True}
    lost = {"hosts": "one", "gather_facts": False, "tasks": [{"set_fact": facts}]}
    project.write({"lost.yml": json.dumps([lost])})
    project.write({"site.yml": json.dumps([READ_FACTS, asserting("redis_maxmemory != '1mb'", hosts="one", gather_facts=False)])})

    project.run("ansible-playbook", "lost.yml")
    project.run("ansible-playbook", "site.yml")


@pytest.mark.slow
def test_settings_can_read_the_facts_of_another_host(project):
    project.write({"inventory/host_vars/one.yml": "redis_maxmemory: '{{ hostvars.two.ansible_facts.memtotal_mb }}mb'"})
    setting = asserting("redis_maxmemory is match('[0-9]+mb')", hosts="one", gather_facts=False)
    project.write({"site.yml": json.dumps([READ_FACTS, setting, asserting("ansible_facts.date_time is mapping", gather_subset=["min"])])})

    project.run("ansible-playbook", "site.yml")
