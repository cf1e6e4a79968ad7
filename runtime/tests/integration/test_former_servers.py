"""No process uses the broker or the result backend that the code or an old variable still names."""

import pytest
import redis

from support.targets import slow_cases

SHOP = """
import os, subprocess, sys
from celery import Celery

app = Celery("shop", broker=os.environ["FORMER"], backend=os.environ["FORMER"])

@app.task(name="answer")
def answer():
    return 42

@app.task(name="command")
def command():
    source = "from shop import answer; answer.apply_async(task_id='nested')"
    subprocess.run([sys.executable, "-c", source], check=True, env=dict(os.environ))
"""
#: Uses the former servers' objects during the import, and sets the variables again afterwards, as `load_dotenv()` in a task module does.
EARLY_AND_LATE = """
from celery import signals

app.backend, app.pool, app.amqp.producer_pool

@signals.import_modules.connect
def load_dotenv(**_):
    os.environ.update(CELERY_BROKER_URL=os.environ["FORMER"], CELERY_RESULT_BACKEND=os.environ["FORMER"])
"""
FIRST_USES = {
    "result": "app.AsyncResult('any').state",
    "pool": "app.pool",
    "control": "app.control.ping(timeout=0.1)",
    "connection": "assert app.connection().virtual_host == '0'",
    "reader": "assert app.connection_for_read().virtual_host == '0'",
    "backend": "app.backend",
    "dotenv": "former = dict(os.environ); len(app.conf); os.environ.update(former)",
}


@pytest.fixture
def shop(site, redis_url):
    site.write(SHOP)
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1")
    site.environment["FORMER"] = f"{redis_url}/5"
    yield site
    assert redis.Redis.from_url(f"{redis_url}/5").keys() == []


@pytest.mark.parametrize("first_use", ["result", "connection", "dotenv", *slow_cases("pool", "control", "reader", "backend")])
def test_producer_ignores_former_variables(shop, first_use):
    names = ("CELERY_RESULT_BACKEND", "CELERY_BROKER_URL", "CELERY_BROKER_READ_URL", "CELERY_BROKER_WRITE_URL")
    shop.environment |= dict.fromkeys(names, shop.environment["FORMER"]) | {"CELERY_LOADER": "celery_platform.producer:Loader"}
    source = f"from shop import *; {FIRST_USES[first_use]}; answer.delay(); print(app.backend.connparams['db'])"
    assert shop.run("python", "-c", source).stdout == "1\n"


def test_worker_and_its_subprocesses_use_the_deployment(shop):
    shop.write(SHOP + EARLY_AND_LATE)
    app = shop.producer()
    with shop.worker():
        app.send_task("command").get(timeout=60)
        assert app.AsyncResult("nested").get(timeout=20) == 42


def test_task_sent_during_the_import_uses_the_deployment(shop):
    app = shop.producer()
    shop.write(SHOP + "assert answer.apply_async(task_id='early').backend.connparams['db'] == 1")
    with shop.worker():
        assert app.AsyncResult("early").get(timeout=20) == 42


@pytest.mark.parametrize("workflow", ["group", *slow_cases("chain")])
def test_workflow_sent_during_the_import_is_refused(shop, workflow):
    shop.write(SHOP + f"import celery; celery.{workflow}(answer.si(), answer.si()).delay()")
    done = shop.run("python", "-c", "import celery_platform.worker", check=False)
    assert done.returncode
    assert "the task answer is sent in a workflow or through a given producer while shop:app is being imported" in done.stderr
