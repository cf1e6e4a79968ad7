"""Workflows give the results of an undisturbed run on plain Celery, whatever happens to their messages and servers."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import pytest
from kombu import Connection

from support.brokers import lasting_redis
from support.postgres import PROGRAMS, postgres
from support.sites import cli, free_port, wait_for

__all__ = ["postgres"]

APPLICATION = """
import os, time, uuid
from celery import Celery, chord, group

app = Celery("shop")
app.conf.task_default_queue = "default"
app.conf.result_backend_max_retries = 1

def values(results):
    if isinstance(results, dict):
        return results["value"]
    return [values(result) for result in results]

def result(value):
    open("started", "w").close()
    while os.path.exists("gate"):
        time.sleep(0.05)
    # Like get_or_create, a task need not return the same thing in each run.
    return {"value": value, "run": uuid.uuid4().hex}

@app.task
def leaf(number):
    return result(number)

@app.task
def collect(results, name):
    return result([name, values(results)])

@app.task(bind=True)
def retrying(self, number):
    done = result(number)
    if not self.request.retries:
        raise self.retry(countdown=0)
    return done

@app.task(bind=True)
def replacing(self, number):
    result(number)
    return self.replace(leaf.si(number) | collect.s("replacement"))

@app.task
def failing():
    result(0)
    raise ValueError("no stock")

@app.task(ignore_result=True)
def errback(*_):
    open("errback", "w").close()
"""
CLIENT = """
import json, os, random, sys
if "DJANGO_SETTINGS_MODULE" in os.environ:
    import django; django.setup()
from celery.result import result_from_tuple
from shop import *

def workflows(seed):
    choices = random.Random(seed)
    def step():
        return choices.choice([leaf, retrying, replacing]).si(choices.randrange(100))
    def member():
        return step() | collect.s("member") if choices.random() < 0.3 else step()
    return {
        "retry": retrying.si(1),
        "replace": replacing.si(2),
        "chain": step() | collect.s("second") | collect.s("third"),
        "group": group(step(), step()),
        "chord": chord([leaf.si(3), member(), member()], collect.s("body")),
        "failure": failing.si().on_error(errback.si()),
        "failed chord": chord([leaf.si(5), failing.si()], collect.s("body")),
        "chain with a chord": leaf.si(4) | group(step(), step()) | collect.s("body"),
    }

if sys.argv[1] == "send":
    print(json.dumps({name: workflow.delay().as_tuple() for name, workflow in workflows(int(sys.argv[2])).items()}))
else:
    found = {}
    for name, sent in json.loads(sys.argv[2]).items():
        pending = result_from_tuple(sent, app)
        pending.parent = None
        value = pending.get(timeout=120, propagate=False, interval=0.05)
        found[name] = type(value).__name__ if isinstance(value, Exception) else values(value)
    print(json.dumps(found))
