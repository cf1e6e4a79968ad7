"""How the Makefile installs its tools."""

from __future__ import annotations

import os
import subprocess

import pytest

from helpers import REPOSITORY


@pytest.mark.parametrize(("forbidden", "option"), [("1", "--compile"), ("", "--no-compile")])
def test_pip_compiles_modules_where_python_may_not_keep_bytecode(forbidden: str, option: str) -> None:
    environment = {"PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": forbidden}
    command = ["make", "--dry-run", "--always-make", ".venv/test", ".venv/drill"]
    planned = subprocess.run(command, cwd=REPOSITORY, env=environment, check=True, capture_output=True, text=True).stdout

    assert {option in line.split() for line in planned.splitlines() if "pip install" in line} == {True}
