"""Checks of the installed Celery and kombu versions."""

from __future__ import annotations

from collections.abc import Callable
from importlib.metadata import version

import pytest
from celery import Celery

from celery_platform._brokers.redis import transport
from celery_platform._compat.conf import is_set
from celery_platform.exceptions import BadSettings
from celery_platform.settings import Settings


def settings(url: str, **more: str) -> Settings:
    return Settings(application="shop:app", broker_url=url, **more, given=frozenset(more))


def test_the_transport_for_redis_is_kombus_own_where_ours_is_not_proven(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(transport, "SUPPORTED_KOMBU", ("0.1",))
    monkeypatch.setattr(transport.transports, "TRANSPORT_ALIASES", before := dict(transport.transports.TRANSPORT_ALIASES))
    transport.install(Celery("shop", set_as_current=False), settings("redis://h/0"))

    assert before == transport.transports.TRANSPORT_ALIASES
    assert f"supports kombu 0.1, but {version('kombu')} is installed" in caplog.text

    with pytest.raises(BadSettings, match="Set it to kombu"):
        transport.install(Celery("shop", set_as_current=False), settings("redis://h/0", redis_transport="atomic"))


@pytest.mark.parametrize(
    "configure",
    [
        lambda app: app.conf.update(task_time_limit=7),
        lambda app: setattr(app.conf, "task_time_limit", 7),
        lambda app: app.config_from_object({"task_time_limit": 7}),
        lambda app: app.config_from_object({"CELERYD_TASK_TIME_LIMIT": 7}),
        lambda app: app.config_from_object({"SHOP_TASK_TIME_LIMIT": 7}, namespace="SHOP"),
        lambda app: app.add_defaults({"task_time_limit": 7}),
    ],
)
def test_what_an_application_sets_is_known_however_it_does(configure: Callable[[Celery], None]) -> None:
    app = Celery("shop", set_as_current=False)
    configure(app)

    assert (is_set(app, "task_time_limit"), is_set(app, "task_acks_late")) == (True, False)
