"""Makes chords in the result backend `django-db` survive repeated runs, and lets a replay complete a failed chord.

django-celery-results counts runs down to zero, and then deletes its counter whether or not all tasks have finished. Here the counter only
determines when the tasks' states are read, and exists until the chord has completed or cannot complete. Its table has two more kinds of
rows, whose count is the hour of their creation:

- A finished task of a running chord has a row with its ID. The clean-up keeps its result, and a missing result is known to be lost.
  A further row of this kind holds the ID of the task that sends the body.
- A failed chord has a row instead. It holds the ID of the task that reports the failure, until that is done.

Rows are changed only by their exact names. For any other condition, MySQL may lock the rows of other chords, and then deadlocks.
"""

from __future__ import annotations

import copy
import logging
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from celery import states
from celery.app.task import Context
from celery.exceptions import ChordError
from celery.result import GroupResult

from celery_platform._compat import extensions
from celery_platform._legacy import failed_chords
from celery_platform._results import chords, ordering
from celery_platform._results.decisions import Header, Step, chord_step

logger = logging.getLogger("celery_platform.chords")

DJANGO_MODULE = "django_celery_results.backends.database"
#: The suffixes that follow the header's ID in the names of the rows.
FINISHED, FAILED = ".finished.", ".failed"
BODY = FINISHED + "body"
#: The most rows that one statement deletes. Oracle and older versions of SQLite limit a list to about 1,000 values.
DELETED_AT_ONCE = 500


def install() -> None:
    """Extend the `django-db` backends of this process. Other backends are not affected."""
    extensions.add("backend", _DatabaseChords)


