"""A compaction acknowledges the messages of a dead letter only after it has copied all of them."""

from contextlib import suppress
from unittest.mock import Mock

import pytest
from kombu.exceptions import OperationalError

from celery_platform._dead_letters import rabbitmq_compaction
from support.shop import letter


@pytest.mark.parametrize(("refused", "expected"), [(None, ["first", "second", 1, 2]), ("second", ["first"])])
def test_parts_are_removed_only_after_all_are_copied(monkeypatch, refused, expected):
    steps = []

    def read_letters(_, add):
        add([("first", 1), ("second", 2)])
        return Mock(remove=steps.append)

    def copy(store, letter, message, queue):
        if message == refused:
            raise OperationalError
        steps.append(message)

    monkeypatch.setattr(rabbitmq_compaction, "read_letters", read_letters)
    monkeypatch.setattr(rabbitmq_compaction, "letter_of", lambda *_: letter())
    monkeypatch.setattr(rabbitmq_compaction, "_copy", copy)
    with suppress(OperationalError):
        rabbitmq_compaction._move(Mock(), Mock(), Mock(), Mock())
    assert steps == expected
