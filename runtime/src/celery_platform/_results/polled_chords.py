"""Lets a replay complete a failed chord in SQLAlchemy's result backend, whose chords the task `celery.chord_unlock` polls.

The header of a failed chord is saved as a group, which expires with the results. The replayed task that completes the header renames that
group and sends the body, in one transaction.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from celery import current_task, states
from celery.app.task import Context
from celery.result import result_from_tuple

from celery_platform._compat import extensions
from celery_platform._results import chords

UNLOCK_TASK = "celery.chord_unlock"


def install() -> None:
    """Extend SQLAlchemy's result backends in this process. Other backends are not affected."""
    extensions.add("backend", _PolledChords)


class _PolledChords(extensions.Wrapper):
    def chord_error_from_stack(self, *args: Any, **kwargs: Any) -> Any:
        if hasattr(self, "taskset_cls") and current_task and current_task.name == UNLOCK_TASK:
            unlock = current_task.request
            members = [result_from_tuple(member, app=self.app) for member in unlock.kwargs["result"]]
            header = self.app.GroupResult(f"{unlock.args[0]}.failed", members)
            if self.restore_group(header.id, cache=False) is None:
                self.save_group(header.id, header)
        return super().chord_error_from_stack(*args, **kwargs)

    def on_chord_part_return(self, request: Context, state: str, *args: Any, **kwargs: Any) -> Any:
        if hasattr(self, "taskset_cls") and request.group and state == states.SUCCESS:
            self._review_failed_chord(request)
        return super().on_chord_part_return(request, state, *args, **kwargs)

    def _review_failed_chord(self, request: Context) -> None:
        failed_id, done_id = f"{request.group}.failed", f"{request.group}.done"
        header = self.restore_group(failed_id, cache=False)
        if header is None:
            # A pending body may belong to a chord that is still polled.
            is_open = chords.is_replayed(request) and chords.body_state(self, request) == states.FAILURE
            if is_open and not self._restore_group(done_id):
                chords.abandon(self, request, has_failed=True)
            return
        ids = {member.id for member in chords.members_of(header)}
        with self.ResultSession() as session:
            stored = session.query(self.task_cls).filter(self.task_cls.task_id.in_(ids))
            is_complete = stored.count() == len(ids)
            if is_complete and not stored.filter(self.task_cls.status != states.SUCCESS).count():
                if session.query(self.taskset_cls).filter_by(taskset_id=failed_id).update({"taskset_id": done_id}):
                    chords.send_body(self, request, partial(chords.joined, self, header), has_failed=True)
                session.commit()
        if not is_complete:
            chords.abandon(self, request, has_failed=True)
