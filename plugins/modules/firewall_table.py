#!/usr/bin/python
"""Ansible module `firewall_table`: try a table of nftables for a while, then keep it. Runs on the host."""

from __future__ import annotations

DOCUMENTATION = r"""
module: firewall_table
short_description: Replace one nftables table, with automatic rollback (internal)
description:
  - C(tried) starts a systemd timer that restores the previous table, then loads the new table if it differs. C(kept) stops the timer and
    writes the file that is loaded at boot. Between the two, the caller verifies that the host is still reachable. If it is not, or the
    caller is interrupted, or the host reboots, the previous rules are restored.
  - Each replacement is atomic. Other tables are not changed.
  - New rules are refused unless they load as they will at boot, without a network, and affect no other table.
options:
  table:
    description: Family and name of the table, as C(inet name).
    type: str
    required: true
  path:
    description: File that is loaded at boot.
    type: path
    required: true
  content:
    description: The file's content, which deletes and recreates the table. Required unless I(state=absent).
    type: str
  state:
    description: Whether to try, confirm or remove the rules.
    type: str
    choices: [tried, kept, absent]
    required: true
  rollback_seconds:
    description: Seconds until unconfirmed rules are rolled back.
    type: int
    default: 60
author: Celery Platform
"""

RETURN = r"""
diff:
  description: The rules C(before) and C(after) the change.
  returned: when the rules are tried or removed
  type: dict
"""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import systemctl

#: The way back: a timer and a service of systemd, of this name.
ROLLBACK = "nftables-celery-rollback"
#: What the service loads. Gone after a reboot, as the timer is: then the kept rules were loaded.
FORMER = Path("/run/nftables-celery.nft")
#: The limits under which nftables-celery.service loads the rules at boot: no network, no name service, no home directories.
AT_BOOT = ("RestrictAddressFamilies=AF_NETLINK", "ProtectHome=yes")
#: Stands for the host's own tables while rules are checked.
OTHER_TABLE = "inet celery_platform_check"


class FirewallError(Exception):
    """The rules could not be loaded or kept; the message says why and what holds now."""


