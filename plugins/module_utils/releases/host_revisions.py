"""The current and the next revision of an application on a host."""

from __future__ import annotations

import os

from ansible.module_utils.basic import AnsibleModule

from ..host import safe_paths
from ..host.systemd_units import Systemd
from .release_history import History
from .release_pruning import prune
from .revisions import RELEASE, contents_of, identity, units_of


class HostRevisions:
    """Reads the options of the module `celery_revision`, and the directories that they name."""

    def __init__(self, module: AnsibleModule, systemd: Systemd) -> None:
        self._module = module
        self._systemd = systemd
        self.application = module.params["application"]
        self._top = os.path.join(module.params["path"], self.application)
        self._current = os.path.join(self._top, "current")
        self._next = os.path.join(self._top, "next")
        self._paths = list(contents_of(self._next, module.params["contents"]))
        #: The files of earlier runs that no longer belong to the revision.
        self.stale = sorted(set(contents_of(self._next, ["*"])) - set(self._paths)) if module.params["state"] == "checked" else []
        for path in [] if module.check_mode else self.stale:
            safe_paths.remove(os.path.join(self._next, path))
        self.wanted = identity(self._next, self._paths)

    def folder(self, revision: str) -> str:
        """Return the folder of a revision."""
        return os.path.join(self._top, "revisions", revision)

    def running(self) -> str:
        """Return the current revision; '' if there is none."""
        return os.path.basename(os.readlink(self._current)) if os.path.islink(self._current) else ""

    def release(self) -> str:
        """Return the name of the wanted revision's release."""
        return os.path.basename(os.path.realpath(os.path.join(self._next, RELEASE)))

    def new_release(self) -> bool:
        """Return whether the wanted revision has another release than the current one."""
        return os.path.realpath(os.path.join(self._next, RELEASE)) != os.path.realpath(os.path.join(self._current, RELEASE))

    def units(self, revision: str) -> dict[str, str]:
        """Return the names of the files of a revision's units, by unit."""
        return units_of(self.folder(revision))

    def _history(self) -> History:
        return History(self._top, self._module.params["releases"], self._systemd)

    def _prune_releases(self, history: History) -> None:
        """Save the history, and remove the releases that are no longer needed."""
        self._systemd.removed += prune(self._module, history, self._module.params["keep_releases"])
