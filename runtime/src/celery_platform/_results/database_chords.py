"""Makes chords in the result backends `django-db` and SQLAlchemy survive repeated runs, and lets a replay complete a failed chord.

django-celery-results counts runs down to zero, and then deletes its counter whether or not all tasks have finished. Here the counter only
says when to look at the tasks' states. SQLAlchemy's backend already polls these states, in the task `celery.chord_unlock`.

The header of a failed chord is saved as a group, which expires with the results. The replayed task that completes the header deletes that
group and sends the body, in one transaction.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from celery import current_task, states
from celery.app.task import Context
from celery.exceptions import ChordError
from celery.result import AsyncResult, GroupResult, ResultSet, result_from_tuple

from celery_platform._compat import extensions
from celery_platform._results import chords

DJANGO_MODULE = "django_celery_results.backends.database"
UNLOCK_TASK = "celery.chord_unlock"


def install() -> None:
    """Extend the database result backends of this process. Other backends are not affected."""
    extensions.add("backend", _DatabaseChords)


def _failed_header_id(group_id: str) -> str:
    return f"{group_id}.failed"


def _tasks_of(result: AsyncResult | ResultSet) -> Iterator[AsyncResult]:
    if isinstance(result, ResultSet):
        for member in result.results:
            yield from _tasks_of(member)
    else:
        yield result


class _DatabaseChords(extensions.Wrapper):
    @property
    def _counts_with_django(self) -> bool:
        # A subclass that counts in its own way keeps doing so.
        return bool(super().on_chord_part_return.__module__ == DJANGO_MODULE)

    @property
    def _polls_with_sqlalchemy(self) -> bool:
        return hasattr(self, "taskset_cls")

    def apply_chord(self, header_result_args: Any, *args: Any, **kwargs: Any) -> Any:
        if not self._counts_with_django:
            return super().apply_chord(header_result_args, *args, **kwargs)
        from django.db import IntegrityError, transaction

        # A repeated run of the task before a chord sends the chord again, possibly at the same moment. The first counter stays.
        with suppress(IntegrityError), transaction.atomic(using=self._chord_counters(header_result_args[0]).db):
            return super().apply_chord(header_result_args, *args, **kwargs)
        return None

    def on_chord_part_return(self, request: Context, state: str, *args: Any, **kwargs: Any) -> Any:
        if not (request.group and request.id):
            return super().on_chord_part_return(request, state, *args, **kwargs)
        if self._counts_with_django:
            if not self._count_chord_run(request):
                self._review_failed_chord(request, state)
            return None
        if self._polls_with_sqlalchemy and state == states.SUCCESS:
            self._review_failed_chord(request, state)
        return super().on_chord_part_return(request, state, *args, **kwargs)

    def chord_error_from_stack(self, *args: Any, **kwargs: Any) -> Any:
        if self._polls_with_sqlalchemy and current_task and current_task.name == UNLOCK_TASK:
            unlock = current_task.request
            members = [result_from_tuple(member, app=self.app) for member in unlock.kwargs["result"]]
            self._save_failed_header(unlock.args[0], members)
        return super().chord_error_from_stack(*args, **kwargs)

    def _chord_counters(self, group_id: str) -> Any:
        from django.db import router
        from django_celery_results.models import ChordCounter

        return ChordCounter.objects.using(router.db_for_write(ChordCounter)).filter(group_id=group_id)

    def _count_chord_run(self, request: Context) -> bool:
        """Count a run, and send the body if all header tasks have succeeded. Return False if the chord has failed or has no counter."""
        from django.db import models, transaction

        counters = self._chord_counters(request.group)
        with transaction.atomic(using=counters.db):
            # The update locks the counter until the transaction ends, also in SQLite.
            if not counters.update(count=models.F("count") - 1):
                return False
            if counters.filter(count__gt=0).exists():
                return True
            header = counters.get().group_result(app=self.app)
            unfinished = sum(not member.ready() for member in header.results)
            if unfinished:
                counters.update(count=unfinished)
                return True
            counters.delete()
            if header.successful():
                chords.send_body(self, request, partial(chords.joined, self, header))
                return True
            self._save_failed_header(request.group, header.results)
            return False

    def _save_failed_header(self, group_id: str, members: list[Any]) -> None:
        header = self.app.GroupResult(_failed_header_id(group_id), members)
        if self.restore_group(header.id, cache=False) is None:
            self.save_group(header.id, header)

    def _review_failed_chord(self, request: Context, state: str) -> None:
        """Report, complete or abandon the task's chord, if it has failed."""
        header: GroupResult | None = self.restore_group(_failed_header_id(request.group), cache=False)
        if header is None:
            if state == states.SUCCESS and self._has_lost_header(request):
                chords.abandon(self, request, f"chord {request.group} no longer has the results of its other header tasks")
            return
        tasks = list(_tasks_of(header))
        failed = [task for task in tasks if task.state in states.PROPAGATE_STATES]
        if header.successful():
            with self._deleting_group(header.id) as is_deleted:
                if is_deleted:
                    chords.send_body(self, request, partial(chords.joined, self, header), has_failed=True)
        elif any(task.state == states.PENDING for task in tasks):
            chords.abandon(self, request, f"chord {request.group} no longer has the results of its other header tasks")
        elif failed and chords.body_state(self, request) not in states.READY_STATES:
            chords.fail(self, request, ChordError(f"Dependency {failed[0].id} raised {failed[0].result!r}"))

    def _has_lost_header(self, request: Context) -> bool:
        """Return whether a replayed task's chord has ended without running its body."""
        if not chords.is_replayed(request):
            return False
        body_state = chords.body_state(self, request)
        # Without a counter, a pending body may belong to a chord that is still waiting.
        return bool(body_state == states.FAILURE or (body_state == states.PENDING and self._counts_with_django))

    @contextmanager
    def _deleting_group(self, group_id: str) -> Iterator[bool]:
        """Delete a saved group in a transaction that ends with the block. Yield whether it existed."""
        if self._counts_with_django:
            from django.db import router, transaction

            database = router.db_for_write(self.GroupModel)
            with transaction.atomic(using=database):
                deleted, _ = self.GroupModel._default_manager.using(database).filter(group_id=group_id).delete()
                yield bool(deleted)
        else:
            with self.ResultSession() as session:
                yield bool(session.query(self.taskset_cls).filter(self.taskset_cls.taskset_id == group_id).delete())
                session.commit()
