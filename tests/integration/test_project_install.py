"""A project is installed in place, as its team's tools do it, with its entry points and its version from Git."""

import subprocess
import sys

import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import installer
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.answers import Answers

from support.build_site import write
from support.private_server import commit
from support.targets import slow_cases

PROJECT = """
[build-system]
{build}
[project]
name = "shop"
dynamic = ["version"]
dependencies = ["celery==5.4.0"]
[project.entry-points."shop.plugins"]
billing = "shop.billing"
{tool}
"""
BACKENDS = {
    "setuptools": {
        "build": 'requires = ["setuptools", "setuptools-scm"]\nbuild-backend = "setuptools.build_meta"',
        # A wheel built from this configuration would lack the subpackage.
        "tool": '[tool.setuptools_scm]\n[tool.setuptools.packages.find]\nwhere = ["src"]\ninclude = ["shop"]',
    },
    "hatch": {
        "build": 'requires = ["hatchling", "hatch-vcs"]\nbuild-backend = "hatchling.build"',
        "tool": '[tool.hatch.version]\nsource = "vcs"',
    },
    "pdm": {"build": 'requires = ["pdm-backend"]\nbuild-backend = "pdm.backend"', "tool": '[tool.pdm.version]\nsource = "scm"'},
}
SHOW = "from importlib import metadata as m; print(m.version('shop'), *(e.load().RATE for e in m.entry_points(group='shop.plugins')))"


@pytest.mark.parametrize("backend", ["setuptools", *slow_cases("hatch", "pdm")])
def test_project_is_installed_in_place_with_its_version_from_git(tmp_path, backend):
    files = {
        "pyproject.toml": PROJECT.format(**BACKENDS[backend]),
        "requirements.txt": "celery==5.7.0\n",
        "src/shop/__init__.py": "",
        "src/shop/billing/__init__.py": "RATE = 2\n",
        "src/shop/jobs.py": "from celery import Celery\napp = Celery()\n",
    }
    source = write(tmp_path / "shop", files)
    git = "git init -q && git add . && git -c user.name=test -c user.email=test@localhost commit -qm First && git tag v1.2.3"
    subprocess.run(["sh", "-c", git], cwd=source, check=True)
    (tmp_path / "work").mkdir()

    found = installer.install(str(source), tmp_path / "work", Answers(python=f"3.{sys.version_info.minor}", is_lab=True))

    assert (found.failure, found.build_error) == (None, "")
    assert subprocess.check_output([found.venv / "bin/python", "-I", "-c", SHOW], text=True).split() == ["1.2.3", "2"]


@pytest.mark.slow
@pytest.mark.parametrize("table", ["force-include", *slow_cases("sources")])
def test_files_that_hatch_moves_into_the_package_are_installed(tmp_path, table):
    build = 'requires = ["hatchling"]\nbuild-backend = "hatchling.build"'
    tool = '[tool.hatch.version]\npath = "shop/__init__.py"\n[tool.hatch.build.targets.wheel]\ninclude = ["shop", "rates"]\n'
    files = {
        "pyproject.toml": PROJECT.format(build=build, tool=f'{tool}{table} = {{"rates" = "shop/billing"}}'),
        "requirements.txt": "celery==5.7.0\n",
        "rates/__init__.py": "RATE = 2\n",
        "shop/__init__.py": "__version__ = '1.0'\n",
        "shop/jobs.py": "from celery import Celery\napp = Celery()\n",
    }
    source = write(tmp_path / "shop", files)
    (tmp_path / "work").mkdir()

    found = installer.install(str(source), tmp_path / "work", Answers(python=f"3.{sys.version_info.minor}", is_lab=True))

    assert (found.failure, found.build_error) == (None, "")
    assert subprocess.check_output([found.venv / "bin/python", "-I", "-c", SHOW], text=True).split() == ["1.0", "2"]


def installed(tmp_path, name, files):
    source = write(tmp_path / name, {"requirements.txt": "celery==5.7.0\n", **files})
    commit(source)
    (tmp_path / "work").mkdir()
    found = installer.install(str(source), tmp_path / "work", Answers(python=f"3.{sys.version_info.minor}", is_lab=True))
    assert (found.failure, found.build_error) == (None, "")
    return lambda code: subprocess.check_output([found.venv / "bin/python", "-I", "-c", code], stderr=subprocess.STDOUT, text=True).strip()


JOBS = "from celery import Celery\napp = Celery()\n"


@pytest.mark.slow
def test_project_that_names_its_own_directory_is_built_under_that_name(tmp_path):
    build = '[build-system]\nrequires = ["poetry-core"]\nbuild-backend = "poetry.core.masonry.api"\n'
    project = '[tool.poetry]\nname = "shop"\nversion = "1"\npackages = [{include = "server", from = ".."}]\n'

    python = installed(tmp_path, "server", {"pyproject.toml": build + project, "__init__.py": "", "jobs.py": JOBS})

    assert python("import server.jobs, importlib.metadata as m; print(m.version('shop'))") == "1"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("backend", "table"),
    [
        ("pdm", '[tool.pdm.build]\neditable-backend = "editables"'),
        *slow_cases(("hatch", "[tool.hatch.build]\ndev-mode-exact = true")),
    ],
)
def test_unimportable_in_place_installation_falls_back_to_a_wheel(tmp_path, backend, table):
    project = PROJECT.format(**BACKENDS[backend]) + table

    python = installed(tmp_path, "shop", {"pyproject.toml": project, "src/shop/__init__.py": "", "src/shop/jobs.py": JOBS})

    assert python("import shop.jobs; print(shop.__name__)") == "shop"


@pytest.mark.slow
def test_project_whose_package_is_named_src_stays_in_place(tmp_path):
    project = PROJECT.format(**BACKENDS["hatch"]) + '[tool.hatch.build.targets.wheel]\npackages = ["src"]'
    files = {"pyproject.toml": project, "src/__init__.py": "", "src/shop/__init__.py": "", "src/shop/jobs.py": JOBS}

    python = installed(tmp_path, "shop", files)

    assert python("import src.shop.jobs; print(src.__file__)").endswith("/app/src/__init__.py")


@pytest.mark.slow
def test_pbr_gets_the_version_from_git(tmp_path):
    files = {
        "setup.py": "import setuptools\nsetuptools.setup(setup_requires=['pbr'], pbr=True)\n",
        "setup.cfg": "[metadata]\nname = shop\n[files]\npackages = shop\n",
        "shop/__init__.py": JOBS,
    }

    assert installed(tmp_path, "shop", files)("import importlib.metadata as m; print(m.version('shop'))") in ("1", "1.0.0")
