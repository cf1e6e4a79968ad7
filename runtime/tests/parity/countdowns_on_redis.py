"""Countdown tasks on Redis: their place in the queue, inspection and revokes. RabbitMQ cannot show delayed messages."""

import time
from datetime import UTC, datetime, timedelta
from uuid import UUID

from celery import Celery
from probe import TIMEOUT, note, notes, outcome, wait, worker

SITE = {"brokers": ["redis"]}
app = Celery("countdowns_on_redis")
app.conf.update(task_default_queue="default", worker_prefetch_multiplier=1)


@app.task
def work(name, seconds=0):
    note("order", name)
    time.sleep(seconds)


@app.task
def hold(name, **_):
    note("holding")
    notes(name, 1)


def inspect(workers, **options):
    return app.control.inspect(timeout=TIMEOUT, limit=workers, **options)


def scheduled(workers, count):
    def listed():
        found = [entry for entries in inspect(workers).scheduled().values() for entry in entries]
        return len(found) >= count and sorted(found, key=lambda entry: entry["request"]["id"])

    return wait("the scheduled tasks", listed)


def run():
    with worker("--concurrency=1"):
        due = datetime.now(UTC) + timedelta(seconds=6)
        for name, later, priority in (("third", 0.4, 0), ("first", 0, 9), ("second", 0.2, 5)):
            work.apply_async((name,), eta=due + timedelta(seconds=later), priority=priority)
        scheduled(1, 3)
        hold.delay("go", token=UUID(int=1))
        notes("holding", 1)
        yield "active arguments", repr([(task["args"], task["kwargs"]) for task in inspect(1).active()["one@probe"]])
        for _ in range(8):
            work.delay("backlog")
        wait("the due time", lambda: datetime.now(UTC) > due + timedelta(seconds=2))
        note("go")
        order = notes("order", 11)
        yield "due order", [name for name in order if name != "backlog"]
        # Plain Celery may have prefetched one task before they were due.
        yield "ahead of the backlog", order.index("third") <= 3

        with worker("--concurrency=1", name="two"):
            far = datetime(2100, 1, 1, tzinfo=UTC)
            for number in range(6):
                work.apply_async((UUID(int=number),), {"seconds": number}, eta=far, task_id=f"far-{number}", priority=number)
            entries = scheduled(2, 6)
            for entry in entries:
                entry["request"]["hostname"] = entry["request"]["hostname"].endswith("@probe")
                entry["request"]["args"] = repr(entry["request"]["args"])
                # The runtime's queues have an exchange of their own name.
                del entry["request"]["delivery_info"]["exchange"]
            yield "scheduled", entries
            replies = inspect(2).query_task("far-1", "unknown").values()
            yield "query_task", [(id, state, info["kwargs"]) for reply in replies for id, (state, info) in reply.items()]

    with worker("--concurrency=1", name="three"):
        result = work.apply_async(("revoked",), countdown=15)
        stamped = work.s("stamped")
        stamped.stamp(order=18)
        stamped = stamped.apply_async(countdown=15)
        wait("both", lambda: {result.id, stamped.id} <= {entry["request"]["id"] for entry in scheduled(1, 2)})
        to_first = {"destination": ["three@probe"], "reply": True, "timeout": TIMEOUT}
        app.control.revoke(result.id, **to_first)
        app.control.revoke_by_stamped_headers({"order": [18, "b8"]}, **to_first)
        # Only a worker that never received the revokes is left to claim the tasks.
        app.control.cancel_consumer("default", **to_first)
        with worker("--concurrency=1", name="four"):
            yield "revoked through one worker", [outcome(stamped), outcome(result)]
            yield "ran although revoked", sorted({"revoked", "stamped"} & set(notes("order")))
