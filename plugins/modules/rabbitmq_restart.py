#!/usr/bin/python
"""Ansible module `rabbitmq_restart`: start, restart or upgrade a node without interrupting the cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_restart
short_description: Start a RabbitMQ node, restart it if its files are newer than its process, or upgrade it
description:
  - In a cluster of three or more nodes, waits until no quorum queue depends on the node, and moves its queue leaders and clients to other
    nodes. It then restarts the node, and waits until its queues have rejoined. A smaller cluster is unavailable during the restart.
  - Run this module on one running host at a time. It detects a pending restart from the host's state, so an interrupted run resumes.
  - If the node does not come up, the files of the transaction are restored and the node is started with them.
options:
  service: {description: The systemd unit., type: str, required: true}
  node: {description: The node's name., type: str, required: true}
  files: {description: Files that the node reads at its start., type: list, elements: path, default: []}
  packages: {description: Packages to upgrade if apt offers a newer version., type: list, elements: str, default: []}
  patience: {description: Seconds to wait until no quorum queue needs the node., type: int, default: 120}
  transaction: {description: The transaction in which config_files has written the files., type: str, default: rabbitmq}
  port_mapper_files: {description: The files that systemd_units was given for epmd.socket., type: list, elements: path, default: []}
"""

import os
import re
import time

from ansible.module_utils import apt_packages
from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.rabbitmq_cli import Rabbit, RabbitError, registered_names
from ansible.module_utils.systemd_units import DROP_IN, UNITS, Systemd, UnitError, digest_of
from ansible.module_utils.transactions import Transaction

PORT_MAPPER = "epmd.socket"
#: Lines of the journal that are searched for the reason of a failed start, and characters that are shown.
JOURNAL_LINES = 400
SHOWN = 1500
#: Colors, and the time, level and process before each line of RabbitMQ's log.
DECORATION = re.compile(r"\x1b\[[0-9;]*m|\d{4}-\d\d-\d\d \S+ \[\w+\] <[\d.]+>")
#: Seconds within which a running node registers with a new port mapper.
REGISTRATION_TIME = 70


class StartError(RabbitError):
    """The node does not come up with its present files."""


def started(module: AnsibleModule, service: str) -> float:
    """Return when the service's process started, in seconds since 1970."""
    command = ["systemctl", "show", service, "--property=ExecMainStartTimestamp", "--timestamp=us+utc", "--value"]
    _, out, _ = module.run_command(command, check_rc=True)
    _, seconds, _ = module.run_command(["date", "--utc", "+%s.%N", "--date", out.strip()], check_rc=True)
    return float(seconds)


def bring_up(module: AnsibleModule, verb: str) -> None:
    """Start or restart the service, and wait until the node serves.

    Raises:
        StartError: if it does not.
    """
    service = module.params["service"]
    since = f"--since=@{int(time.time())}"
    code, _, errors = module.run_command(["systemctl", verb, service])
    try:
        if code:
            raise RabbitError(errors.strip())
        Rabbit(module, module.params["node"]).await_startup()
    except RabbitError as error:
        command = ["journalctl", "--unit", service, since, "--lines", str(JOURNAL_LINES), "--output=cat", "--no-pager"]
        _, found, reason = " ".join(DECORATION.sub("", module.run_command(command)[1]).split()).rpartition("BOOT FAILED")
        raise StartError(f"{module.params['node']} failed to start: {error}\n{reason[:SHOWN] if found else ''}".strip()) from error


