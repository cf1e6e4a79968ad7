"""SSH as it is set up on a laptop. Each test gives the lab's host further names, with their own keys and shared connections."""

import os
import pty
import re
import select
import shlex
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from support import REPOSITORY
from support.targets import slow_cases

testinfra_hosts = ["ansible://celery_worker"]


@pytest.fixture
def laptop(node):
    # The path of a socket must be short.
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:

        def command(count, *options):
            lines = [f"HostName {node.address}", f"IdentityFile {node.variables['ansible_ssh_private_key_file']}", "User root"]
            lines += [f"UserKnownHostsFile {folder}/known-%n", *options]
            Path(folder, "config").write_text("\n".join(lines))
            arguments = shlex.quote(f"-F {folder}/config -o ControlPath={folder}/socket-%n")
            hosts = f"[celery_worker]\nhost[1:{count}] ansible_ssh_common_args={arguments} __lock_directory=/run/laptop ansible_user=root"
            Path(folder, "hosts").write_text(hosts)
            return [sys.executable, str(REPOSITORY / "scripts/celery_stack.py"), "-i", f"{folder}/hosts"]

        yield command
        for socket in Path(folder).glob("socket-*"):
            subprocess.run(["ssh", "-O", "exit", "-S", socket, "any"], capture_output=True)


def run(*command, direct="yes"):
    options = {"stdin": subprocess.DEVNULL, "start_new_session": True, "capture_output": True, "text": True, "timeout": 180}
    return subprocess.run(command, env=os.environ | {"CELERY_STACK_DIRECT": direct}, **options)


@pytest.mark.parametrize("direct", ["yes", *slow_cases("no")])
def test_dead_shared_connection_is_replaced(node, laptop, direct):
    stack = laptop(1, "StrictHostKeyChecking accept-new")
    server = int(run(*stack, "ssh", "host1", "-T", "20", "echo", "-n", "$PPID").stdout)
    node.host.check_output(f"kill -STOP {server}")
    try:
        done = run(*stack, "history", direct=direct)
    finally:
        node.host.check_output(f"kill -KILL {server}")

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("operation", ["history", *slow_cases("unlock")])
def test_questions_come_one_at_a_time_without_a_short_timeout(laptop, operation):
    command = [*laptop(2, "Host host*", "ProxyJump jump"), operation, "-T", "8"]
    child, terminal = pty.fork()
    if not child:
        os.execv(command[0], command)
    shown, answered = b"", 0
    # Reading fails when the command has ended.
    with open(terminal, "r+b", 0) as keyboard, suppress(OSError):
        for _ in range(500):
            if select.select([keyboard], [], [], 0.5 if answered else 9)[0]:
                shown += keyboard.read(4096)
            elif waiting := shown.count(b"(yes/no") - answered:
                assert waiting == 1, shown
                keyboard.write(b"yes\n")
                answered += 1

    # Only a warning would name a host.
    assert (os.waitpid(child, 0)[1], answered, re.findall(rb"host\d", shown)) == (0, 3, []), shown.decode()


def test_unknown_key_without_a_terminal_is_explained(laptop):
    assert "Add the host's key to known_hosts" in run(*laptop(1), "history").stderr


@pytest.mark.slow
def test_many_hosts_stay_within_the_limit_of_a_jump_host(laptop):
    done = run(*laptop(30, "StrictHostKeyChecking accept-new", "Host host*", "ProxyJump jump"), "history", "-T", "60")

    assert (done.returncode, re.findall("Skipping.*", done.stderr)) == (0, [])
