"""After an outage of the result backend and a takeover, generated cases end as in an undisturbed run on plain Celery.

Each test is a round of 100 cases (runtime/tests/parity/generated_outages.py), under its own CONDITIONS. `TEST_SEED` chooses the cases and
the conditions, and `TEST_CASES` the number of cases for each pair of a broker and a result backend.
"""

import json
import math
import os
import random
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import psycopg2
import pytest

from celery_platform._core.layout import OUTCOMES
from celery_platform._results import storing
from support.brokers import lasting_redis
from support.differential import Scenario, observe_both, undeclared_differences
from support.mariadb import MariaDB
from support.ports import free_port
from support.postgres import Postgres
from support.targets import require, slow_cases

SEED = int(os.environ.get("TEST_SEED", "1"))
CASES_PER_ROUND, SAMPLE, MANY = 100, 100, 200
#: The pairs of a broker and a result backend that CI runs, and all pairs.
SAMPLED = [("redis", "mariadb")]
PAIRS = [("redis", "redis"), *SAMPLED, ("rabbitmq", "postgresql"), ("rabbitmq", "redis"), ("rabbitmq", "mariadb"), ("redis", "postgresql")]
CONDITIONS = {
    "outage": ["short", "long"],
    "takeover": ["during the outage", "after the outage"],
    "rate_limit": [False, True],
    "annotations": [False, True],
    "routes": [False, True],
    "prefetch": [1, 8],
    "acks_late": [False, True],
    "publish_signals": [False, True],
}


def rounds():
    sample, many = (math.ceil(int(os.environ.get("TEST_CASES", count)) / CASES_PER_ROUND) for count in (SAMPLE, MANY))
    quick = [(*pair, number) for pair in SAMPLED for number in range(sample)]
    every = [(*pair, number) for pair in PAIRS for number in range(many)]
    return [*quick, *slow_cases(*(case for case in every if case not in quick))]


def conditions_of(pair, number):
    """Return a round's conditions. Two neighbours, among the rounds of a pair or among PAIRS, have opposite values of each condition."""
    position = PAIRS.index(pair)
    generator = random.Random(f"{SEED} {position // 2} {number // 2}")
    return {name: generator.sample(values, 2)[(position + number) % 2] for name, values in CONDITIONS.items()}


class PostgresDatabases(Postgres):
    def create_database(self, name):
        connection = psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres")
        connection.autocommit = True
        connection.cursor().execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
        connection.cursor().execute(f"CREATE DATABASE {name}")
        connection.close()
        return {"ENGINE": "django.db.backends.postgresql", "NAME": name, "USER": "postgres", "HOST": "127.0.0.1", "PORT": self.port}


class Redis(ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.port = folder, free_port()

    def start(self):
        self.enter_context(lasting_redis(self.port, self.folder))

    def stop(self):
        self.close()


@contextmanager
def running(kind):
    # PostgreSQL's user cannot enter pytest's directories.
    with tempfile.TemporaryDirectory() as folder:
        server = kind(folder)
        server.start()
        try:
            yield server
        finally:
            server.stop()


@pytest.fixture(scope="module")
def database_servers():
    """Return a function that returns the servers of plain Celery and of the runtime. Each side has its own, because one is stopped."""
    servers = {}

    def start(results):
        package, kind = {"mariadb": ("mariadb-server", MariaDB), "postgresql": ("postgresql", PostgresDatabases)}[results]
        require(package)
        if results not in servers:
            servers[results] = stack.enter_context(running(kind)), stack.enter_context(running(kind))
        return servers[results]

    with ExitStack() as stack:
        yield start


@contextmanager
def outage_on_request(server, folder):
    """Stop a server and start it again when the scenario in a folder asks for that. The server runs when the block ends."""
    has_ended = threading.Event()

    def follow():
        requests = folder / "backend.notes"
        for state, change in (("down", server.stop), ("up", server.start)):
            while not has_ended.wait(0.05) and not (requests.exists() and state in requests.read_text()):
                pass
            change()
            with (folder / "backend is.notes").open("a") as file:
                print(json.dumps(state), file=file)

    with ThreadPoolExecutor() as pool:
        following = pool.submit(follow)
        try:
            yield
        finally:
            has_ended.set()
            following.result()


def test_runtime_defines_the_errback_wait_that_the_scenario_overrides():
    assert storing.ERRBACK_WAIT > 0


@pytest.mark.parametrize(("broker", "results", "number"), rounds())
def test_disturbed_cases_match_plain_celery(broker, results, number, database_servers, site, redis_url, request, monkeypatch):
    conditions = conditions_of((broker, results), number)
    backend = "redis" if results == "redis" else "django-db"
    print(conditions)
    monkeypatch.setenv("PROBE_SEED", f"{SEED} {broker} {results} {number}")
    monkeypatch.setenv("PROBE_CONDITIONS", json.dumps(conditions))
    monkeypatch.setenv("PROBE_RESULTS", backend)
    site.environment["PROBE_OUTCOME_QUEUE"] = OUTCOMES
    with ExitStack() as stack:
        if results == "redis":
            server = stack.enter_context(running(Redis))
            result_backend, plain_variables = f"redis://127.0.0.1:{server.port}/1", {}
        else:
            plain_server, server = database_servers(results)
            result_backend, plain_variables = backend, {"PROBE_DATABASE": json.dumps(plain_server.create_database("results"))}
            site.environment["PROBE_DATABASE"] = json.dumps(server.create_database("results"))
        settings = {"result_backend": result_backend}
        scenario = Scenario("generated_outages", queues=("default", "routed"), settings=settings, plain_variables=plain_variables)
        stack.enter_context(outage_on_request(server, site.folder / "runtime"))

        plain, runtime = observe_both(scenario, broker, site, redis_url, request)

    expected, application = plain.pop("application"), runtime.pop("application")
    assert not any(expected.values())
    assert len(plain) == CASES_PER_ROUND
    report = [f"{name}: {value}" for name, value in application.items() if value]
    report += undeclared_differences(site, conditions | {"broker": broker, "results": backend}, plain, runtime)
    assert not report, "\n".join([str(conditions), *report])
