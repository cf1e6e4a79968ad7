"""Commands of `celery-stack` have the exit statuses and JSON fields that the manual lists."""

import subprocess
import sys

import pytest

from api.public_names import CURRENT, SAMPLED
from support import REPOSITORY
from support.targets import slow_cases

pytestmark = pytest.mark.needs("redis-server")


@pytest.mark.parametrize("command", ["status", *slow_cases("")], ids=["status", "all"])
def test_output_has_the_listed_fields(command):
    beginnings = tuple(f"{kind} {command}" for kind in SAMPLED)
    listed = {line for line in CURRENT.read_text().splitlines() if line.startswith(beginnings)}

    found = subprocess.check_output([sys.executable, REPOSITORY / "tests/api/public_names.py", "--samples", command], text=True)

    assert listed
    assert listed - set(found.splitlines()) == set()
