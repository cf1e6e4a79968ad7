"""The parts of `make test-all` cover every test, and run again only when their inputs change."""

import ast
import re
import runpy
import shutil
import subprocess
import sys

import pytest

from support import REPOSITORY

PARTS = runpy.run_path(str(REPOSITORY / "tests/run_part.py"))["TABLE"]["parts"]
COMMANDS = " ".join(part["command"] for part in PARTS.values())
TABLE = """
[inputs]
tools = ["Makefile"]
[parts.one]
command = "echo ran; test ! -e broken"
inputs = ["roles", "docs/executed.md"]
"""


def test_every_scenario_and_e2e_file_is_in_a_part():
    assert set(re.findall(r"(\w+):(?:bookworm|trixie)", COMMANDS)) == {
        file.parent.name for file in REPOSITORY.glob("molecule/*/molecule.yml")
    }
    selected = {file for pattern in re.findall(r"tests/e2e/\S+\.py", COMMANDS) for file in REPOSITORY.glob(pattern)}
    assert selected == set(REPOSITORY.glob("tests/e2e/test_*.py"))


@pytest.mark.parametrize("file", sorted(REPOSITORY.glob("molecule/lab/tests/test_*.py")), ids=lambda file: file.name)
def test_lab_module_is_in_exactly_one_part(file):
    markers = [node.attr for node in ast.walk(ast.parse(file.read_text())) if getattr(node, "attr", "").startswith("lab_")]

    assert [COMMANDS.count(marker) for marker in markers] == [1]


@pytest.fixture
def run_part(tmp_path):
    for name in ("Makefile", "roles/tasks.yml", "roles/README.md", "docs/executed.md", "docs/other.md", "tests/parts.toml"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(TABLE)
    shutil.copy(REPOSITORY / "tests/run_part.py", tmp_path / "tests")
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)

    def run(**environment):
        command = [sys.executable, tmp_path / "tests/run_part.py", "one"]
        done = subprocess.run(command, env={"PATH": "/usr/bin:/bin"} | environment, text=True, capture_output=True)
        return "ran" in done.stdout.splitlines(), done.returncode

    return run


@pytest.mark.parametrize(
    ("changed", "runs"),
    [
        ("docs/other.md", False),
        ("roles/README.md", False),
        ("docs/executed.md", True),
        ("roles/tasks.yml", True),
        ("roles/new.yml", True),
        ("Makefile", True),
    ],
)
def test_part_runs_again_only_after_an_input_changed(tmp_path, run_part, changed, runs):
    assert run_part() == (True, 0)
    (tmp_path / changed).write_text("changed")

    assert run_part() == (runs, 0)


def test_failed_part_is_not_recorded_as_passed(tmp_path, run_part):
    assert run_part() == (True, 0)
    (tmp_path / "broken").touch()

    assert [run_part(FORCE="yes"), run_part()] == [(True, 1), (True, 1)]


@pytest.mark.parametrize(
    ("cases", "status"),
    [
        ("<testcase/>", 0),
        ("", 1),
        ("<testcase><skipped/></testcase>", 1),
        ("<testcase/><testcase><skipped/></testcase>", 1),
        ("<testcase><failure/></testcase>", 1),
    ],
)
def test_scenario_passes_only_if_all_its_tests_ran_and_passed(tmp_path, cases, status):
    (tmp_path / "junit.xml").write_text(f"<testsuites><testsuite>{cases}</testsuite></testsuites>")

    assert subprocess.run([sys.executable, REPOSITORY / "molecule/report.py", tmp_path / "junit.xml"]).returncode == status
