"""Decides how to restore a saved task or dead letter on either broker, and defines the lines of a backup of RabbitMQ.

The Ansible modules use this file through a link in plugins/module_utils/formats, so it imports only the standard library.

Each line is a JSON object whose first key, `saved`, has its kind. Every later release must read these kinds:

- `revoke`, with the `revoke` as the broker stores it, and since 0.11.0 its `time`.
- `dead_letters`, with the letter's `document`.
- `scheduled`, `queued` and `set_aside`, with the `queue`, and in base64 the `properties` in the encoding of AMQP and the `body`.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

LINE_START = '{"saved": '
#: The kinds of saved items. SCHEDULED, SET_ASIDE and DEAD_LETTERS are also the decisions to return an item to such a place.
SCHEDULED, QUEUED, SET_ASIDE, DEAD_LETTERS, REVOKE = "scheduled", "queued", "set_aside", "dead_letters", "revoke"
#: The decision for a task that may have run since the backup, and the reason of the dead letter that it becomes.
RESTORED = "restored"
#: The decision for a dead letter that may have been replayed since the backup. Its message gets DOUBTFUL_HEADER.
DOUBTFUL = "doubtful"
#: The decisions to skip an item.
PRESENT, FINISHED, REVOKED, REPLAYED, PURGED = "present", "finished", "revoked", "replayed", "purged"
SKIPPED = (PRESENT, FINISHED, REVOKED, REPLAYED, PURGED)

#: The mark is a header, because earlier releases cannot read a dead letter with an unknown field.
DOUBTFUL_HEADER = "celery_platform_restored"
#: The exception and the error message of a dead letter with the reason RESTORED.
RESTORED_EXCEPTION, RESTORED_MESSAGE = "Restored", "The task was in a backup, and may have run since"
#: The end of that message for a task in a chord.
CHORD_MESSAGE = ". If it is in a chord whose body has not run, that chord may wait for its replay"
#: Seconds between the failure times of consecutive restored tasks. Dead letters are listed and replayed in the order of these times.
ORDER_STEP = 1e-6
FINAL_STATES = ("SUCCESS", "FAILURE", "REVOKED")
_MALFORMED = (AttributeError, LookupError, TypeError, ValueError, RecursionError)


@dataclass(frozen=True)
class Situation:
    """The controller's information about an application and its broker since the backup."""

    #: The Unix time of the backup.
    taken: float = 0
    #: Whether the broker has lost its data. Otherwise, a missing item has run or was removed.
    is_lost: bool = True
    #: Whether Redis has lost the results, and with them the counts of chords.
    has_lost_results: bool = False
    #: Whether the operator wants only dead letters, including the purged ones.
    only_dead_letters: bool = False
    #: The IDs in the history of operations since the backup.
    revoked: Collection[str] = ()
    replayed: Collection[str] = ()
    purged: Collection[str] = ()

    def __post_init__(self) -> None:
        # Convert these JSON lists to sets, because they are searched for every item.
        for name in ("revoked", "replayed", "purged"):
            object.__setattr__(self, name, frozenset(getattr(self, name)))


@dataclass(frozen=True)
class Saved:
    """The facts about a task or a dead letter of a backup."""

    #: QUEUED, which includes held and unacknowledged tasks, SCHEDULED, SET_ASIDE or DEAD_LETTERS.
    kind: str
    #: The IDs by which a command may have named the item: the task's ID, and a dead letter's key.
    ids: Collection[str] = ()
    #: Whether the broker has the item now, in any place.
    is_present: bool = False
    #: Whether a revoke in the backup or the broker stops the task, so that a worker would discard it.
    is_revoked: bool = False
    #: Whether `scheduled cancel` has deleted this very message.
    is_cancelled: bool = False
    #: Whether its body is not plain JSON. This matters only if it is revoked.
    is_opaque: bool = False
    #: Whether a chord may wait for the task, or for a later step of its chain.
    is_in_chord: bool = False
    #: The `state` of each of its `chord_steps`. This matters only if the task itself has a state.
    step_states: Collection[str] = ()
    #: Whether the task is a countdown that is not yet due.
    is_future: bool = False
    #: Whether a trace shows that an operator may have cancelled or started the task.
    may_be_unscheduled: bool = False
    #: Whether the queue or store from which the item was saved still exists.
    has_place: bool = True
    #: The state of a result that is newer than the backup; empty if there is none, or if it cannot be read.
    state: str = ""


