"""The ports that the roles publish, for the firewall and for Prometheus."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from .inputs import Port
from .section import Section, derived


@dataclass(frozen=True)
class Flow:
    """Connections that the firewall admits. Sources and destinations are groups, hosts or networks."""

    name: str
    port: Port
    sources: Sequence[str] = field(metadata={"key": "from"})
    to: Sequence[str] | None = None


@dataclass(frozen=True)
class Target:
    """A scrape job of Prometheus."""

    job: str
    port: Port
    hosts: Sequence[str]
    tls: bool | None = None
    #: The variable that holds each host's address.
    address: str | None = None
    #: With applications, each has its own port, counted from `port`.
    applications: Sequence[str] | None = None


@dataclass(frozen=True)
class Firewall(Section):
    """The role firewall."""

    table = "inet celery_platform"
    unit = "nftables-celery.service"
    #: The first of the role's files to be written, and the last to be removed.
    unit_file = f"/etc/systemd/system/{unit}"

    @derived
    def connection(self) -> list[str]:
        """The client's address and port, and the host's address and port. Empty unless Ansible connects by SSH."""
        return self.settings.items("ansible_facts", "__firewall_session", "fields", default=[])

    @derived
    def ssh(self) -> list[Flow]:
        port = self.connection[3] if self.connection else self.settings.value("ansible_port", default=22)
        return [Flow("ssh", port, self.settings.items("firewall_ssh_sources"))]

    @derived
    def declared(self) -> dict[str, object]:
        """The flows by the variable that declares them."""
        if self.settings.text("firewall_state") == "absent":
            return {}
        return {"firewall_ssh_sources": self.ssh, **self.settings.mapping("site_flows")}
