"""The direct path with real SSH, sudo, systemd and journald."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from ansible.parsing.vault import VaultLib, VaultSecret

from support import REPOSITORY
from support.nodes import Node
from support.targets import UPGRADE, only_in_test_all, slow_cases
from support.terminal import typed

testinfra_hosts = ["ansible://celery_worker"]

#: Logs a long traceback in an application's own format, between entries with similar IDs.
FAILURE = """
import logging, sys
logging.basicConfig(format="%(levelname)s %(asctime)s %(message)s")
def ping(depth): return pong(depth - 1) if depth else {}["last"]
def pong(depth): return ping(depth)
logging.error("task %s1", sys.argv[1])
try:
    ping(int(sys.argv[2]))
except KeyError:
    logging.exception("task %s failed", sys.argv[1])
logging.error("task 1-%s", sys.argv[1])
"""


def output(node: Node, *arguments: str) -> str:
    run = node.celery_stack(*arguments)
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


def command(node: Node, *arguments: str) -> list[str]:
    return [sys.executable, str(REPOSITORY / "scripts/celery_stack.py"), "-i", str(node.inventory), *arguments]


@contextmanager
def started(node: Node, *arguments: str) -> Iterator[subprocess.Popen[str]]:
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE}
    # A test run in the background ignores SIGINT, and the command would inherit that.
    with subprocess.Popen(["env", "--default-signal=INT", *command(node, *arguments)], text=True, start_new_session=True, **pipes) as run:
        # Otherwise a missing line would block the test forever.
        (watchdog := threading.Timer(180, run.kill)).start()
        try:
            yield run
        finally:
            watchdog.cancel()
            run.terminate()


def log_failure(node: Node, id: str, depth: int = 200) -> None:
    unit = ["systemd-run", "--wait", "--description=Test", f"--unit=celery-orders-companion@{uuid.uuid4().hex}"]
    node.host.check_output(shlex.join([*unit, "python3", "-c", FAILURE, id, str(depth)]) + " && journalctl --sync")


@only_in_test_all
@pytest.mark.parametrize("words", ["status", *slow_cases("history", "limits", "dead-letters", "task none", "resume batch", "backlog")])
def test_direct_command_and_playbook_print_the_same_json(node: Node, words: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def document() -> object:
        # Periodic tasks change the counters meanwhile.
        counters = {"what", "text", "waiting", "scheduled", "unacknowledged", "oldest_seconds"}
        text = node.celery_stack(*words.split(), "--json").stdout
        return json.loads(text, object_hook=lambda found: found | dict.fromkeys(counters & found.keys()))

    direct = document()
    monkeypatch.setenv("CELERY_STACK_DIRECT", "no")

    assert direct == document()


def test_search_returns_the_whole_traceback_of_exactly_one_id(node: Node) -> None:
    log_failure(node, id := uuid.uuid4().hex)

    (entry,) = json.loads(output(node, "task", id, "--json"))["log"]

    assert (entry["message"].count(", in pong"), entry["message"].splitlines()[-1]) == (200, "KeyError: 'last'")
    assert entry in map(json.loads, output(node, "logs", "--json", "-n", "1000").splitlines())
    assert entry == json.loads(output(node, "logs", "--json", "-n", "1", "--grep", "KeyError: 'last'"))


@pytest.mark.parametrize("direct", ["yes", *slow_cases("no")])
def test_follow_includes_units_that_start_later(node: Node, direct: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CELERY_STACK_DIRECT", direct)
    id = uuid.uuid4().hex
    log_failure(node, f"{id}-old", 1)
    with started(node, "logs", "-f", "--json", "--grep", rf"task {id}\S* failed") as run:
        assert f"{id}-old" in run.stdout.readline()
        log_failure(node, f"{id}-new", 1)
        lines = json.loads(run.stdout.readline())["message"].splitlines()

    assert (lines[0].split()[-2], lines[-1]) == (f"{id}-new", "KeyError: 'last'")


def test_ctrl_c_reaches_the_command(node: Node) -> None:
    script = "import time\ntry: print('started', flush=True); time.sleep(300)\nexcept KeyboardInterrupt: print('cleaned up')"
    with started(node, "exec", "python", "-c", script) as run:
        assert run.stdout.readline() == "started\n"
        os.killpg(run.pid, signal.SIGINT)

        assert (run.stdout.read(), run.wait()) == ("cleaned up\n", 130)
    assert json.loads(output(node, "history", "--json"))[-1]["outcome"] == "interrupted"


@only_in_test_all
@pytest.mark.parametrize("direct", ["yes", "no"])
def test_interactive_command_has_a_terminal(node: Node, direct: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CELERY_STACK_DIRECT", direct)

    assert typed(command(node, "exec", "--tty", "sh", "-c", "test -t 0 && exit 7"), {})[0] == 7


def test_history_names_the_deployed_release(node: Node) -> None:
    runs = json.loads(output(node, "history", "--json", "-n", "1000"))
    release = node.host.check_output("basename $(readlink -f /etc/celery/orders/current/release)")
    # The history names a playbook that imports site.yml by its file.
    operation = "deploy" if UPGRADE else "converge.yml"

    assert any(operation in run["operation"] and f"release {release}" in run["details"] for run in runs), runs


@pytest.fixture
def operator(node: Node, tmp_path: Path) -> Iterator[list[str]]:
    """Yield the options for an account that can log in only through a jump host, and whose sudo password is in a vault."""
    password = uuid.uuid4().hex
    node.host.check_output("apt-get install --yes --quiet sudo")
    node.host.check_output(
        f"useradd -m oncall && echo oncall:{password} | chpasswd && mkdir ~oncall/.ssh"
        """ && sed 's/^/from="127.0.0.1" /' /root/.ssh/authorized_keys >~oncall/.ssh/authorized_keys"""
        " && echo 'oncall ALL=(ALL) ALL' >/etc/sudoers.d/oncall"
    )
    jump = shlex.join(["ssh", "-W", "%h:%p", *node.ssh()[1:-1]])
    options = shlex.join(["-o", f"ProxyCommand={jump}", "-o", f"HostKeyAlias={node.address}", "-o", "HostName=127.0.0.1"])
    settings = {"ansible_user": "oncall", "ansible_become_password": password, "ansible_ssh_args": options}
    (tmp_path / "vault.yml").write_bytes(VaultLib().encrypt(json.dumps(settings), VaultSecret(b"key")))
    (tmp_path / "key").write_text("key")
    yield ["-e", f"@{tmp_path}/vault.yml", f"--vault-password-file={tmp_path}/key"]
    node.host.check_output("rm /etc/sudoers.d/oncall && userdel --force --remove oncall")


@only_in_test_all
def test_sudo_user_behind_a_jump_host(node: Node, operator: list[str]) -> None:
    # A playbook would refuse the input.
    assert subprocess.check_output(command(node, "exec", *operator, "cat"), input=b"\0data") == b"\0data"
    assert "celery-orders-worker@default" in node.celery_stack("status", "--all", *operator).stdout
    for words in ("task none", "logs", "pause batch", "resume batch", "backlog", "periodic", "limits", "dead-letters", "releases"):
        assert output(node, *words.split(), *operator), words
    assert "sudo password is incorrect" in node.celery_stack("history", *operator, "-e", "ansible_become_password=typo").stderr

    node.host.check_output("echo 'Defaults:oncall requiretty' >>/etc/sudoers.d/oncall")
    assert "orders: cat" in output(node, "history", *operator, "-e", "ansible_pipelining=false")
