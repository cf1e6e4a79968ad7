"""With encryption on, Redis holds no argument of a RedBeat entry in clear text, and a rotation of the keys keeps the entries."""

import redis

from celery_platform._serialization.keyring import generate_key
from support.sites import wait_for

SHOP = """
from celery import Celery

app = Celery("shop")
app.conf.beat_schedule = {"static": {"task": "report", "schedule": 0.1, "args": ["open-sesame"]}}
"""
SAVE = """
import sys
from celery.schedules import schedule
from redbeat import RedBeatSchedulerEntry
from shop import app

RedBeatSchedulerEntry(sys.argv[1], "report", schedule(3600), kwargs={"password": "open-sesame"}, app=app).save()
"""
READ = """
from redbeat import RedBeatSchedulerEntry
from shop import app

for name in ("earlier", "later", "static"):
    entry = RedBeatSchedulerEntry.from_key(f"shop:redbeat:{name}", app=app)
    print(*entry.args or entry.kwargs.values())
"""


def test_entries_are_encrypted_with_the_newest_key(site, redis_url):
    client = redis.Redis.from_url(redis_url)
    old_key, new_key = generate_key(), generate_key()
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", key_prefix="shop:")
    site.environment["CELERY_LOADER"] = "celery_platform.producer:Loader"
    site.run("python", "-c", SAVE, "earlier")
    site.set(encryption="on")
    site.secret(encryption_keys=old_key)
    site.run("python", "-c", SAVE, "later")
    assert b"open-sesame" not in client.hget("shop:redbeat:later", "definition")

    site.secret(encryption_keys=f"{new_key}\n{old_key}")
    command = ["celery", "-A", "celery_platform.worker:app", "beat", "--scheduler=redbeat.RedBeatScheduler"]
    with site.background(*command):
        wait_for("a task", lambda: client.llen("shop:default") or client.llen("shop:celery"), seconds=30)

    definitions = [client.hget(f"shop:redbeat:{name}", "definition") for name in ("earlier", "later", "static")]
    assert b"open-sesame" not in b"".join(definitions)
    site.secret(encryption_keys=new_key)
    assert site.run("python", "-c", READ).stdout.split() == ["open-sesame"] * 3
