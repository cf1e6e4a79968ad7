"""Playbooks and on-call commands on a host with a sudo password, pam_faillock, sudo's input log or a limit on SSH sessions."""

import sys

import pytest

from support import REPOSITORY
from support.hardened_host import ID, NEEDS, PASSWORD, SECRET, hardened_host

pytestmark = pytest.mark.needs(*NEEDS)
slow = pytest.mark.slow

THROUGH_AGENT = "Running the module through the agent"
PLAYBOOK = ("ansible-playbook", "-i", "hosts.yml")
COMMAND = (sys.executable, REPOSITORY / "scripts/celery_stack.py", "-i", "hosts.yml")
POLL = """
from ansible_collections.celery_platform.stack.celery_stack import direct
session = direct._open("-i", "hosts.yml")
for _ in range(3):
    try:
        print(session.run("history").extra["down"])
    except Exception as error:
        print(error)
"""


@pytest.fixture
def host():
    with hardened_host() as host:
        yield host


@pytest.mark.parametrize(
    ("playbook", "policy"),
    [
        pytest.param("site", "", marks=slow),
        ("operations.unlock", "Defaults passwd_tries=1"),
        *(pytest.param(f"operations.{name}", "", marks=slow) for name in ("history", "restart", "rollback", "deployed", "drain", "backup")),
    ],
)
def test_wrong_password_is_tried_once(host, playbook, policy):
    """The machine has two inventory names and ssh is configured to retry, so several attempts would be possible."""
    host.append("etc/sudoers", policy)
    host.names.append("two")
    host.variables |= {"ansible_become_password": "mistyped", "ansible_ssh_retries": 2}

    status, output = host.attempt(*PLAYBOOK, f"celery_platform.stack.{playbook}", "--check")

    assert (status, host.count("attempts"), "Incorrect sudo password. Correct" in output) == (2, 1, True), output
    host.variables["ansible_become_password"] = PASSWORD
    host.names.pop()
    host.play(host.write("file", become=True))


@pytest.mark.parametrize("policy", ["", pytest.param("Defaults passwd_tries=1", marks=slow)])
def test_polling_session_does_not_repeat_a_wrong_password(host, policy):
    host.append("etc/sudoers", policy)
    host.names.append("two")
    host.variables["ansible_become_password"] = "mistyped"

    _, output = host.attempt(sys.executable, "-c", POLL, PYTHONPATH=str(REPOSITORY / "collections"))

    assert (host.count("attempts"), output.count("The sudo password is incorrect")) == (1, 6), output


@pytest.mark.slow
def test_lock_keeper_does_not_repeat_a_password_that_has_changed(host):
    host.variables |= {"__lock_seconds": 2, "ansible_ssh_retries": 1}
    change = f"echo 'deploy:*:::::::' > {host.folder}/etc/shadow"
    expired = f"until ls {host.project.home}/tmp/*/celery-platform-lock/*.warning; do sleep 0.2; done"
    local = {"delegate_to": "localhost", "vars": {"ansible_connection": "local"}, "timeout": 120}

    host.play({"celery_platform.stack.deploy_lock": None, "become": True}, {"shell": f"{change}; {expired}", **local})

    assert host.count("failures") == 1


@pytest.mark.parametrize("settings", [{"ansible_pipelining": True}, pytest.param({}, marks=slow)])
def test_input_log_gets_no_secret(host, settings):
    host.append("etc/sudoers", "Defaults log_input\nDefaults!/usr/bin/sudoreplay !log_input")
    host.variables |= settings

    host.play(host.write("first", become=True), host.write("second", become=True))

    assert list(host.folder.glob("io/**/log"))
    assert [text for text in (SECRET, PASSWORD, "ANSIBLE_MODULE_ARGS") if text.encode() in host.recorded_input()] == []


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, pytest.param({"ansible_pipelining": False}, marks=slow)])
def test_on_call_command_pipes_nothing_to_a_sudo_that_logs_input(host, settings):
    host.append("etc/sudoers", "Defaults log_input")
    host.variables |= settings

    status, output = host.attempt(*COMMAND, "history")

    assert (status, bool(list(host.folder.glob("io/**/log"))), host.recorded_input()) == (0, True, b""), output


@slow
def test_unreadable_sudo_policy_is_assumed_to_log_input(host):
    host.append("etc/sudoers", "Defaults !root_sudo, log_input")

    host.play(host.write("file", become=True))

    assert SECRET.encode() not in host.recorded_input()


def test_agent_runs_with_a_sudo_password_unless_a_setting_rules_it_out(host):
    host.append("etc/sudoers", "Defaults log_output")
    limit = 'test "$(ulimit -n)" = 777'

    output = host.play(
        host.write("default", become=True),
        host.write("pipelining", become=True, vars={"ansible_pipelining": "{{ 1 == 2 }}"}),
        host.write("limit", limit, become=True, vars={"ansible_python_module_rlimit_nofile": 777}),
    )

    assert [THROUGH_AGENT in task for task in output.split("\nTASK [")[1:]] == [True, False, False]
    assert ("WARNING" in output, host.count("logins")) == (False, 1)


@slow
def test_agent_uses_sudo_for_the_same_user_if_that_is_configured(host):
    task = host.write("file", 'test "$SUDO_USER" = deploy', become=True, become_user="deploy")

    assert THROUGH_AGENT in host.play(task, ANSIBLE_BECOME_ALLOW_SAME_USER="true")


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [{}, pytest.param({"ANSIBLE_SSH_ARGS": "-C", "ANSIBLE_CALLBACKS_ENABLED": "celery_platform.stack.one_run"}, marks=slow)],
    ids=["shared connection", "no shared connection"],
)
def test_reset_connection_ends_the_agent(host, settings):
    local = {"delegate_to": "localhost", "vars": {"ansible_connection": "local"}, "timeout": 60}

    output = host.play(
        host.write("before", "cut -d ' ' -f 4 /proc/$PPID/stat > agent"),
        {"shell": f"test -d /proc/$(cat {host.home}/agent) && echo added:x:{ID + 1}:deploy >> {host.folder}/etc/group", **local},
        {"meta": "reset_connection"},
        {"shell": f"while test -d /proc/$(cat {host.home}/agent); do sleep 0.1; done", **local},
        host.write("after", "id -Gn | grep -w added"),
        **settings,
    )

    assert output.count(THROUGH_AGENT) == 2


@pytest.mark.slow
def test_agent_is_not_used_if_sshd_allows_only_one_session(host):
    host.append("sshd_config", "MaxSessions 1")

    output = host.play(host.write("first"), *[{"ping": None}] * 3, host.write("second"), ANSIBLE_PIPELINING="true")

    # The second login is the agent's check for a free SSH session.
    assert (host.count("logins"), THROUGH_AGENT in output) == (2, False)