"""
DJANGO = """
SECRET_KEY, INSTALLED_APPS = "test", ["django_celery_results"]
DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": {port}, "USER": "postgres"}}}}
DATABASES["default"]["NAME"] = "postgres"
"""
_references = {}


def reference(site, redis_url, seed):
    """Return the results of an undisturbed run on plain Celery."""
    if seed not in _references:
        (folder := site.folder / "plain").mkdir()
        (folder / "shop.py").write_text(APPLICATION)
        variables = os.environ | {"CELERY_BROKER_URL": f"{redis_url}/2", "CELERY_RESULT_BACKEND": f"{redis_url}/3", "C_FORCE_ROOT": "1"}
        options = {"cwd": folder, "env": variables}
        command = [sys.executable, "-m", "celery", "-A", "shop", "worker", "--pool=solo", "--without-mingle"]
        with subprocess.Popen(command, **options) as worker:
            try:
                sent = subprocess.check_output([sys.executable, "-c", CLIENT, "send", str(seed)], **options)
                _references[seed] = json.loads(subprocess.check_output([sys.executable, "-c", CLIENT, "read", sent], **options))
            finally:
                worker.kill()
    return _references[seed]


class RedisServer:
    def __init__(self, folder):
        folder.mkdir()
        self.folder, self.port, self.stack = folder, free_port(), ExitStack()
        self.url = f"redis://127.0.0.1:{self.port}"
        self.start()

    def start(self):
        self.stack.enter_context(lasting_redis(self.port, self.folder))

    def stop(self):
        self.stack.close()


class RabbitServer:
    def __init__(self, url, control):
        self.url, self.control = url, control

    def start(self):
        self.control("start_app")

    def stop(self):
        self.control("stop_app")


@pytest.fixture
def servers(request, site, tmp_path, broker, results):
    """Return the broker and the result backend of the site."""
    site.write(APPLICATION)
    site.set(queues='["default"]', key_prefix="shop:", publish_timeout="3")

    def new_redis(name):
        server = RedisServer(tmp_path / name)
        request.addfinalizer(server.stop)
        return server

    if broker == "redis":
        broker_server = new_redis("broker")
        site.set(broker_url=f"{broker_server.url}/0")
    else:
        request.getfixturevalue("restricted_rabbitmq")
        broker_server = RabbitServer(*request.getfixturevalue("rabbitmq"))
    if results in ("redis", "broker"):
        results_server = broker_server if results == "broker" else new_redis("results")
        site.set(result_backend=f"{results_server.url}/1")
        return broker_server, results_server
    database = request.getfixturevalue("postgres")
    reset = "DROP SCHEMA public CASCADE; CREATE SCHEMA public"
    subprocess.run([PROGRAMS / "psql", "-h127.0.0.1", f"-p{database.port}", "-Upostgres", "-c", reset], check=True)
    if results == "django":
        (site.folder / "site_settings.py").write_text(DJANGO.format(port=database.port))
        site.environment["DJANGO_SETTINGS_MODULE"] = "site_settings"
        site.set(result_backend="django-db")
        site.run("python", "-m", "django", "migrate")
    else:
        site.set(result_backend=f"db+postgresql+psycopg2://postgres@127.0.0.1:{database.port}")
        site.run("python", "-c", "from celery_platform.worker import app; app.AsyncResult('creates the tables').state")
    return broker_server, database


def client(site, *arguments):
    return site.run("python", "-c", "import celery_platform.worker\n" + CLIENT, *arguments).stdout


def repeat_messages(site, broker_server):
    """Replace each waiting message with two copies, as a lost acknowledgement does."""
    app = site.producer()
    with Connection(broker_server.url) if isinstance(broker_server, RabbitServer) else app.connection_for_write() as connection:
        messages = list(iter(lambda: connection.default_channel.basic_get("default", no_ack=True), None))
        producer = connection.Producer()
        for message in messages:
            options = {"content_type": message.content_type, "content_encoding": message.content_encoding, "headers": message.headers}
            for _ in range(1 if message.headers["task"] == "celery.chord_unlock" else 2):
                producer.publish(message.body, routing_key="default", correlation_id=message.headers["id"], **options)
    assert len(messages) > 10


@contextmanager
def stopped(server):
    server.stop()
    try:
        yield
    finally:
        server.start()


QUICK = {("redis", "django", "repeated run"), ("redis", "redis", "result outage"), ("redis", "broker", "broker restart")}
CASES = [
    pytest.param(broker, results, disturbance, marks=() if (broker, results, disturbance) in QUICK else pytest.mark.slow)
    for broker in ("redis", "rabbitmq")
    for results in ("redis", "broker", "django", "sqlalchemy")
    for disturbance in ("repeated run", "broker restart", "result outage")
    if results != "broker" or (broker, disturbance) == ("redis", "broker restart")
]


@pytest.mark.parametrize(("broker", "results", "disturbance"), CASES)
@pytest.mark.promise("A workflow's tasks run twice")
def test_workflows_give_the_results_of_plain_celery(site, redis_url, servers, results, disturbance):
    broker_server, results_server = servers
    seed = int(os.environ.get("TEST_SEED", "1"))
    expected = reference(site, redis_url, seed)
    (gate := site.folder / "gate").touch()
    sent = client(site, "send", str(seed))
    if disturbance == "repeated run":
        repeat_messages(site, broker_server)

    with site.worker("--concurrency=4", "--without-mingle"):
        wait_for("the first task", (site.folder / "started").exists, why=site.log)
        if disturbance == "result outage":
            with stopped(results_server):
                gate.unlink()
                # SQLAlchemy's chords are sent without the database.
                last = "waits in the broker" if results == "sqlalchemy" else "waits to send the next step"
                wait_for("the last workflow", lambda: last in site.log(), why=site.log)
        elif disturbance == "broker restart":
            with stopped(broker_server):
                gate.unlink()
                wait_for("a step that cannot be sent", lambda: "waits to send the next step" in site.log(), why=site.log)
        gate.unlink(missing_ok=True)
        found = json.loads(client(site, "read", sent))
        wait_for("the errback", (site.folder / "errback").exists, why=site.log)

    assert found == expected, site.log()[-6000:]
    letters = json.loads(cli(site, "dead-letters", "list", "--json").stdout)
    assert {letter["task"] for letter in letters} == {"shop.failing"}
