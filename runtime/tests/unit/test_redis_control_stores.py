"""How a worker reads revokes and the receipts of pauses from Redis. The integration tests cover a real server."""

import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from celery_platform._brokers.pauses.keeping import PauseKeeper
from celery_platform._brokers.pauses.model import Pause
from celery_platform._brokers.pauses.redis_store import RedisPauses
from celery_platform._control.revoke_stores import RedisRevokes
from celery_platform._core.revoke_rules import MICROSECONDS
from celery_platform.settings import Settings

NOW = 1_800_000_000
SETTINGS = Settings(application="shop:app", broker_url="redis://unused.invalid", key_prefix="shop:")


def store_with(scores):
    def zrange(_, above, up_to, **__):
        found = [(member, score) for member, score in scores.items() if float(above.removeprefix("(")) < score <= float(up_to)]
        return sorted(found, key=lambda pair: pair[1])

    store = RedisRevokes(SETTINGS)
    store.client = SimpleNamespace(time=lambda: (NOW, 0), zrange=zrange, zcount=lambda *arguments: len(zrange(*arguments)))
    return store


@pytest.mark.parametrize("reader_lead", [-600, 0, 600])
def test_revoke_is_read_after_one_that_is_dated_far_ahead_whatever_the_readers_clock(monkeypatch, reader_lead):
    scores = {}
    store = store_with(scores)
    monkeypatch.setattr(time, "time", lambda: NOW + reader_lead)

    for revoke, date in [('"far ahead"', NOW + 600), ('"ahead"', NOW + 60), ('"punctual"', NOW)]:
        scores[revoke.encode()] = date * MICROSECONDS
        assert store.poll()[revoke] == date


def test_revoke_that_is_dated_far_ahead_is_not_read_at_each_poll():
    store = store_with({b'"far ahead"': (NOW + 600) * MICROSECONDS})

    assert [len(store.poll()) for _ in range(2)] == [1, 0]


def test_requested_reading_finds_a_revoke_whose_date_has_moved_further_ahead():
    scores = {b'"far ahead"': (NOW + 600) * MICROSECONDS}
    store = store_with(scores)
    store.read_new()

    scores[b'"far ahead"'] += MICROSECONDS

    assert store.read_new() == {'"far ahead"': NOW + 601}


@pytest.mark.parametrize(("until", "applies"), [(None, False), (NOW - 1, False), (NOW, True), (NOW + 1, True)])
def test_receipt_applies_only_to_pauses_that_began_by_its_time(until, applies):
    store = RedisPauses(SETTINGS)
    store.client = SimpleNamespace(get=lambda _: until and str(until).encode())

    assert store.has_receipt("default", Pause(NOW, "operator", "")) is applies


def test_resumed_pause_does_not_return_after_a_loss_of_data():
    store = Mock(spec=RedisPauses)
    keeper = PauseKeeper(store)

    def poll(stored, has_receipt):
        store.get.return_value, store.has_receipt.return_value = stored, has_receipt
        pause = keeper.read("default")
        keeper.write()
        return pause

    assert poll(Pause(NOW, "operator", ""), has_receipt=False)
    assert poll(None, has_receipt=True) is None

    assert poll(None, has_receipt=False) is None
    store.add.assert_not_called()
