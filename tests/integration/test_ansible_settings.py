"""Each setting in a team's ansible.cfg either works, or is refused with a message that names it."""

import json
import sys

import pytest

from support import REPOSITORY
from support.collection import Project
from support.strategies import strategy_settings
from support.targets import slow_cases

PLAYBOOK = ("ansible-playbook", "-i", "hosts.yml")
COMMAND = (sys.executable, REPOSITORY / "scripts/celery_stack.py", "-i", "hosts.yml")
HISTORY = "celery_platform.stack.operations.history"


@pytest.fixture
def project(tmp_path):
    project = Project(tmp_path)
    variables = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": sys.executable}
    variables |= {"celery_app_name": "shop", "__lock_directory": f"{tmp_path}/{{{{ inventory_hostname }}}}"}
    project.write({"hosts.yml": json.dumps({"celery_worker": {"hosts": {"one": None, "two": None}, "vars": variables}})})
    project.use_checkout()
    project.environment |= {"ANSIBLE_PIPELINING": "true"}
    return project


@pytest.mark.parametrize("strategy", ["mitogen_linear", *slow_cases("free", "host_pinned")])
def test_playbook_runs_with_other_defaults(project, strategy):
    settings = "hash_behaviour = merge\ninject_facts_as_vars = false\nany_errors_fatal = true\ndisplay_traceback = always\n"
    project.write({"ansible.cfg": f"[defaults]\n{settings}[inventory]\nhost_pattern_mismatch = error\n"})

    assert "Show the report" in project.run(*PLAYBOOK, HISTORY, **strategy_settings(strategy))


@pytest.mark.parametrize("strategy", ["free", *slow_cases("mitogen_linear", "host_pinned")])
def test_role_in_own_play_refuses_another_strategy(project, strategy):
    role = {"role": "celery_platform.stack.redis", "redis_requirepass": "password-of-twenty-four-characters"}
    project.write({"play.yml": json.dumps([{"hosts": "all", "gather_subset": ["!all", "hardware"], "roles": [role]}])})

    status, output = project.attempt(*PLAYBOOK, "play.yml", "--check", **strategy_settings(strategy))

    assert f"`strategy: {strategy}`, which ANSIBLE_STRATEGY sets" in output
    assert (status, "Check the host" in output) == (2, False)


@pytest.mark.slow
@pytest.mark.parametrize("command", [(*PLAYBOOK, HISTORY), pytest.param((*COMMAND, "history"), marks=pytest.mark.slow)])
def test_private_role_vars_is_refused_until_the_advice_is_followed(project, command):
    project.write({"ansible.cfg": "[defaults]\nprivate_role_vars = true\n"})

    status, output = project.attempt(*command)

    assert (status, f"private_role_vars, which {project.folder}/ansible.cfg turns on" in output) == (1, True), output
    project.run(*command, ANSIBLE_PRIVATE_ROLE_VARS="false")
