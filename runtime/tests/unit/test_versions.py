"""Checks of the installed Celery and kombu versions."""

from __future__ import annotations

from collections.abc import Callable
from importlib.metadata import version

import pytest
from celery import Celery

from celery_platform import redis_transport, versions
from celery_platform.settings import BadSettings, Settings


def settings(url: str, **more: str) -> Settings:
    return Settings(application="shop:app", broker_url=url, **more, given=frozenset(more))


def test_the_transport_for_redis_is_kombus_own_where_ours_is_not_proven(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(redis_transport, "PROVEN", ("0.1",))
    monkeypatch.setattr(redis_transport.transports, "TRANSPORT_ALIASES", before := dict(redis_transport.transports.TRANSPORT_ALIASES))
    redis_transport.install(Celery("shop", set_as_current=False), settings("redis://h/0"))

    assert before == redis_transport.transports.TRANSPORT_ALIASES
    assert f"supports kombu 0.1, but {version('kombu')} is installed" in caplog.text

    with pytest.raises(BadSettings, match="Set it to kombu"):
        redis_transport.install(Celery("shop", set_as_current=False), settings("redis://h/0", redis_transport="atomic"))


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

    assert (versions.is_set(app, "task_time_limit"), versions.is_set(app, "task_acks_late")) == (True, False)
