"""Reads which CAs a directory holds, and which CAs the deployment's hosts trust."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

from ...module_utils.host.certificate_fields import key_ids
from ..inventories.hostvars import variables_of
from ..inventories.inventory_sources import text_of
from ..model.topology import ALIASES


def has_ca(directory: Path) -> bool:
    """Return whether a directory holds a signing CA."""
    return (directory / "ca.crt").is_file()


def ids_in(directory: Path, *names: str) -> set[str]:
    """Return the key IDs of the named CAs in a directory. The default is every CA that signs during a replacement."""
    return {id_ for name in names or ("ca", "next", "old") for id_ in key_ids(text_of(directory / f"{name}.crt"))[:1]}


class Hosts:
    """The hosts of the group pki. Hosts that are being `moved` from another deployment still trust its CA, and are left out."""

    def __init__(self, variables: Mapping[str, Any], moved: Collection[str] = ()) -> None:
        self._variables = variables
        groups = variables["groups"]
        self._names = [host for host in groups.get("pki", []) if host not in groups.get(ALIASES, [])]
        self._moved = moved

    def trusted_by(self, host: str) -> list[str] | None:
        """Return the key IDs of a host's CAs, the signing CA first; None if this run has not inspected the host."""
        values = variables_of(host, self._variables["hostvars"])
        answer = values.get("__common_probe", {}).get("pki_foreign_files") or values.get("__pki_installed", {})
        return None if "trusted" not in answer else [] if host in self._moved else list(answer["trusted"])

    def bundles(self) -> Iterator[list[str]]:
        """Yield the key IDs of each inspected host that has a CA."""
        return filter(None, map(self.trusted_by, self._names))

    def use(self, ids: Collection[str]) -> bool:
        """Return whether one of these CAs is the signing CA of any host."""
        return bool(ids) and any(bundle[0] in ids for bundle in self.bundles())

    def inspected(self) -> list[bool]:
        """Return for each host whether this run has inspected it."""
        return [self.trusted_by(host) is not None for host in self._names]

    def are_lab(self) -> bool:
        """Return whether all hosts are containers on the controller."""
        return bool(self._names) and set(self._names) <= set(self._variables["groups"].get("lab", []))