def decide(saved: Saved, situation: Situation) -> str:
    """Return a saved item's destination, or one of SKIPPED. A task runs without review only if it cannot have run since the backup."""
    if saved.is_present:
        return PRESENT
    if saved.kind == DEAD_LETTERS:
        return _decide_letter(saved, situation)
    if saved.is_cancelled:
        return REVOKED
    is_revoked = saved.is_revoked or _is_listed(saved, situation.revoked)
    if is_revoked and not _ends_a_chord(saved):
        return REVOKED
    if _chord_may_need(saved, situation):
        return PURGED if _removal(saved, situation) == PURGED else RESTORED
    if _has_finished(saved, situation):
        return FINISHED
    is_still_scheduled = saved.is_future and situation.is_lost and not saved.may_be_unscheduled
    # A replay or a purge shows that the task became a dead letter after the backup, by failing or through an earlier restore.
    # Distrust that evidence for a task that is not yet due, because the dead letter more likely came from another use of its ID.
    if removal := _removal(saved, situation):
        return removal if _is_final(removal, situation) and not is_still_scheduled else RESTORED
    if saved.is_revoked or saved.state in FINAL_STATES or not saved.has_place:
        return RESTORED
    if saved.kind == SET_ASIDE:
        return SET_ASIDE
    if is_still_scheduled:
        return SCHEDULED
    return RESTORED


def _has_finished(saved: Saved, situation: Situation) -> bool:
    """Return whether a task's state proves that the saved message is no longer needed."""
    if situation.is_lost and saved.state == "FAILURE":
        # The task's dead letter was lost with the broker's data, so only the backup has its message.
        return False
    if situation.is_lost and saved.state == "SUCCESS":
        # A countdown that is not yet due does not count as finished, because the success may be from another use of its ID.
        return not saved.is_future
    return saved.state in FINAL_STATES


def _ends_a_chord(saved: Saved) -> bool:
    """Return whether a worker must discard a revoked task, so that its chord fails.

    Workers do not have the revokes that are only in the history.
    """
    return saved.is_revoked and (saved.is_in_chord or saved.is_opaque)


def _chord_may_need(saved: Saved, situation: Situation) -> bool:
    """Return whether a task that has run since the backup may have to run again for its chord to complete.

    A repeated run cannot complete a chord early, because a chord counts each task once.
    """
    has_run = saved.state in FINAL_STATES or _is_listed(saved, situation.replayed)
    if not (saved.is_in_chord and has_run):
        return False
    if situation.has_lost_results:
        # The chord's size was lost with the results, so the task's earlier run may have been unable to send the chord's body.
        return True
    # The task's earlier run sent the next step of its chain. That step is not in the backup, and may have been lost unfinished.
    return situation.is_lost and any(state not in FINAL_STATES for state in saved.step_states)


def _decide_letter(saved: Saved, situation: Situation) -> str:
    removal = _removal(saved, situation)
    if removal == PURGED and situation.only_dead_letters:
        # Mark a purged dead letter as doubtful if it was also replayed, either before the purge or after an earlier restore.
        return DOUBTFUL if _is_listed(saved, situation.replayed) else DEAD_LETTERS
    if removal and _is_final(removal, situation):
        return removal
    # Assume that the dead letter may have been replayed. The history omits replays from `celery-exec`, and is lost with its host.
    # A stored success would not settle the question, because another task may have had the same ID.
    return DOUBTFUL


