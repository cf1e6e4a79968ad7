"""A revoke that the broker has not stored raises an error, unless a worker confirms it."""

from unittest.mock import Mock

import pytest
from celery import Celery
from kombu.exceptions import OperationalError

from celery_platform._brokers.errors import Blocked, OutcomeUnknown
from celery_platform._control import revoke_sending
from celery_platform.settings import Settings


@pytest.mark.parametrize(("error", "raised", "broadcasts"), [(Blocked, Blocked, []), (OperationalError, OutcomeUnknown, ["revoke"])])
def test_unstored_revoke_is_broadcast_except_during_an_alarm(error, raised, broadcasts):
    app, sent = Celery(set_as_current=False), []
    settings = Settings(application="shop:app", broker_url="amqp://rabbit.example/shop")
    vars(app)[revoke_sending._SENDER] = revoke_sending._Sender(Mock(add=Mock(side_effect=error)), settings)

    def broadcast(control, command, arguments=None, reply=False, timeout=1, limit=None):
        sent.append(command)

    with pytest.raises(raised):
        revoke_sending._storing_revokes(broadcast)(Mock(app=app), "revoke", {"task_id": "one"})
    assert sent == broadcasts
