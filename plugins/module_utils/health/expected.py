"""The input and the output of a host's checks."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from .findings import Finding


@dataclass(frozen=True)
class Expected:
    """The state that the model expects of one machine."""

    host: str
    units: list[str] = field(default_factory=list)
    #: The argument `server` of the Redis modules, by kind: `redis`, `cache` or `sentinel`.
    servers: dict[str, dict[str, Any]] = field(default_factory=dict, repr=False)
    master_name: str = ""
    #: The name of this machine's node and those of all nodes, if it runs RabbitMQ.
    rabbitmq_node: str = ""
    rabbitmq_nodes: list[str] = field(default_factory=list)
    #: The paths of `ca`, `certificate`, `key`, `client_certificate` and `client_key`; empty without TLS.
    pki: dict[str, str] = field(default_factory=dict)
    renew_days: int = 0
    #: The `address:port` at which each service presents the host's certificate.
    tls_services: dict[str, str] = field(default_factory=dict)
    #: The local URLs of `prometheus`, `alertmanager`, its `relay` and `rabbitmq`.
    urls: dict[str, str] = field(default_factory=dict)
    #: The name prefixes of the brokers' packages.
    broker_packages: list[str] = field(default_factory=list)
    apt_lists: str = "/var/lib/apt/lists"
    #: The virtual environments that the services run in.
    environments: list[str] = field(default_factory=list)


@dataclass
class Outcome:
    """The result of one or more probes."""

    findings: list[Finding] = field(default_factory=list)
    #: Fields for the table of services, by the name of the row.
    rows: dict[str, dict[str, Any]] = field(default_factory=dict)
    #: The input of the checks that compare hosts.
    facts: dict[str, Any] = field(default_factory=dict)
    #: False if a service did not respond, so that its other faults could not be seen.
    responded: bool = True

    @property
    def is_complete(self) -> bool:
        """Whether the absence of a finding proves the absence of its fault."""
        return self.responded and not any(finding.unknown for finding in self.findings)

    def add_outage(self, name: str, host: str, row: str, error: Exception) -> None:
        """Add the fault of a service that does not respond."""
        self.add_fault(name, host, row, "not responding", str(error))
        self.responded = False

    def add_fault(self, name: str, host: str, row: str, state: str, detail: str = "") -> None:
        """Add a finding, and mark a row with its state unless an earlier fault has done so."""
        self.findings.append(Finding(name, host, f"{row} on {host} is {state}", row, detail))
        self.rows[row] = {"state": state, "wrong": True, "what": detail} | self.rows.get(row, {})
