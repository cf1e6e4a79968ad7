"""The rules of `coalesce` and of limits per argument, for any sequence of events and any value."""

import time
from types import SimpleNamespace

import redis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from kombu.utils import json

from celery_platform._core.constants import STAMP_HEADER
from celery_platform._resilience import coalescing
from celery_platform._resilience.buckets import Buckets
from celery_platform.settings import Settings
from celery_platform.settings.values import _KeyedLimit
from support.sites import free_port

examples = settings(deadline=None, database=None, derandomize=True, suppress_health_check=list(HealthCheck))
EVENTS = ["send", "start", "succeed"] * 4 + ["crash", "lose data", "clock steps back", "send to another server", "send with an ETA"]


@examples
@given(events=st.lists(st.tuples(st.sampled_from(EVENTS), st.integers(0, 5)), min_size=20, max_size=60))
def test_task_is_skipped_exactly_if_the_latest_identical_success_started_after_it_was_sent(redis_url, events):
    server = redis.Redis.from_url(redis_url)
    server.flushall()
    ledger = coalescing.Ledger(Settings(application="x", broker_url=redis_url.replace("//", "//shop@"), key_prefix="shop:", coalesce=["*"]))
    waiting, running, successes = [], [], {}
    for now, (event, number) in enumerate(events):
        if event.startswith("send"):
            ledger.stamp("task", headers := {})
            stamp = "other" * ("server" in event) + headers[STAMP_HEADER]
            waiting.append((ledger.digest(headers, number % 2), stamp, (time.time() + 600) * ("ETA" in event), event == "send", now))
        elif event == "start" and waiting:
            digest, stamp, eta, is_certain, sent = waiting.pop(number % len(waiting))
            run, earlier = ledger.start(digest, str(now), stamp, eta)
            assert bool(earlier) == (is_certain and successes.get(digest, -1) > sent)
            running += [run] if run else []
        elif event in ("succeed", "crash") and running:
            run = running.pop(number % len(running))
            if event == "succeed":
                ledger.succeeded(run)
                successes[run.digest] = int(run.id)
        elif event == "lose data":
            server.delete("shop:control:coalesce:runs")
            successes.clear()
        elif event == "clock steps back":
            server.set("shop:control:coalesce:clock", round((time.time() + 3600 + now) * 1e6))


def test_task_runs_while_redis_is_unreachable():
    ledger = coalescing.Ledger(Settings(application="x", broker_url=f"redis://127.0.0.1:{free_port()}", coalesce=["*"]))
    ledger.stamp("task", headers := {STAMP_HEADER: "inherited 1"})

    assert (headers, ledger.start("digest", "id", "server 1")) == ({}, (None, None))


scalars = st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.uuids() | st.dates()
values = st.recursive(scalars, lambda inner: st.tuples(inner, inner) | st.dictionaries(st.integers(), inner, max_size=3), max_leaves=5)


@examples
@given(value=values, count=st.integers(1, 256))
def test_value_has_one_bucket_however_it_is_passed(value, count):
    buckets = Buckets(SimpleNamespace(name="task", run=lambda other, tenant=value: None), _KeyedLimit(1, "tenant", count))
    received = json.loads(json.dumps(value))

    (number,) = {buckets.number([1], {}), buckets.number([2, received], {}), buckets.number([], {"tenant": received, "other": 3})}

    assert 0 <= number < count
