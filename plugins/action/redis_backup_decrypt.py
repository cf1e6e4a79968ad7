"""Action plugin `redis_backup_decrypt`: decrypt a backup on the controller, and ask for the key's passphrase if it has one.

age reads a passphrase only from a terminal, and Ansible's workers have none. So age runs on a pseudo-terminal, and its prompt is relayed.
"""

from __future__ import annotations

import hashlib
import os
import re
import select
import subprocess
import tempfile
import termios
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail, AnsiblePromptInterrupt, AnsiblePromptNoninteractive
from ansible.plugins.action import ActionBase
from ansible.utils.display import Display

#: Terminal control sequences, and age's request for bug reports.
NOISE = re.compile(r"\x1b\[[0-9;]*[A-Za-z]|(age: report unexpected|\[ Did age not do).*")
#: The level of warnings, the only messages that the progress callback passes on to the screen.
VISIBLE = -2


def decrypt(backup: str, identity: str, dest: str, ask: Callable[[str], bytes]) -> None:
    """Decrypt a file. `ask` receives each prompt of age and returns the answer.

    Raises:
        OSError: if age is missing or fails, with its message.
    """
    terminal, child = os.openpty()
    command = ["age", "--decrypt", f"--identity={identity}", f"--output={dest}", backup]
    output = b""

    def text() -> str:
        return " ".join(NOISE.sub("", output.decode(errors="replace")).split())

    try:
        with subprocess.Popen(command, stdin=child, stdout=child, stderr=child, start_new_session=True) as age:  # noqa: S603
            try:
                while True:
                    ended = age.poll() is not None
                    if select.select([terminal], [], [], 0.05)[0]:
                        output += os.read(terminal, 4096)
                    elif ended:
                        break
                    # age turns the echo off while it waits for a secret.
                    elif text() and not termios.tcgetattr(child)[3] & termios.ECHO:
                        os.write(terminal, ask(text()) + b"\n")
                        output = b""
            finally:
                age.kill()
    finally:
        os.close(terminal)
        os.close(child)
    if age.returncode:
        raise OSError(text())


def ask_operator(prompt: str) -> bytes:
    """Read a passphrase from the operator's terminal, without echo. Raises OSError if there is none, or on Ctrl+C."""
    display = Display()
    display.display(prompt, screen_only=True, caplevel=VISIBLE)
    try:
        return bytes(display.prompt_until("", private=True))
    except AnsiblePromptNoninteractive:
        raise OSError(
            "the key is protected by a passphrase, and there is no terminal to ask for it. Run the command in a terminal (with ssh, use "
            "-t), or set redis_backup_identity to a key without a passphrase. age cannot use ssh-agent."
        ) from None
    except AnsiblePromptInterrupt:
        raise OSError("the passphrase prompt was cancelled.") from None


class ActionModule(ActionBase):
    """Arguments: `src`, the backup; `identity`, the private key; `owner`, a text that concurrent runs do not share.

    Returns `path`, a temporary file that the caller must remove. Files that killed runs of the same owner left behind are removed.
    """

    _requires_connection = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Decrypt the backup."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        backup, identity = (os.path.abspath(os.path.expanduser(self._task.args[name])) for name in ("src", "identity"))
        if not os.path.isfile(backup):
            raise AnsibleActionFail(f"The backup {backup} does not exist.")
        if not os.path.exists(identity):
            raise AnsibleActionFail(f"The private key {identity} does not exist. Set redis_backup_identity to the key's path.")
        prefix = f"celery-platform-restore.{hashlib.sha256(self._task.args['owner'].encode()).hexdigest()[:12]}."
        for leftover in Path(tempfile.gettempdir()).glob(f"{prefix}*"):
            with suppress(PermissionError):
                leftover.unlink()
        descriptor, path = tempfile.mkstemp(prefix=prefix)
        os.close(descriptor)
        try:
            decrypt(backup, identity, path, ask_operator)
        except OSError as error:
            os.unlink(path)
            reason = "age is not installed on the controller." if error.filename == "age" else error
            return result | {"failed": True, "msg": f"Cannot decrypt {backup} with {identity}: {reason}"}
        return result | {"changed": False, "path": path}
