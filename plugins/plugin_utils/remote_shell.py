"""Runs a shell command on a host from an action plugin, without Python and without a needless terminal.

Ansible's ssh plugin requests a terminal for every command that has no input, as for `raw`. If sshd cannot set one up, it closes the
whole multiplexed connection, and with it the sessions of other tasks.
"""

from __future__ import annotations

from typing import Any


def run(action: Any, script: str) -> dict[str, Any]:
    """Run a script with the connection and become settings of an action's task, and return `rc`, `stdout` and `stderr`.

    Raises:
        AnsibleError: if the host is unreachable (AnsibleConnectionFailure), or become fails.
    """
    connection = action._connection
    if _become_may_need_terminal(connection) or not _requests_terminal(connection):
        return dict(action._low_level_execute_command(script))
    connection.set_option("use_tty", False)
    try:
        return dict(action._low_level_execute_command(script))
    finally:
        connection.set_option("use_tty", True)


def _become_may_need_terminal(connection: Any) -> bool:
    # su, machinectl and sudo with `requiretty` work only without pipelining, and then every module gets a terminal too.
    return bool(connection.become) and not connection.is_pipelining_enabled()


def _requests_terminal(connection: Any) -> bool:
    try:
        return bool(connection.get_option("use_tty"))
    except KeyError:
        return False
