#!/usr/bin/python
"""Ansible module `rabbitmq_restart`: start, restart or upgrade a node without interrupting the cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: rabbitmq_restart
short_description: Start a RabbitMQ node, restart it if its files are newer than its process, or upgrade it (internal)
description:
  - In a cluster of three or more nodes, waits until no quorum queue depends on the node, and moves its queue leaders and clients to other
    nodes. It then restarts the node, and waits until its queues have rejoined. A smaller cluster is unavailable during the restart.
  - A running node of such a cluster that does not respond is restarted only if it is provably down. Otherwise the module fails.
  - Run this module on one running host at a time. It detects a pending restart from the host's state, so an interrupted run resumes.
  - If the node does not come up, the files of the transaction are restored and the node is started with them.
options:
  service: {description: The systemd unit., type: str, required: true}
  node: {description: The node's name., type: str, required: true}
  cluster: {description: The cluster's last known members. They are used if the node does not respond., type: list, elements: str,
    default: []}
  if_outdated: {description: Also restart the node if it or its port mapper uses replaced libraries., type: bool, default: false}
  files: {description: Files that the node reads at its start., type: list, elements: path, default: []}
  packages: {description: Packages to upgrade if apt offers a newer version., type: list, elements: str, default: []}
  patience: {description: Seconds to wait until no quorum queue needs the node., type: int, default: 120}
  transaction: {description: The transaction in which config_files has written the files., type: str, default: rabbitmq}
  port_mapper_files: {description: The files that systemd_units was given for epmd.socket., type: list, elements: path, default: []}
  fault: {description: "A fault from before the run. The node is restarted if it persists. A stopped node keeps its new files.",
    type: str, default: ""}
extends_documentation_fragment: celery_platform.stack.pending_files
author: Celery Platform
"""

RETURN = r"""
because:
  description: The O(files) that were newer than the node's process.
  returned: success
  type: list
  elements: str
done:
  description: The action for the service, which is started, restarted or enabled, or an empty string.
  returned: success
  type: str
"""

import os
import re
import time

from ansible.module_utils.basic import AnsibleModule

from ..module_utils.host import apt_packages, pending_files, systemctl
from ..module_utils.host.replaced_libraries import outdated_services
from ..module_utils.host.service_health import earlier_fault
from ..module_utils.host.systemd_units import DROP_IN, UNITS, Systemd, UnitError, digest_of
from ..module_utils.host.transactions import Transaction
from ..module_utils.rabbitmq.cli import APPLICATION_STOPPED, Rabbit, RabbitError, registered_names
from ..module_utils.rabbitmq.free_space import space_shortage
from ..module_utils.rabbitmq.health import diagnose

PORT_MAPPER = "epmd.socket"
PORT_MAPPER_SERVICE = "epmd.service"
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
    return systemctl.timestamp(module, service, "ExecMainStartTimestamp")


def bring_up(module: AnsibleModule, verb: str) -> None:
    """Start or restart the service, and wait until the node serves.

    Raises:
        StartError: if it does not.
    """
    service = module.params["service"]
    since = f"--since=@{int(time.time())}"
    code, _, errors = systemctl.run(module, verb, service)
    try:
        if code:
            raise RabbitError(errors.strip())
        Rabbit(module, module.params["node"]).await_startup()
    except RabbitError as error:
        command = ["journalctl", "--unit", service, since, "--lines", str(JOURNAL_LINES), "--output=cat", "--no-pager"]
        _, found, reason = " ".join(DECORATION.sub("", module.run_command(command)[1]).split()).rpartition("BOOT FAILED")
        reason = reason if found else space_shortage(module, service)
        raise StartError(f"{module.params['node']} failed to start: {error}\n{reason[:SHOWN]}".strip()) from error


def peers_can_spare(rabbit: Rabbit, members: list[str], patience: int, faulty: bool) -> bool:
    """Return whether the other members show that the cluster does not depend on an unresponsive node.

    Raises:
        RabbitError: if the node is faulty, and the queues of another member have no replica to spare.
    """
    views = rabbit.peer_views(members)
    if any(rabbit.node not in view["running_nodes"] and len(view["running_nodes"]) > len(view["nodes"]) / 2 for view in views.values()):
        return True
    if not faulty or not views or any(view["running_nodes"] != view["nodes"] for view in views.values()):
        return False
    for peer in views:
        rabbit.at(peer).await_dispensable(patience)
    return True


def check_quorum(rabbit: Rabbit, members: list[str], patience: int, faulty: bool = False) -> bool:
    """Wait until a restart of the node endangers no quorum queue; return whether the node serves in a cluster that outlives its restart.

    Args:
        rabbit: the node.
        members: the cluster's last known members. If there are none, the cluster's size is unknown.
        patience: seconds to wait.
        faulty: whether the node is known to refuse clients.

    Raises:
        RabbitError: if queues need the node, or if that cannot be checked.
    """
    try:
        nodes = rabbit.cluster()["nodes"]
    except RabbitError as error:
        if 0 < len(members) <= 2 or APPLICATION_STOPPED in str(error) or peers_can_spare(rabbit, members, patience, faulty):
            return False
        raise RabbitError(
            f"{rabbit.node} was not restarted, because it is running but does not respond, so its quorum queues cannot be checked. "
            f"To restart it anyway, run `systemctl stop rabbitmq-server` on its host and deploy again.\n{str(error)[:SHOWN]}"
        ) from error
    if len(nodes) <= 2:
        return False
    try:
        rabbit.await_dispensable(patience)
    except RabbitError as error:
        told = f"{rabbit.node} was not restarted, because quorum queues would lose their majority. Start or replace the other nodes"
        raise RabbitError(f"{told} (--tags rabbitmq_preflight,rabbitmq_cluster).\n{error}") from error
    return True