def _removal(saved: Saved, situation: Situation) -> str:
    if _is_listed(saved, situation.purged):
        return PURGED
    if _is_listed(saved, situation.replayed):
        return REPLAYED
    return ""


def _is_listed(saved: Saved, ids: Collection[str]) -> bool:
    return any(id_ in ids for id_ in saved.ids)


def _is_final(removal: str, situation: Situation) -> bool:
    """Return whether a purge or a replay makes the saved message unnecessary.

    A replay does not if the broker has lost its data, because the replayed task may have been lost too.
    """
    return removal == PURGED or not situation.is_lost


def pair(live: Counter[Any], task: object) -> bool:
    """Match a saved message with one of its task's live messages. Return False if none is left."""
    if live[task] < 1:
        return False
    live[task] -= 1
    return True


def may_be_in_chord(headers: Mapping[str, Any], body: bytes) -> bool:
    """Return whether a chord may wait for a task or for a later step of its chain. Unless the body is JSON, any group may be a chord."""
    try:
        _, _, canvas = json.loads(body)
        return is_awaited(canvas)
    except _MALFORMED:
        return bool(headers.get("group"))


def is_awaited(canvas: Mapping[str, Any]) -> bool:
    """Return whether a chord waits for a task or for a later step of its chain, given the third part of the task's body."""
    return bool(canvas["chord"] or _counted_steps(canvas))


def is_opaque(body: bytes) -> bool:
    """Return whether a body is not plain JSON, so that it may hide a later step of a chain."""
    try:
        json.loads(body)
    except _MALFORMED:
        return True
    return False


def chord_steps(body: bytes) -> list[str]:
    """Return the IDs of the later steps of a task's chain that a chord counts. The list is empty unless the body is JSON."""
    try:
        _, _, canvas = json.loads(body)
        return _counted_steps(canvas)
    except _MALFORMED:
        return []


def _counted_steps(canvas: Mapping[str, Any]) -> list[str]:
    return [id_ for step in canvas.get("chain") or () for id_ in _counted_tasks(step)]


def _counted_tasks(step: Mapping[str, Any]) -> list[str]:
    """Return the IDs of the tasks that an outer chord counts in a step, which can itself be a chord, a group or a chain."""
    if step["options"].get("chord"):
        return [str(step["options"].get("task_id"))]
    if not step.get("subtask_type"):
        return []
    parts = [step["kwargs"].get("body")] if step["subtask_type"] == "chord" else step["kwargs"].get("tasks", ())
    return [id_ for part in parts if part for id_ in _counted_tasks(part)]


def restored_message(headers: Mapping[str, Any], body: bytes) -> str:
    """Return the error message of a task's dead letter with the reason RESTORED."""
    if may_be_in_chord(headers, body):
        return RESTORED_MESSAGE + CHORD_MESSAGE
    return RESTORED_MESSAGE


def restored_key(id_: str, failed: float) -> str:
    """Return the storage key of a dead letter with the reason RESTORED. Identical tasks of one backup differ in their times."""
    return f"{id_}~{hashlib.sha256(repr(failed).encode()).hexdigest()[:32]}"


def state_since(result: Any, taken: float) -> str:
    """Return the state in a task's decoded result, or '' unless it was stored after the Unix time `taken`. An ID can be used again."""
    try:
        return str(result["status"]) if _timestamp(str(result["date_done"])) >= taken else ""
    except (LookupError, TypeError, ValueError, OverflowError):
        return ""


def line(kind: str, **fields: Any) -> str:
    """Return a line of a backup, with its line break."""
    return json.dumps({"saved": kind, **fields}) + "\n"


def due_time(headers: Mapping[str, Any]) -> float:
    """Return the Unix time of a task's ETA, or 0 if it has none."""
    try:
        return _timestamp(headers["eta"])
    except (LookupError, TypeError, ValueError, OverflowError):
        return 0


def _timestamp(text: str) -> float:
    """Parse an ISO time. As in a worker, a time without a zone is in UTC."""
    moment = datetime.fromisoformat(text)
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
