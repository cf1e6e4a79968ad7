"""Commands of `celery-stack` keep their released exit statuses and JSON fields. tests/api/stack_api.py lists the commands."""

import subprocess
import sys

import pytest

from support import REPOSITORY
from support.targets import slow_cases

pytestmark = pytest.mark.needs("redis-server")

API = REPOSITORY / "tests/api"
#: No release had these. They show that both checks can fail.
CONTROLS = ["exit-status status --misspelled -> 0", "json-field status --json -> .queue"]


@pytest.mark.parametrize("command", ["status", *slow_cases("")], ids=["status", "all"])
def test_released_output_is_unchanged(tmp_path, command):
    lines = [line for file in API.glob("releases/*.txt") for line in file.read_text().splitlines()]
    chosen = [line for line in lines if line.startswith((f"exit-status {command}", f"json-field {command}"))]
    assert chosen
    (tmp_path / "names.txt").write_text("\n".join(chosen + CONTROLS))

    missing = subprocess.check_output([sys.executable, API / "snapshot.py", "missing", tmp_path / "names.txt"], text=True)

    assert missing.splitlines() == CONTROLS
