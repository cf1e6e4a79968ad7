"""Every test belongs to exactly one suite, and a suite passes only if all its tests ran and passed."""

import re
import runpy
import shutil
import subprocess
import sys

import pytest

from support import REPOSITORY

RUNNER = runpy.run_path(str(REPOSITORY / "tests/run_suite.py"))
SUITES = RUNNER["SUITES"]
TABLE = """
[first]
scenarios = ["broken:trixie", "NAME=value working:trixie"]
aliases = ["both"]
[second]
scenarios = ["working:bookworm"]
aliases = ["both"]
"""
MOLECULE_RUN = """#!/bin/sh
echo ran $1 $TEST_ALL $NAME
test $1 != broken:trixie
"""


def selected_files(name):
    def below(directories):
        return {file for directory in directories for file in (REPOSITORY / directory).rglob("test_*.py")}

    arguments = RUNNER["selection"](name)
    ignored = [argument.removeprefix("--ignore=") for argument in arguments if argument.startswith("--")]
    scenarios = [f"molecule/{re.search(r'([a-z_]+):', scenario)[1]}/tests" for scenario in SUITES[name].get("scenarios", ())]
    return below(argument for argument in arguments if not argument.startswith("--")) - below(ignored) | below(scenarios)


def test_every_test_file_is_in_exactly_one_suite():
    files = [file for root in ("tests", "runtime/tests", "molecule") for file in (REPOSITORY / root).rglob("test_*.py")]

    assert sorted(file for name in SUITES for file in selected_files(name)) == sorted(files)


def test_manual_lists_every_suite():
    section = (REPOSITORY / "docs/development/testing.md").read_text().partition("\n## Suites\n")[2].partition("\n## ")[0]

    assert re.findall(r"(?m)^\| `([a-z-]+)` ", section) == list(SUITES)


@pytest.mark.parametrize(
    ("name", "ran", "status"),
    [
        ("second", ["working:bookworm yes"], 0),
        ("both", ["broken:trixie yes", "working:trixie yes value", "working:bookworm yes"], 1),
        ("unknown", [], 1),
    ],
)
def test_runner_continues_after_a_failure_and_reports_it(tmp_path, name, ran, status):
    for file, text in {"tests/suites.toml": TABLE, "molecule/run": MOLECULE_RUN}.items():
        (tmp_path / file).parent.mkdir()
        (tmp_path / file).write_text(text)
    (tmp_path / "molecule/run").chmod(0o755)
    runner = shutil.copy(REPOSITORY / "tests/run_suite.py", tmp_path / "tests")

    done = subprocess.run([sys.executable, runner, name], env={"PATH": "/usr/bin:/bin"}, text=True, capture_output=True)

    assert (re.findall(r"(?m)^ran (.+)", done.stdout), done.returncode) == (ran, status)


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
