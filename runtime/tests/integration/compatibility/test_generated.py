"""Generated tasks and workflows (runtime/tests/parity/generated.py) behave as on plain Celery, except as differences.toml declares.

`TEST_SEED` chooses the cases, and `TEST_CASES` their number.
"""

import json
import os
import re
from collections import Counter
from itertools import product

import pytest

from support.differential import Scenario, compare_case, observe_both
from support.targets import slow_cases

SEED = int(os.environ.get("TEST_SEED", "1"))
SAMPLE, MANY = 100, 1000


@pytest.mark.parametrize(
    ("broker", "results", "count"),
    [
        ("redis", "redis", SAMPLE),
        ("rabbitmq", "django-db", SAMPLE),
        *slow_cases(*product(("redis", "rabbitmq"), ("redis", "django-db"), [MANY])),
    ],
)
def test_generated_cases_match_plain_celery(broker, results, count, site, redis_url, request, monkeypatch):
    count = int(os.environ.get("TEST_CASES", count))
    # Each combination tries other cases.
    monkeypatch.setenv("PROBE_SEED", f"{SEED} {broker} {results} {count}")
    monkeypatch.setenv("PROBE_CASES", str(count))
    monkeypatch.setenv("PROBE_RESULTS", results)
    settings = {"result_backend": results} if results == "django-db" else {}
    scenario = Scenario("generated", settings=settings, timeout=400 + count)

    plain, runtime = observe_both(scenario, broker, site, redis_url, request)

    assert (plain.pop("queue"), runtime.pop("queue")) == (0, 0)
    assert len(plain) == len(runtime) == count
    verdicts, undeclared = Counter(), []
    for text in plain:
        case = json.loads(text) | {"broker": broker, "results": results}
        rows = compare_case(case, plain[text], runtime[text])
        verdicts.update({row.verdict for row in rows} or {"same"})
        if failed := [f"    {row}" for row in rows if not row.passes]:
            undeclared += [", ".join(map(str, json.loads(text).values())), *failed]
            print(*re.findall(rf"(?m)^\S.*-{case['number']}\].*", (site.folder / "runtime/one.log").read_text()), sep="\n")
    print(*(f"{number} {verdict}" for verdict, number in verdicts.most_common()), sep="\n")
    assert not undeclared, "\n".join(["observation | verdict | plain Celery | runtime", *undeclared])
