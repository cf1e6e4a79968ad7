"""Asks a host that has no deployment yet for its operating system. That needs neither root nor Python."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from typing import Any

from ansible.errors import AnsibleError
from ansible.parsing.dataloader import DataLoader
from ansible.template import Templar

from .route import CONNECT_SECONDS, UnsupportedError, plugin_for, terminal_command

#: Seconds for the whole exchange, which may pass through a jump host.
TIMEOUT = 30
#: ssh uses the first value of an option. It must ask no question, and leave no process behind.
OPTIONS = ("-oBatchMode=yes", "-oControlPath=none", "-oLogLevel=ERROR", f"-oConnectTimeout={CONNECT_SECONDS}")


def system_of(variables: Mapping[str, Any]) -> str:
    """Return a name such as `Debian 12` for the host that Ansible's connection variables describe.

    Raises:
        ConnectionError: if the host cannot be reached, or names no release.
    """
    templar = Templar(DataLoader(), {"inventory_hostname": variables["ansible_host"], **variables, "ansible_become": False})
    try:
        plugin = plugin_for(templar)
        command = [word for word in terminal_command(plugin, ["cat", "/etc/os-release"]) if word != "-t"]
        if plugin.transport == "ssh":
            command[1:1] = OPTIONS
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=TIMEOUT)  # noqa: S603
    except subprocess.TimeoutExpired:
        raise ConnectionError(f"no response for {TIMEOUT} seconds") from None
    except (AnsibleError, OSError, UnsupportedError) as error:
        raise ConnectionError(str(error)) from None
    if done.returncode:
        raise ConnectionError("".join(done.stderr.strip().splitlines()[-1:]) or f"exit status {done.returncode}")
    fields = dict(re.findall(r"""(?m)^(ID|VERSION_ID)=["']?([\w.-]{1,20})""", done.stdout))
    if len(fields) < 2:
        raise ConnectionError("its /etc/os-release names no release")
    return f"{fields['ID'].capitalize()} {fields['VERSION_ID']}"
