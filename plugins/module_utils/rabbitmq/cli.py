"""RabbitMQ's own commands, as our modules call them on a node's host."""

from __future__ import annotations

import json
import re
import socket
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

# The hosts' timer imports this file without Ansible.
if TYPE_CHECKING:
    from ansible.module_utils.basic import AnsibleModule

#: Seconds that a command may take.
COMMAND_TIME = 60
#: Seconds that a node may take to start, to copy its queues, or to be dispensable.
START_TIME = 360
#: Address of Erlang's port mapper, and the request for its names (erlang.org/doc/apps/erts/erl_dist_protocol).
PORT_MAPPER = ("127.0.0.1", 4369)
NAMES_REQUEST = b"\x00\x01n"
#: On a busy host, the tools can time out while they connect. Their diagnostics then reach the node and print this, so another attempt
#: is worthwhile. Otherwise a guard would take a running node for a stopped one.
REACHABLE = "up, 'rabbit' application running"
ATTEMPTS = 4
#: The commands print this if they reach the node, but RabbitMQ is stopped in it (rabbitmqctl stop_app).
APPLICATION_STOPPED = "requires the 'rabbit' app to be running"


class RabbitError(Exception):
    """A command failed; the text is what it printed."""


class Rabbit:
    """A node of a cluster, by RabbitMQ's commands on the host of this module."""

    def __init__(self, module: AnsibleModule, node: str) -> None:
        self.module = module
        self.node = node

    def __call__(self, command: str, *arguments: str, tool: str = "rabbitmqctl", seconds: int = COMMAND_TIME) -> str:
        """Run a command of a tool against the node; return what it prints.

        Raises:
            RabbitError: if it fails.
        """
        line = [*self.program(tool), "--timeout", str(seconds), command, *arguments]
        # Names that clients chose may have any character; with another locale, the commands print these so that it is no JSON.
        for _ in range(ATTEMPTS):
            code, out, errors = self.module.run_command(line, environ_update={"LC_ALL": "C.UTF-8"})
            if not code or REACHABLE not in out + errors:
                break
        if code:
            raise RabbitError(f"{tool} {command} on {self.node}: {(errors or out).strip()}")
        return str(out)

    def program(self, tool: str = "rabbitmqctl") -> list[str]:
        """Return the start of a command for this node."""
        long_names = ["--longnames"] if "." in self.node else []
        return [tool, "--silent", *long_names, "--node", self.node]

    def at(self, node: str) -> Rabbit:
        """Return another node of the cluster."""
        return Rabbit(self.module, node)

    def ask(self, command: str, *arguments: str) -> Any:
        """Return what a command of rabbitmqctl prints as JSON.

        Raises:
            RabbitError: if it fails.
        """
        return json.loads(self(command, *arguments, "--formatter=json"))

    def status(self) -> dict[str, Any] | None:
        """Return the result of `cluster`, or None if the node does not respond. That does not prove that it is down."""
        try:
            return self.cluster()
        except RabbitError:
            return None

    def peer_views(self, members: list[str]) -> dict[str, dict[str, Any]]:
        """Return the result of `cluster` for each other member that responds and is in this node's cluster."""
        views = {peer: self.at(peer).status() for peer in members if peer != self.node}
        return {peer: view for peer, view in views.items() if view and self.node in view["nodes"]}

    def cluster(self) -> dict[str, Any]:
        """Return the cluster as the node sees it: `nodes`, `running_nodes`, `version`, and the resources with `alarms`.

        Raises:
            RabbitError: if it does not respond.
        """
        if not self.module.get_bin_path("rabbitmqctl"):
            raise RabbitError("rabbitmqctl is not installed")
        found = self.ask("cluster_status")
        return {
            "nodes": sorted(found["disk_nodes"] + found["ram_nodes"]),
            "running_nodes": sorted(found["running_nodes"]),
            "version": found["versions"].get(self.node, {}).get("rabbitmq_version", ""),
            "alarms": sorted({alarm["resource"] for alarm in found.get("alarms", []) if "resource" in alarm}),
        }

    def holds_anything(self) -> bool:
        """Return whether the node has users, vhosts or anything in them, apart from the empty vhost that it may have made itself.

        Raises:
            RabbitError: if it does not answer.
        """
        found = json.loads(self("export_definitions", "-"))
        vhosts = [vhost["name"] for vhost in found["vhosts"]]
        if vhosts not in ([], ["/"]) or any(found[kind] for kind in ("users", "exchanges", "policies", "parameters")):
            return True
        return bool(vhosts) and bool(self.ask("list_queues", "--vhost=/", "name"))

    def await_startup(self) -> None:
        """Wait until the node serves.

        Raises:
            RabbitError: if it does not in START_TIME.
        """
        wait_for(lambda: self.status() is not None, START_TIME, f"{self.node} did not become ready")
        self("await_startup", seconds=START_TIME)

    def await_dispensable(self, seconds: int) -> None:
        """Wait until all quorum queues of this node have more members in touch than they need.

        Raises:
            RabbitError: if they have not in so many seconds.
        """
        self("await_online_quorum_plus_one", tool="rabbitmq-upgrade", seconds=seconds)


def registered_names() -> list[str]:
    """Return the names of the Erlang nodes that run on this host. Any command of RabbitMQ would start a port mapper beside systemd's."""
    try:
        with socket.create_connection(PORT_MAPPER, 5) as connection:
            connection.sendall(NAMES_REQUEST)
            answer = connection.makefile("rb").read(65536)
    except OSError:
        return []
    return re.findall(r"name (\S+) at port", answer[4:].decode(errors="replace"))


def wait_for(found: Callable[[], bool], seconds: float, problem: str) -> None:
    """Return once a function returns true; ask each second.

    Raises:
        RabbitError: with this problem, if it does not in so many seconds.
    """
    end = time.monotonic() + seconds
    while not found():
        if time.monotonic() > end:
            raise RabbitError(f"{problem} within {seconds:.0f} seconds")
        time.sleep(1)
