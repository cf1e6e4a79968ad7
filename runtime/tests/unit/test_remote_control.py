"""Validation of remote control arguments, and masking of the replies."""

from datetime import UTC, datetime
from types import SimpleNamespace
from uuid import uuid4

import pytest
from celery import Celery

from celery_platform._control import reply_masking, validation
from celery_platform._control.revoke_stores import decode, revokes_in
from celery_platform._serialization import redaction
from celery_platform._serialization.keyring import generate_key
from celery_platform.settings import MASK, SecretStr, Settings


def problem(method, arguments, green=False):
    pool = SimpleNamespace(is_green=green, num_processes=4)
    state = SimpleNamespace(consumer=SimpleNamespace(pool=pool), app=SimpleNamespace(amqp=SimpleNamespace(queues={"one@host.dq2": None})))
    return validation.argument_problem(method, arguments, {"default"}, state)


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        *(("revoke_by_stamped_headers", {"headers": {"order": stamp}}) for stamp in ([18, "b8"], -1, 2**60, True, "", uuid4(), {"a": 1})),
        *(("revoke", {"task_id": ids}) for ids in (uuid4(), [7, "a"], "x" * 300, None, ["a"] * 60_000)),
        *(("rate_limit", {"rate_limit": rate}) for rate in ("1e3/s", ".5/m", " 10/h", 0, None, "", 2.5)),
        ("hello", {"revoked": {"a": [1.5, "a"]}}),
        ("autoscale", {"max": 200, "min": 0}),
        ("cancel_consumer", {"queue": "one@host.dq2"}),
    ],
)
def test_arguments_that_celery_accepts_are_valid(method, arguments):
    assert problem(method, arguments) == ""


@pytest.mark.parametrize("rate", ["nan/s", "inf/s", "-1/s", "1/d", [1], "often"])
def test_rate_that_would_break_the_token_bucket_is_refused(rate):
    assert "invalid" in problem("rate_limit", {"rate_limit": rate})


def test_only_process_pools_have_a_growth_limit():
    assert "at most" in problem("pool_grow", {"n": 5000})
    assert problem("pool_grow", {"n": 5000}, green=True) == ""


def test_revokes_keep_their_types_in_the_store():
    id, stamp = uuid4(), uuid4()
    revokes = revokes_in("revoke", {"task_id": [id, 17, "17"]})
    revokes += revokes_in("revoke_by_stamped_headers", {"headers": {"order": [18, stamp], "shop": {"a": 1}}})
    assert list(map(decode, revokes)) == [id, 17, "17", ["order", 18], ["order", stamp], ["shop", {"a": 1}]]


@pytest.mark.parametrize(
    ("exchange", "encryption", "shown"),
    [("reply.celery.pidbox", "off", True), ("reply.inspect.pidbox", "off", False), ("reply.celery.pidbox", "migrate", False)],
)
def test_only_the_application_of_an_unencrypted_site_sees_arguments(exchange, encryption, shown):
    app, sent = Celery(set_as_current=False), []
    keys = {"encryption_keys": SecretStr(generate_key())} if encryption != "off" else {}
    settings = Settings(application="shop", broker_url="redis://here", broker_password=SecretStr("s3cret"), encryption=encryption, **keys)
    redaction.install(app, Settings(application="shop", broker_url="memory://", encryption=encryption))
    reply_masking.install(app, settings)
    app.control.mailbox._publish_reply = lambda reply, *_, **__: sent.append(reply)
    args, kwargs = [uuid4(), datetime.now(UTC), b"\xff"], {"token": "abc"}
    task = {"id": "1", "args": [*args, "s3cret"], "kwargs": kwargs, "delivery_info": {}}
    app.control.mailbox.Node("one").reply({"one": [task, {"token": "abc"}]}, exchange=exchange, routing_key="caller", ticket="1")
    [(task, other)] = sent[0].values()
    assert (task["args"], task["kwargs"]) == (([*args, MASK], kwargs) if shown else (MASK, MASK))
    assert other == {"token": MASK}
