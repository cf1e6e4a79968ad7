"""Each kind of web server sends tasks and waits for their results, with the workload in tests/projects/web."""

import json
import shutil
import subprocess
import sys
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import celery
import pytest
import redis

from support import REPOSITORY
from support.ports import free_port, is_listening
from support.shop import shop
from support.targets import require
from support.waiting import PATIENCE, wait_for

__all__ = ["shop"]

GUNICORN = "gunicorn --bind=127.0.0.1:{port} --timeout=120 shop:wsgi"
SERVERS = {
    "threads": f"{GUNICORN} --preload --workers=2 --threads=4",
    "gevent": f"{GUNICORN} --worker-class=gevent",
    "gevent-preload": f"python -m gevent.monkey --module {GUNICORN} --worker-class=gevent --preload --workers=2",
    "uwsgi": "/usr/bin/uwsgi_python3 --http-socket=127.0.0.1:{port} --master --processes=2 --threads=4 --module=shop:wsgi",
    "asyncio": "uvicorn --host=127.0.0.1 --port={port} --lifespan=off shop:asgi",
    # One thread for each request, as Django has under ASGI.
    "thread-per-request": "python serve.py {port}",
}
IN_CI = {("gevent", "redis"), ("uwsgi", "rabbitmq")}
CASES = [(server, broker) for server in SERVERS for broker in ("redis", "rabbitmq")]
SERVE = "import sys, shop, werkzeug; werkzeug.run_simple('127.0.0.1', int(sys.argv[1]), shop.wsgi, threaded=True)"
REQUESTS = 90


def uwsgi_environment(shop, folder):
    """Install the runtime's dependencies for Debian's Python, which uWSGI embeds. Those of the tests may be for another version."""
    require("uwsgi-plugin-python3")
    install = [Path(sys.executable).with_name("uv"), "pip", "install", "--quiet", "--python=/usr/bin/python3", f"--target={folder}"]
    pins = ["--constraints=constraints.txt", f"--constraints=constraints-celery-{celery.__version__}.txt"]
    subprocess.run([*install, "--requirements=pyproject.toml", *pins], cwd=REPOSITORY / "runtime", check=True)
    return {"PYTHONPATH": f"{shop.environment['PYTHONPATH']}:{folder}"}


@pytest.mark.parametrize(
    ("server", "shop"), [pytest.param(*case, marks=() if case in IN_CI else pytest.mark.slow) for case in CASES], indirect=["shop"]
)
def test_web_server_sends_tasks_and_gets_results_without_leaking_connections(shop, server, redis_url, request, tmp_path):
    shutil.copy(REPOSITORY / "tests/projects/web/shop.py", shop.folder)
    (shop.folder / "serve.py").write_text(SERVE)
    shop.set(queues='["default", "idle"]', publish_timeout=str(10 * PATIENCE))
    port, sent, client = free_port(), [], redis.Redis.from_url(redis_url)
    variables = uwsgi_environment(shop, tmp_path / "packages") if server == "uwsgi" else {}
    variables["SHOP_IS_WEB_SERVER"] = "yes"
    web = shop.background(*SERVERS[server].format(port=port).split(), CELERY_LOADER="celery_platform.producer:Loader", **variables)

    def visit(number, kind=""):
        kind = kind or ("one", "group", "fan-out")[number % 3]
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/{kind}/{number}", timeout=90 * PATIENCE) as response:
                ids, result = json.load(response)
        except OSError as error:
            raise AssertionError(shop.log()[-6000:]) from error
        if kind == "fan-out":
            sent.extend(result)
        else:
            assert result == ([number, -number] if kind == "group" else number)
            sent.extend(ids)

    def connections():
        node = "rabbitmq_node" in request.fixturenames and request.getfixturevalue("rabbitmq_node")[1]
        return len(client.client_list()) + (int(node("eval", "length(rabbit_networking:connections()).")) if node else 0)

    def runs():
        return Counter(id for id in (shop.folder / "ran").read_text().split() if id in sent)

    with shop.worker("--pool=gevent", "--concurrency=4", "--queues=default", "--without-mingle"), web, ThreadPoolExecutor(4) as users:
        wait_for("the server", lambda: is_listening(port), seconds=90, why=shop.log)
        list(users.map(visit, range(REQUESTS // 2)))
        before = connections()
        list(users.map(visit, range(REQUESTS)))
        # A pool may still grow to its peak.
        assert connections() - before < REQUESTS // 4

        for kind in ("loop", "large-group"):
            (shop.folder / "busy").touch()
            busy = [users.submit(visit, number, kind) for number in range(2)]
            try:
                wait_for("the bulk senders", lambda: len(list(shop.folder.glob("sending*"))) == 2, why=shop.log)
                for number in range(3):
                    visit(number, "one")
            finally:
                for file in (shop.folder / "busy", *shop.folder.glob("sending*")):
                    file.unlink()
            for sender in busy:
                sender.result()
        wait_for("the runs", lambda: len(runs()) == len(sent))
    assert runs() == dict.fromkeys(sent, 1)