def restart(module: AnsibleModule, transaction: Transaction, upgrade: bool, port_mapper: bool = False) -> None:
    """Restart the node. While it is stopped, optionally upgrade its packages or restart its port mapper.

    Raises:
        RabbitError: if the disk is too full, if queues need the node or cannot be checked, or if it or its queues do not come back.
    """
    service = module.params["service"]
    if upgrade:
        apt_packages.download(module, *module.params["packages"])
    rabbit = Rabbit(module, module.params["node"])
    # After a restart of the port mapper, the node cannot be asked whether queues need it until it has registered again.
    deadline = time.monotonic() + REGISTRATION_TIME
    while not registered_names() and time.monotonic() < deadline:
        time.sleep(1)
    faulty = bool(module.params.get("fault"))
    try:
        if shortage := space_shortage(module, service):
            raise RabbitError(f"{rabbit.node} was not restarted. {shortage[-SHOWN:]}")
        can_do_without = check_quorum(rabbit, module.params["cluster"], module.params["patience"], faulty)
    except RabbitError:
        # The next boot must not use untested files, unless they may be the remedy for a fault or an alarm.
        if not faulty and not (rabbit.status() or {}).get("alarms"):
            restore(module, transaction)
        raise
    if can_do_without:
        rabbit("drain", tool="rabbitmq-upgrade")
    if upgrade:
        systemctl.require(module, "stop", service)
        try:
            apt_packages.upgrade(module, *module.params["packages"])
        finally:
            # The package starts it by itself, unless it could not be installed.
            bring_up(module, "start")
    elif port_mapper:
        systemctl.require(module, "stop", service)
        try:
            systemctl.require(module, "try-restart", PORT_MAPPER_SERVICE)
        finally:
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
        systemctl.run(module, "stop", module.params["service"])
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
        systemd.reload_if_changed()
    state = systemd.show(service)
    stopped, disabled = state.get("ActiveState") != "active", state.get("UnitFileState") == "disabled"
    if disabled and not module.check_mode:
        systemd.enable(service)
    if stopped and not module.check_mode:
        # A start that is under way may have read the previous files.
        verb = "restart" if transaction.pending() else "start"
        if module.params["fault"]:
            # The previous files are not a working version to roll back to.
            transaction.commit()
            systemd("reset-failed", service)
        bring_up(module, verb)
        transaction.commit()
    since = started(module, service)
    files = pending_files.files_of(module)
    newer = [file for file in module.params["files"] if files.exists(file) and files.modified(file) > since]
    upgrade = bool(packages) and apt_packages.has_newer(module, *packages)
    replaced = outdated_services() if module.params["if_outdated"] else {}
    outdated = [unit for unit in (service, PORT_MAPPER_SERVICE) if unit in replaced and systemd.manages(unit)]
    due = bool(newer or upgrade or outdated or (module.params["fault"] and not stopped and diagnose(systemd)))
    if not module.check_mode:
        if due:
            restart(module, transaction, upgrade, PORT_MAPPER_SERVICE in outdated)
        transaction.commit()
    done = "started" if stopped else "restarted" if due else "enabled" if disabled else ""
    return {"changed": bool(done), "because": newer, "done": done}


def main() -> None:
    """Run the module."""
    module = AnsibleModule(
        argument_spec={
            "service": {"type": "str", "required": True},
            "node": {"type": "str", "required": True},
            "cluster": {"type": "list", "elements": "str", "default": []},
            "if_outdated": {"type": "bool", "default": False},
            "files": {"type": "list", "elements": "path", "default": []},
            "packages": {"type": "list", "elements": "str", "default": []},
            "fault": {"type": "str", "default": ""},
            "patience": {"type": "int", "default": 120},
            "transaction": {"type": "str", "default": "rabbitmq"},
            "port_mapper_files": {"type": "list", "elements": "path", "default": []},
            **pending_files.OPTION,
        },
        supports_check_mode=True,
    )
    transaction = Transaction(module.params["transaction"])
    try:
        module.exit_json(**converge(module, transaction))
    except (RabbitError, UnitError) as error:
        outcome = roll_back(module, transaction) if isinstance(error, StartError) else ""
        if module.params["fault"] and not outcome:
            outcome = "\n" + earlier_fault(module.params["service"], module.params["fault"])
        module.fail_json(msg=f"{error}{outcome}\nSee journalctl -u {module.params['service']} and /var/log/rabbitmq")


if __name__ == "__main__":
    main()