def _hour(seconds_ago: float = 0) -> int:
    return int((time.time() - seconds_ago) // 3600)


def _chords_of(rows: Any) -> set[str]:
    return {name.partition(FINISHED)[0].removesuffix(FAILED) for name in rows.values_list("group_id", flat=True)}


def _table(model: Any) -> Any:
    from django.db import router

    return model._default_manager.db_manager(router.db_for_write(model))


def _in_transaction(rows: Any, work: Callable[[], Any]) -> Any:
    """Do some work in a transaction, and repeat it once after a deadlock or a dropped connection, which Django reopens at the rollback."""
    from django.db import InterfaceError, OperationalError, transaction

    with suppress(InterfaceError, OperationalError), transaction.atomic(using=rows.db):
        return work()
    with transaction.atomic(using=rows.db):
        return work()


def with_locked_state(model: Any, task_id: str, work: Callable[[], None]) -> None:
    """Do some work while no other process can store a task's state. `model` is the backend's `TaskModel`."""
    results = _table(model)

    def lock_and_work() -> None:
        if not results.filter(task_id=task_id).update(task_id=task_id):
            results.get_or_create(task_id=task_id)
        work()

    _in_transaction(results, lock_and_work)


class _DatabaseChords(extensions.Wrapper):
    @property
    def _counts_with_django(self) -> bool:
        # A subclass that counts in its own way keeps doing so.
        return bool(super().on_chord_part_return.__module__ == DJANGO_MODULE)

    @property
    def _chord_rows(self) -> Any:
        from django_celery_results.models import ChordCounter

        return _table(ChordCounter)

    def apply_chord(self, header_result_args: Any, body: Any, **kwargs: Any) -> Any:
        if not self._counts_with_django:
            return super().apply_chord(header_result_args, body, **kwargs)
        from django.db import IntegrityError, transaction

        group_id, rows = header_result_args[0], self._chord_rows
        if not transaction.get_autocommit(rows.db):
            text = "Chord %r is sent in a transaction, and never ends if a task finishes before the commit. Use transaction.on_commit"
            logger.warning(text, group_id)
        # Set the size explicitly, because django-celery-results would count a nested group as one task.
        sized = copy.copy(body)
        sized["chord_size"] = len(list(chords.members_of(self.app.GroupResult(*header_result_args))))
        # The insert comes first, because MySQL's REPEATABLE READ locks a range for a missing row, so that senders would deadlock.
        with suppress(IntegrityError), transaction.atomic(using=rows.db):
            return super().apply_chord(header_result_args, sized, **kwargs)
        # The chord exists already, because a repeated run of the preceding task has sent it again, possibly at the same moment.
        # Restart the chord only if it has failed.
        with suppress(IntegrityError), transaction.atomic(using=rows.db):
            # Write first. After a read, SQLite would refuse the transaction's writes at once while another process is writing.
            has_failed = rows.filter(group_id=group_id + FAILED).update(count=_hour())
            if has_failed:
                self._delete_chord(group_id)
                return super().apply_chord(header_result_args, sized, **kwargs)
        return None

    def mark_as_done(self, task_id: str, result: Any, request: Any = None, store_result: bool = True, *args: Any, **options: Any) -> Any:
        if not store_result or getattr(request, "ignore_result", False):
            if self._replaces_failure(request):
                self.store_result(task_id, result, states.SUCCESS, request=request)
            self._drop_stale_state(task_id, request, keep=states.READY_STATES)
        return super().mark_as_done(task_id, result, request, store_result, *args, **options)

    def mark_as_failure(self, task_id: str, exc: Any, traceback: Any = None, request: Any = None, *args: Any, **options: Any) -> Any:
        if not options.get("store_result", True):
            self._drop_stale_state(task_id, request, keep=states.PROPAGATE_STATES)
        return super().mark_as_failure(task_id, exc, traceback, request, *args, **options)

    def mark_as_revoked(self, task_id: str, reason: Any = "", request: Any = None, *args: Any, **options: Any) -> Any:
        if not options.get("store_result", True):
            self._drop_stale_state(task_id, request, keep=states.PROPAGATE_STATES)
        return super().mark_as_revoked(task_id, reason, request, *args, **options)

    def _replaces_failure(self, request: Any) -> bool:
        """Return whether a successful task belongs to a failed chord. That chord needs its state, even if the task ignores its result."""
        if not (getattr(request, "chord", None) and request.group and self._counts_with_django) or ordering.reported_states(request):
            return False
        return bool(self._chord_rows.filter(group_id=request.group + FAILED).exists())

    def _drop_stale_state(self, task_id: str, request: Any, keep: frozenset[str]) -> None:
        """Delete the row of a header task whose outcome is not stored, unless it has one of the states in `keep`.

        The chord would wait for ever on an unready state, and would take an earlier success for the result of a task that has failed.
        """
        if getattr(request, "chord", None) and self._counts_with_django:
            _table(self.TaskModel).filter(task_id=task_id).exclude(status__in=keep).delete()

    def on_chord_part_return(self, request: Context, *args: Any, **kwargs: Any) -> Any:
        if not (request.group and request.id and self._counts_with_django):
            return super().on_chord_part_return(request, *args, **kwargs)
        end = _in_transaction(self._chord_rows, lambda: self._count_run(request) and self._look_at_header(request))
        # End the chord outside the transaction. Errbacks run the application's code,
        # and a body that is itself a chord must commit its own counter before its tasks run.
        return end() if end else None

    def _count_run(self, request: Context) -> bool:
        """Count a run, and return whether it may be the last. The counter stays locked until the transaction ends, also in SQLite."""
        from django.db.models import F

        rows = self._chord_rows
        counter = rows.filter(group_id=request.group)
        is_last = not counter.filter(count__gt=1).update(count=F("count") - 1)
        if is_last and not counter.update(count=1):
            if not failed_chords.reopen(self, rows, request.group):
                text = "Task %.200r finds no ChordCounter for chord %r. The chord has ended already, or its sender has not committed it"
                logger.warning(text, request.id, request.group)
                return False
            self._record_failure(request.group)
        self._claim(request.group + FINISHED + uuid.uuid5(uuid.NAMESPACE_OID, request.id).hex, request.id)
        return is_last

    def _claim(self, name: str, task_id: str) -> bool:
        """Create a row for a task unless the row exists, and return whether it is that task's. The chord's counter must be locked."""
        holder = self._chord_rows.filter(group_id=name).values_list("sub_tasks", flat=True).first()
        if holder is None:
            self._chord_rows.create(group_id=name, sub_tasks=task_id, count=_hour())
        return holder in (None, task_id)

    def _look_at_header(self, request: Context) -> Callable[[], None] | None:
        """Record a chord's progress. Return a function that sends the body or reports a failure, if this task must do either."""
        rows = self._chord_rows
        counter = rows.filter(group_id=request.group)
        header = counter.get().group_result(app=self.app)
        reporter = rows.filter(group_id=request.group + FAILED).values_list("sub_tasks", flat=True).first()
        has_failed = reporter not in (None, request.id)
        tally, failed = self._tally(header, has_failed)
        step = chord_step(tally, has_failed)
        if step is Step.FAIL:
            self._record_failure(request.group, reporter=request.id)
            return partial(self._report_failure, request, failed[0])
        if step is Step.ABANDON and not has_failed:
            return partial(self._report_loss, request, has_failed)
        if step is Step.ABANDON:
            # This is safe inside the transaction: no errback runs, and the lock keeps a simultaneous replay from storing a second letter.
            self._report_loss(request, has_failed)
        elif step is Step.SEND:
            # The claim is by task ID, so if this process dies, the task's next run still holds it.
            if self._claim(request.group + BODY, request.id):
                return partial(self._send_body, request, header, has_failed)
        elif not reporter:
            # Set the counter to the number of tasks still awaited.
            # In a failed chord, that includes the failed tasks, which can be replayed.
            counter.update(count=tally.unfinished + (tally.failed if has_failed else 0))
        return None

    def _send_body(self, request: Context, header: GroupResult, has_failed: bool) -> None:
        from django.db import Error

        chords.send_body(self, request, partial(chords.joined, self, header), has_failed)
        _in_transaction(self._chord_rows, partial(self._delete_counter, request.group))
        # The chord has ended, so an error must neither fail nor repeat it. `cleanup` deletes the rows that remain.
        with suppress(Error):
            self._delete_rows(self._finished_rows(request.group))

    def _report_failure(self, request: Context, culprit: str) -> None:
        chords.fail(self, request, ChordError(f"Dependency {culprit} raised {self.get_result(culprit)!r}"))
        self._chord_rows.filter(group_id=request.group + FAILED).update(sub_tasks="")

    def _report_loss(self, request: Context, has_failed: bool) -> None:
        chords.abandon(self, request, has_failed)
        self._delete_chord(request.group)

    def _tally(self, header: GroupResult, has_failed: bool) -> tuple[Header, list[str]]:
        ids = [member.id for member in chords.members_of(header)]
        stored = dict(_table(self.TaskModel).filter(task_id__in=ids).values_list("task_id", "status"))
        finished = set(ids if has_failed else self._finished_rows(header.id).values_list("sub_tasks", flat=True))
        failed = [id for id in ids if stored.get(id) in states.PROPAGATE_STATES]
        unready = [id for id in ids if stored.get(id) not in states.READY_STATES]
        # Count a finished task as lost only if it has no stored state. An unready state means that it is running again.
        lost = [id for id in unready if id in finished and id not in stored]
        return Header(len(unready) - len(lost), len(failed), len(lost)), failed

    def _finished_rows(self, group_id: str) -> Any:
        return self._chord_rows.filter(group_id__startswith=group_id + FINISHED)

    def _record_failure(self, group_id: str, reporter: str = "") -> None:
        self._claim(group_id + FAILED, reporter)
        self._delete_rows(self._finished_rows(group_id))

    def _delete_counter(self, group_id: str) -> None:
        # The counter comes first, because it is the chord's lock.
        self._chord_rows.filter(group_id=group_id).delete()
        self._delete_rows(self._chord_rows.filter(group_id__in=[group_id + FAILED, group_id + BODY]))

    def _delete_chord(self, group_id: str) -> None:
        _in_transaction(self._chord_rows, partial(self._delete_counter, group_id))
        self._delete_rows(self._finished_rows(group_id))

    def _delete_rows(self, selected: Any) -> None:
        from django.db import connections, transaction

        names = list(selected.values_list("group_id", flat=True))
        # MySQL may scan the table for a list of names, and would then lock the rows of other chords.
        size = 1 if connections[selected.db].vendor == "mysql" else DELETED_AT_ONCE
        # A commit for each row could take the last task of a large chord past its time limit.
        with transaction.atomic(using=selected.db):
            for start in range(0, len(names), size):
                self._chord_rows.filter(group_id__in=names[start : start + size]).delete()

    def cleanup(self) -> None:
        """Delete the expired results, except those that a running chord needs, and the chords that no task can reach any more."""
        if not self._counts_with_django:
            super().cleanup()
            return
        failures = self._chord_rows.filter(group_id__endswith=FAILED)
        finishes = self._chord_rows.filter(group_id__contains=FINISHED)
        waiting, replay = chords.waiting_time(self) or time.time(), chords.replay_time(self)
        for group_id in _chords_of(failures) & _chords_of(finishes):
            self._delete_rows(self._finished_rows(group_id))
        for group_id in _chords_of(failures.filter(count__lt=_hour(replay)) | finishes.filter(count__lt=_hour(waiting + replay))):
            self._delete_chord(group_id)
        # Avoid a subquery, because Oracle cannot compare a text column.
        needed = set(finishes.filter(count__gte=_hour(waiting)).values_list("sub_tasks", flat=True))
        if not (self.expires and needed):
            super().cleanup()
            return
        expired = _table(self.TaskModel).get_all_expired(self.expires)
        expired.exclude(task_id__in=needed.intersection(expired.values_list("task_id", flat=True).iterator())).delete()
        _table(self.GroupModel).delete_expired(self.expires)
