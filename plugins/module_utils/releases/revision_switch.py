"""Make a revision the current one, and remove the revisions that are no longer needed."""

from __future__ import annotations

import os
import shutil
from functools import cached_property

from ..host.ownership import UNITS
from ..host.systemd_units import DRAINED, remove_files, replace_link
from . import timers
from .host_revisions import HostRevisions
from .release_history import History
from .revisions import PLATFORM, link_unit, linked_units, prefixes_of, remove_drop_ins, remove_unit
from .service_switch import BROKER_PATIENCE, BUSY_AFTER, Services


class RevisionSwitch(HostRevisions):
    """The steps that a deploy, a rollback and an automatic rollback share."""

    @property
    def _goes_back(self) -> bool:
        return bool(self._module.params.get("rollback") == "back")

    @cached_property
    def services(self) -> Services:
        """The application's workers and beat."""
        return Services(self._module, self._systemd, self._top)

    def would_do(self) -> dict[str, str]:
        """Return what activating the wanted revision would do with units."""
        return self.services.plan(os.path.exists(DRAINED)) | timers.stopped(self._systemd, self._current)

    def link(self) -> None:
        """Point the option `links` to the current revision."""
        for link in self._module.params["links"]:
            replace_link(link["path"], os.path.join(self._current, link["to"]))

    def switch(self, revision: str, undo: bool = False) -> dict[str, str]:
        """Make a revision the current one, and queue the restarts of its services; return what was done, by unit.

        Raises:
            UnitError: if systemd refuses a unit.
        """
        units = self.units(revision)
        self.services.prepare(revision != self.running(), ask=not undo)
        for unit, name in self.units(self.running()).items():
            if unit not in units:
                # It needs its own file until it has stopped, but must not start at boot.
                link_unit(f"{self.folder(self.running())}/units/{name}")
                remove_files(f"{UNITS}/multi-user.target.wants/{unit}")
        removed = timers.remove(self._systemd, self.application, self.folder(revision))
        replace_link(self._current, f"revisions/{revision}")
        self.link()
        timers.link(self._current)
        for name in units.values():
            link_unit(f"{self._current}/units/{name}")
        # Until a deploy has replaced it, celery-exec of version 0.2.0 needs them.
        if os.path.islink(f"{UNITS}/celery-{self.application}-exec@.service.d/{PLATFORM}"):
            remove_drop_ins(self._systemd, self._top, *prefixes_of(self.application))
        return self.services.restart(os.path.exists(DRAINED)) | removed | timers.start(self._systemd, self._current)

    def _wait_until_serving(self) -> None:
        patience = BUSY_AFTER if self._goes_back and self.services.earlier.broker_error else BROKER_PATIENCE
        try:
            self.services.wait_until_serving([] if os.path.exists(DRAINED) else self.units(self.running()), patience)
        finally:
            self.services.clean_up()

    def _withdraw(self) -> None:
        """Undo a host's first activation. Its workers finish their tasks, and no service starts again, even at boot."""
        timers.remove(self._systemd, self.application)
        for unit in linked_units(self.application):
            remove_unit(self._systemd, unit)
        remove_files(*(link["path"] for link in self._module.params["links"]), self._current)

    def _record_start(self, history: History, fallback: str | None) -> None:
        """Record that the current revision runs, and prune. Other revisions than `fallback` are removed, unless it is None."""
        history.switched(started=not os.path.exists(DRAINED))
        if fallback is not None:
            self._remove_revisions(fallback)
        self._prune_releases(history)

    def _remove_revisions(self, *kept: str) -> None:
        """Remove the other revisions that are not in use, because they hold secrets."""
        for name in set(os.listdir(self.folder(""))) - {self.running(), *kept} - self.services.revisions_in_use():
            shutil.rmtree(self.folder(name), ignore_errors=True)