def run(*command: str, text: str | None = None) -> str:
    """Return what a command prints; raise FirewallError with its own message if it fails."""
    done = subprocess.run(command, input=text, text=True, capture_output=True)  # noqa: S603
    if done.returncode:
        raise FirewallError(f"{command[0]}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


def emptied(table: str) -> str:
    """Return commands after which the table does not exist, whether it did or not."""
    return f"add table {table}\ndelete table {table}\n"


def live(table: str, counters: bool = False) -> str:
    """Return the table as the kernel has it, with or without what its counters hold; '' if there is none.

    Without the connections that it has counted in its sets.
    """
    if table not in [line.removeprefix("table ") for line in run("nft", "list", "tables").splitlines()]:
        return ""
    return run("nft", "--terse", *([] if counters else ["--stateless"]), "list", "table", *table.split())


def listed(table: str, content: str) -> str:
    """Return the table as the kernel would list it once loaded, tried in an empty network namespace.

    Raises FirewallError, with nft's own message, if the kernel does not take it.
    """
    script = 'nft -f - && exec nft --stateless list table "$@"'
    return run("unshare", "--net", "sh", "-c", script, "sh", *table.split(), text=content)


def validate(table: str, content: str) -> None:
    """Load the rules in an empty network namespace, under the limits that they have at boot.

    Raises FirewallError if they do not load there, or if they affect another table.
    """
    command = ["systemd-run", "--quiet", "--pipe", "--wait", "--collect", *(f"--property={limit}" for limit in AT_BOOT)]
    # Not PrivateNetwork=, which systemd skips where it cannot set it up: the rules would then go into effect.
    command += ["unshare", "--net"]
    try:
        tables = run(*command, "sh", "-c", f"nft add table {OTHER_TABLE} && nft -f - && nft list tables", text=content)
    except FirewallError as error:
        raise FirewallError(
            "The new rules would fail to load at boot, so the previous rules stay active. In firewall_extra_rules, use IP addresses "
            f"instead of host names, and do not include files from a home directory.\n{error}"
        ) from error
    if set(tables.splitlines()) != {f"table {OTHER_TABLE}", f"table {table}"}:
        raise FirewallError(
            f"The new rules would change tables other than {table}, so the previous rules stay active. Correct firewall_extra_rules."
        )


def stop_timer() -> bool:
    """Stop the timer; tell whether it still ran."""
    ran = systemctl.run(None, "is-active", "--quiet", f"{ROLLBACK}.timer").code == 0
    if ran:
        run("systemctl", "stop", f"{ROLLBACK}.timer")
    return ran


def roll_back() -> None:
    """Bring the former rules back now, if the timer still runs."""
    if stop_timer():
        run("nft", "-f", str(FORMER))


def try_rules(table: str, content: str, seconds: int) -> None:
    """Load the rules after setting the timer that takes them back; raise FirewallError if either fails."""
    # What a run left that died here a moment ago must not become the former rules.
    roll_back()
    FORMER.touch(mode=0o600)
    FORMER.write_text(emptied(table) + live(table, counters=True))
    run("nft", "--check", "-f", str(FORMER))
    timer = [f"--on-active={seconds}", "--timer-property=AccuracySec=100ms", "--timer-property=RemainAfterElapse=no"]
    nft = shutil.which("nft") or "nft"
    run("systemd-run", "--quiet", "--collect", f"--unit={ROLLBACK}", "--service-type=oneshot", *timer, nft, "-f", str(FORMER))
    try:
        run("nft", "-f", "-", text=content)
    except FirewallError:
        roll_back()
        raise


def keep_rules(table: str, content: str, path: Path) -> None:
    """Stop the timer and write the file for the next boot; raise FirewallError if the rules are gone already."""
    stop_timer()
    if live(table) != listed(table, content):
        raise FirewallError("The new rules were rolled back before they could be confirmed. The previous rules are active.")
    path.parent.mkdir(mode=0o755, exist_ok=True)
    with tempfile.NamedTemporaryFile("w", dir=path.parent, delete=False) as file:
        file.write(content)
        # After a power loss, an empty file would leave the host open.
        file.flush()
        os.fsync(file.fileno())
    Path(file.name).chmod(0o644)
    Path(file.name).replace(path)
    FORMER.unlink(missing_ok=True)


def main() -> None:
    """Bring the table into the wanted state."""
    module = AnsibleModule(
        argument_spec={
            "table": {"type": "str", "required": True},
            "path": {"type": "path", "required": True},
            "content": {"type": "str"},
            "state": {"type": "str", "choices": ["tried", "kept", "absent"], "required": True},
            "rollback_seconds": {"type": "int", "default": 60},
        },
        required_if=[("state", "tried", ["content"]), ("state", "kept", ["content"])],
        supports_check_mode=True,
    )
    table, content, state = (module.params[name] for name in ("table", "content", "state"))
    path = Path(module.params["path"])
    saved = path.read_text() if path.exists() else ""
    installed = shutil.which("nft") is not None
    try:
        if state == "absent":
            present = installed and live(table) != ""
            if not module.check_mode:
                stop_timer()
                if present:
                    run("nft", "-f", "-", text=emptied(table))
                for file in (path, FORMER):
                    file.unlink(missing_ok=True)
                if present or saved:
                    module.warn(f"Removed the nftables table {table} and {path}")
            module.exit_json(changed=present or saved != "", diff={"before": saved, "after": ""})
        if not installed and module.check_mode:
            module.exit_json(changed=True, diff={"before": "", "after": content})
        if state == "kept":
            if not module.check_mode:
                keep_rules(table, content, path)
            module.exit_json(changed=saved != content)
        now, wanted = live(table), listed(table, content)
        if now == wanted and saved == content:
            module.exit_json(changed=False)
        validate(table, content)
        if not module.check_mode:
            try_rules(table, content, module.params["rollback_seconds"])
        # Where the file is right, the difference is what someone did to the rules by hand.
        before, after = (saved, content) if saved != content else (now, wanted)
        module.exit_json(changed=True, diff={"before": before, "after": after})
    except FirewallError as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
