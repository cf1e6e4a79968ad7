"""Keeps django-celery-beat from forgetting the entries that became due during an outage."""

from __future__ import annotations

from typing import Any

from celery_platform._compat import extensions


class CatchingUpScheduler(extensions.Wrapper):
    """A mixin for `DatabaseScheduler`."""

    def setup_schedule(self) -> None:
        """Store the entries of `beat_schedule`, without resetting `date_changed`, from which an entry counts until its first run."""
        rows = self.Model.objects.filter(name__in=list(self.app.conf.beat_schedule or ()), enabled=True, last_run_at=None)
        before = list(rows.values("name", "date_changed", "task", "interval", "crontab", "solar", "clocked"))
        super().setup_schedule()
        for fields in before:
            changed = fields.pop("date_changed")
            if rows.filter(**fields).update(date_changed=changed) and fields["name"] in self._schedule:
                self._schedule[fields["name"]] = self.Entry(rows.get(**fields), app=self.app)

    def _get_crontab_exclude_query(self) -> Any:
        # From version 2.8, only the crontabs within two hours of the current time are loaded. An outage may last longer.
        query, sender = super()._get_crontab_exclude_query(), self._periodic_sender
        return type(query)() if sender is None or sender.is_catching_up or sender.unrecorded else query
