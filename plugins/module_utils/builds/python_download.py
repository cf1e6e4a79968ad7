"""Directs uv's download of a standalone Python to the source that `celery_app_python_download` names."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class PythonSource:
    """The URL of a mirror, or the absolute path of an archive with its checksum. Without either, uv uses its default source."""

    mirror: str = ""
    archive: str = ""
    sha256: str = ""

    def environment(self, inherited: Mapping[str, str], version: str, architecture: str, work: Path) -> dict[str, str]:
        """Return the environment in which uv downloads a version from this source. It may refer to a new file in `work`."""
        environment = dict(inherited)
        if self.archive:
            (work / "catalog.json").write_text(self._catalog(version, architecture))
            environment["UV_PYTHON_DOWNLOADS_JSON_URL"] = str(work / "catalog.json")
            environment.pop("UV_PYTHON_INSTALL_MIRROR", None)
        elif self.mirror:
            environment["UV_PYTHON_INSTALL_MIRROR"] = self.mirror
        return environment

    def _catalog(self, version: str, architecture: str) -> str:
        """Return a list of downloads in uv's format, whose only entry is the archive."""
        major, minor, patch = [*map(int, version.split(".")), 0][:3]
        entry = {"name": "cpython", "major": major, "minor": minor, "patch": patch}
        entry |= {"url": Path(self.archive).as_uri(), "sha256": self.sha256.lower()}
        entry |= {"os": "linux", "libc": "gnu", "arch": {"family": architecture}}
        return json.dumps({f"cpython-{major}.{minor}.{patch}-linux-{architecture}-gnu": entry})
