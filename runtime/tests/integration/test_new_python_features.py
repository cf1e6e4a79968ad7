"""Applications that use deferred annotations and the fork server of Python 3.14, and the lazy imports and UTF-8 mode of 3.15."""

import json
import sys

import pytest

from support.sites import cli, wait_for

pytestmark = pytest.mark.skipif(sys.version_info < (3, 15), reason="needs Python 3.15")

ANNOTATED = """
from typing import TYPE_CHECKING
from celery import Celery, shared_task
from celery.app.log import Logging
if TYPE_CHECKING:
    from collections.abc import Sequence

class OwnLogging(Logging):
    def setup_logging_subsystem(self, loglevel: Sequence | None = None, *args, **options) -> Sequence:
        return super().setup_logging_subsystem(loglevel, *args, **options)

def create_app() -> Sequence:
    return Celery("shop", log=OwnLogging)

@shared_task(name="total", bind=True, autoretry_for=[KeyError])
def total(self, prices: Sequence[int], tenant: Sequence = "first") -> Sequence:
    return sum(prices)

@shared_task(name="later")
async def later(prices: Sequence[int]) -> Sequence:
    return sum(prices)
"""
LAZY = """
from celery import Celery
lazy import reports
lazy from reports import summary

app = Celery("shop")

@app.task(name="call")
def call():
    return [summary(1), summary.apply([2]).result]
"""
REPORTS = """
from celery import shared_task

@shared_task(name="summary")
def summary(number):
    return number + 1
"""
PROCESSES = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from celery import Celery

app = Celery("shop")

@app.task(name="echo")
def echo(text):
    with open("text", "w") as file:
        file.write(text)
    print(text)
    return text

def send(text):
    return echo.delay(text).id

@app.task(name="delegate")
def delegate(text):
    with ProcessPoolExecutor(1) as pool:
        return multiprocessing.get_start_method(), pool.submit(send, text).result()
"""


@pytest.fixture(autouse=True)
def _servers(site, redis_url):
    site.set(broker_url=f"{redis_url}/0", result_backend=f"{redis_url}/1", queues='["default"]')
    # A fork would keep the start method, the encoding and the import mode of the process that it comes from.
    site.may_fork = False


def described(site):
    """Run the check of a deploy's first host, and return its description of the release."""
    output = cli(site, "check", "--answer").stdout
    (answer,) = (line for line in output.splitlines() if line.startswith("{"))
    return json.loads(answer)["celery-platform"]


def test_annotations_for_type_checkers_are_not_evaluated(site):
    site.write(ANNOTATED)
    site.set(application="shop:create_app", concurrency_limits=json.dumps({"total": {"slots": 1, "per": "tenant"}}))

    signatures = described(site)["signatures"]

    assert signatures["total"] == [["prices", "POSITIONAL_OR_KEYWORD", False], ["tenant", "POSITIONAL_OR_KEYWORD", True]]
    app = site.producer()
    with site.worker("--without-mingle"):
        assert [app.send_task(name, [[1, 2]]).get(30) for name in ("total", "later")] == [3, 3]


@pytest.mark.slow
def test_lazily_imported_tasks_are_unknown_to_both_the_check_and_the_worker(site):
    site.write(LAZY)
    (site.folder / "reports.py").write_text(REPORTS)

    assert "summary" not in described(site)["tasks"]

    app = site.producer()
    with site.worker("--without-mingle"):
        assert app.send_task("call").get(30) == [2, 3]
        id = app.send_task("summary", [1]).id
        wait_for("the dead letter", lambda: id in cli(site, "dead-letters", "list", "--json").stdout, why=site.log)


def test_lazily_imported_tasks_run_if_the_application_includes_their_module(site):
    site.write(LAZY.replace('Celery("shop")', 'Celery("shop", include=["reports"])'))
    (site.folder / "reports.py").write_text(REPORTS)

    assert "summary" in described(site)["tasks"]

    with site.worker("--without-mingle"):
        assert site.producer().send_task("summary", [1]).get(30) == 2


@pytest.mark.parametrize("name", ["store", "store:app", "store.app"])
def test_application_is_found_behind_a_lazy_import(site, name):
    site.write(PROCESSES)
    (site.folder / "store.py").write_text("lazy from shop import app\n")
    site.set(application=name)

    assert "echo" in described(site)["tasks"]


def test_worker_runs_if_all_imports_are_lazy(site):
    site.write(PROCESSES)
    site.environment["PYTHON_LAZY_IMPORTS"] = "all"

    assert "echo" in described(site)["tasks"]

    with site.worker("--without-mingle"):
        assert site.producer().send_task("echo", ["text"]).get(30) == "text"


@pytest.mark.parametrize("pool", ["threads", "solo"])
def test_child_of_the_fork_server_sends_text_to_the_deployment_without_a_locale(site, pool):
    site.write(PROCESSES)
    site.environment["LC_ALL"] = "C"
    app = site.producer()

    with site.worker("--without-mingle", f"--pool={pool}"):
        method, id = app.send_task("delegate", ["سلام 日本"]).get(60)
        assert (method, app.AsyncResult(id).get(30)) == ("forkserver", "سلام 日本")

    assert (site.folder / "text").read_bytes() == "سلام 日本".encode()
