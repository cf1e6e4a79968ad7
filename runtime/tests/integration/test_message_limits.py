"""A sender refuses a task that exceeds a limit of the workers, and a worker stores FAILURE for a message that it cannot use."""

import json

import pytest
from celery.exceptions import InvalidTaskError
from kombu.exceptions import DecodeError

from celery_platform._core.messages import MAX_DECOMPRESSED_SIZE, MAX_HEADER_NESTING
from support.shop import shop, store_of
from support.sites import wait_for

__all__ = ["shop"]
BROKERS = ["redis", pytest.param("rabbitmq", marks=pytest.mark.slow)]

SENDER = f"""
import functools, json, shop
from celery.signals import before_task_publish
from celery_platform.exceptions import TooLarge
from kombu.utils.json import dumps

def nested(levels):
    return functools.reduce(lambda inner, _: {{"parent": inner}}, range(levels), 1)

def send(text="", **options):
    try:
        return shop.app.send_task("echo", (text,), **options).id
    except TooLarge as error:
        return str(error)

empty_body = dumps([[""], {{}}, dict.fromkeys(("callbacks", "errbacks", "chain", "chord"))])
longest = "x" * ({MAX_DECOMPRESSED_SIZE} - len(empty_body))
circular = []
circular += [circular, circular]
found = {{
    # The first call, which also loads the configuration.
    "too long": send(longest + "x", compression="gzip"),
    "longest": send(longest, compression="gzip"),
    "too deep": send(headers={{"context": nested({MAX_HEADER_NESTING} + 1)}}),
    "deepest": send(headers={{"context": nested({MAX_HEADER_NESTING})}}),
    "circular": send(headers={{"context": circular}}),
}}
before_task_publish.connect(lambda headers, **_: headers.update(trace=nested(60)), weak=False)
print(json.dumps(found | {{"signal": send()}}))
"""


def nested(levels):
    return [nested(levels - 1)] if levels else 1


@pytest.mark.parametrize("shop", BROKERS, indirect=True)
def test_no_task_beyond_a_limit_stays_pending(shop):
    app = shop.producer()
    with shop.worker("--without-mingle", "--without-gossip"):
        shop.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
        sent = json.loads(shop.run("python", "-c", SENDER).stdout)
        assert f"({MAX_DECOMPRESSED_SIZE + 1} bytes) exceeds the limit of 16777216 bytes" in sent["too long"]
        assert "'context' exceeds the limit of 48 nested" in sent["too deep"]
        assert "'context' exceeds the limit of 48 nested" in sent["circular"]
        assert "'trace' exceeds the limit of 48 nested" in sent["signal"]
        for name in ("longest", "deepest"):
            app.AsyncResult(sent[name]).get(timeout=60)

        # This producer does not check the limits, as on plain Celery.
        app.send_task("echo", ("",), task_id="ignored", headers={"context": nested(60)}, ignore_result=True)
        unusable = {
            "long": ({"args": ("x" * MAX_DECOMPRESSED_SIZE,), "compression": "gzip"}, DecodeError, "size limit of 16777216 bytes"),
            "deep": ({"headers": {"context": nested(MAX_HEADER_NESTING + 1)}}, DecodeError, "limit of 48 nested"),
            "pickled": ({"serializer": "pickle"}, DecodeError, "ContentDisallowed"),
            "invalid": ({"time_limit": "soon"}, InvalidTaskError, "time_limit has the invalid type"),
        }
        for id, (options, error, text) in unusable.items():
            with pytest.raises(error, match=text):
                app.send_task("echo", task_id=id, **options).get(timeout=60)
        letters = wait_for("the dead letters", lambda: len(found := store_of(app).list()) == 5 and found)
    assert {(letter.id, letter.task) for letter in letters} == {(id, "echo") for id in (*unusable, "ignored")}
    assert "limit of 48 nested" in next(letter.message for letter in letters if letter.id == "deep")
    assert app.AsyncResult("ignored").state == "PENDING"


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_replay_replaces_the_failure_of_an_undecodable_task(shop):
    app, source = shop.producer(), (shop.folder / "shop.py").read_text()
    app.send_task("echo", ("text",), task_id="yaml", serializer="yaml")
    with shop.worker():
        wait_for("the dead letter", store_of(app).list)
    assert app.backend.get_task_meta("yaml", cache=False)["status"] == "FAILURE"
    shop.write(source + "app.conf.accept_content = ['json', 'yaml']\n")
    with shop.worker():
        assert store_of(app).replay(["yaml"]) == 1
        wait_for("the success", lambda: app.backend.get_task_meta("yaml", cache=False)["status"] == "SUCCESS", why=shop.log)
