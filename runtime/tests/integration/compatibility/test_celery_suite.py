"""Celery's own tests of tasks and of the canvas give the same results with and without the runtime, except for the tests listed here."""

import os
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from support import REPOSITORY, celery_source
from support.brokers import virtual_host
from support.sentinels import Servers

pytestmark = pytest.mark.nightly

FILES = ("t/integration/test_tasks.py", "t/integration/test_canvas.py")
TIMEOUT = 2400
#: The arguments of pip for each version of Celery, and a number of its tests that must pass.
VERSIONS = {"5.5": (["-r", str(REPOSITORY / "tests/requirements-celery-5.5.txt")], 150), "newest": ([], 250)}
SEES_STARTED = "It expects RETRY after PENDING, and can see STARTED in between. docs/reference/compatibility.md declares that state"
RESETS_LATE = "It resets a flag after publishing, by which time the worker can have set it"
SUBSCRIBES_LATE = "It expects a subscription before the result is awaited. docs/reference/compatibility.md declares the difference"
CLEARS_STAMPS = "It lifts a revoke by clearing a private variable of its worker, and the stored revoke still applies"
CREATES_QUEUE = "It publishes to an undeclared queue. docs/reference/compatibility.md declares the error"
#: Tests that pass on plain Celery and may fail on the runtime, with the reason.
EXPECTED = {
    "test_chain::test_chain_of_chain_with_a_single_task": CREATES_QUEUE,
    "test_tasks::test_revoked_by_headers_simple_canvas": CLEARS_STAMPS,
    "test_tasks::test_retry": SEES_STARTED,
    "test_tasks::test_retry_with_unpickleable_exception": SEES_STARTED,
    "test_task_replacement::test_replaced_task_nesting_level_0": RESETS_LATE,
    "test_task_replacement::test_replaced_task_nesting_level_1": RESETS_LATE,
    "test_task_redis_result_backend::test_asyncresult_forget_cancels_subscription": SUBSCRIBES_LATE,
    "test_task_redis_result_backend::test_asyncresult_get_cancels_subscription": SUBSCRIBES_LATE,
}


def run_suite(python, report, broker_url, redis_port, *, runtime):
    results = f"redis://127.0.0.1:{redis_port}/0"
    environment = {"TEST_BROKER": broker_url, "TEST_BACKEND": results, "REDIS_HOST": "127.0.0.1", "REDIS_PORT": str(redis_port)}
    environment["PYTHONPATH"] = f"{report.parent}:{REPOSITORY}/tests"
    if runtime:
        settings = {"APPLICATION": "t:app", "BROKER_URL": broker_url, "RESULT_BACKEND": results}
        settings |= {"QUEUES": '["celery"]', "DEFAULT_QUEUE": "celery"}
        environment |= {f"CELERY_PLATFORM_{name}": value for name, value in settings.items()}
    plugin = ["-p", "support.celery_suite"] if runtime else []
    command = [python, "-m", "pytest", *plugin, "-p", "no:cacheprovider", "--tb=short", "-v", f"--junitxml={report}", *FILES]
    with report.with_suffix(".txt").open("w") as log:
        subprocess.run(command, cwd=report.parent, env=os.environ | environment, stdout=log, stderr=log, timeout=TIMEOUT)
    return celery_source.outcomes(report)


@pytest.mark.parametrize("broker", ["redis", "rabbitmq"])
@pytest.mark.parametrize("version", VERSIONS)
def test_results_match_plain_celery(version, broker, tmp_path, request):
    pins, least_passed = VERSIONS[version]
    # The cases run at the same time, so they cannot share an installation.
    folder = celery_source.FOLDER / f"{broker}-{version}"
    python = celery_source.install(folder, *pins)
    with Servers(tmp_path) as servers, ExitStack() as stack, ThreadPoolExecutor() as pool:
        runs = []
        for side in ("plain", "runtime"):
            port = servers.redis()
            url = f"redis://127.0.0.1:{port}/0"
            if broker == "rabbitmq":
                url = stack.enter_context(virtual_host(*request.getfixturevalue("rabbitmq_node")))[0]
            report = folder / f"{side}.xml"
            runs.append(pool.submit(run_suite, python, report, url, port, runtime=side == "runtime"))
        plain, runtime = (run.result() for run in runs)

    different = {name: (outcome, runtime.get(name)) for name, outcome in plain.items() if outcome != runtime.get(name)}
    print(f"plain: {Counter(plain.values())}", f"runtime: {Counter(runtime.values())}", *different.items(), sep="\n")
    assert Counter(plain.values())["passed"] > least_passed
    assert {name for name, (outcome, _) in different.items() if outcome == "passed"} <= EXPECTED.keys()