def restart(module: AnsibleModule, transaction: Transaction, upgrade: bool) -> None:
    """Restart the node, or upgrade its packages in between.

    Raises:
        RabbitError: if queues need the node, or if it or its queues do not come back.
    """
    service = module.params["service"]
    if upgrade:
        apt_packages.download(module, *module.params["packages"])
    rabbit = Rabbit(module, module.params["node"])
    # After a restart of the port mapper, the node cannot be asked whether queues need it until it has registered again.
    deadline = time.monotonic() + REGISTRATION_TIME
    while not registered_names() and time.monotonic() < deadline:
        time.sleep(1)
    status = rabbit.status()
    can_do_without = status is not None and len(status["nodes"]) > 2
    if can_do_without:
        try:
            rabbit.await_dispensable(module.params["patience"])
        except RabbitError as error:
            # Otherwise the next boot would use files that no node has started with.
            restore(module, transaction)
            told = f"{rabbit.node} was not restarted, because quorum queues would lose their majority. Start or replace the other nodes"
            raise RabbitError(f"{told} (--tags rabbitmq_preflight,rabbitmq_cluster).\n{error}") from error
        rabbit("drain", tool="rabbitmq-upgrade")
    if upgrade:
        module.run_command(["systemctl", "stop", service], check_rc=True)
        try:
            apt_packages.upgrade(module, *module.params["packages"])
        finally:
            # The package starts it by itself, unless it could not be installed.
            bring_up(module, "start")
    else:
        bring_up(module, "restart")
    transaction.commit()
    if can_do_without:
        rabbit.await_dispensable(module.params["patience"])


def restore(module: AnsibleModule, transaction: Transaction) -> list[str]:
    """Restore the previous files, and restart the port mapper if its files are among them; return the paths.

    Raises:
        UnitError: if the port mapper does not start.
    """
    systemd = Systemd(module)
    restored = transaction.rollback()
    systemd("daemon-reload")
    if os.path.exists(f"{UNITS}/{PORT_MAPPER}.d/{DROP_IN}"):
        systemd.bring(PORT_MAPPER, digest_of(module.params["port_mapper_files"]), digest_of([]))
    return restored


def roll_back(module: AnsibleModule, transaction: Transaction) -> str:
    """Start a node that has failed with its previous files, if it has any; return what happened."""
    if not transaction.pending():
        return ""
    try:
        # Before its files change, since the command that stops it reads them.
        module.run_command(["systemctl", "stop", module.params["service"]])
        told = f"\nThe previous configuration was restored: {', '.join(restore(module, transaction))}."
        bring_up(module, "start")
    except (StartError, UnitError) as error:
        return f"\nThe previous configuration was restored, but the node still fails to start: {error}"
    return f"{told} The node is running again."


def converge(module: AnsibleModule, transaction: Transaction) -> dict[str, object]:
    """Let the node run with its present files, now and at boot; return the module's result.

    Raises:
        RabbitError: if it does not.
        UnitError: if the service cannot be enabled.
    """
    service, packages, systemd = module.params["service"], module.params["packages"], Systemd(module)
    if not module.check_mode:
        systemd("daemon-reload")
    state = systemd.show(service)
    stopped, disabled = state.get("ActiveState") != "active", state.get("UnitFileState") == "disabled"
    if disabled and not module.check_mode:
        systemd.enable(service)
    if stopped and not module.check_mode:
        # A start that is under way may have read the previous files.
        bring_up(module, "restart" if transaction.pending() else "start")
        transaction.commit()
    since = started(module, service)
    newer = [file for file in module.params["files"] if os.path.exists(file) and os.stat(file).st_mtime > since]
    upgrade = bool(packages) and apt_packages.has_newer(module, *packages)
    if not module.check_mode:
        if newer or upgrade:
            restart(module, transaction, upgrade)
        transaction.commit()
    return {"changed": stopped or disabled or bool(newer) or upgrade, "because": newer, "upgraded": upgrade}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "service": {"type": "str", "required": True},
            "node": {"type": "str", "required": True},
            "files": {"type": "list", "elements": "path", "default": []},
            "packages": {"type": "list", "elements": "str", "default": []},
            "patience": {"type": "int", "default": 120},
            "transaction": {"type": "str", "default": "rabbitmq"},
            "port_mapper_files": {"type": "list", "elements": "path", "default": []},
        },
        supports_check_mode=True,
    )
    transaction = Transaction(module.params["transaction"])
    try:
        module.exit_json(**converge(module, transaction))
    except (RabbitError, UnitError) as error:
        outcome = roll_back(module, transaction) if isinstance(error, StartError) else ""
        module.fail_json(msg=f"{error}{outcome}\nSee journalctl -u {module.params['service']} and /var/log/rabbitmq")


if __name__ == "__main__":
    main()
