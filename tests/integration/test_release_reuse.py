"""Releases with the same dependencies share them. The builds use real virtual environments, pip and uv."""

from __future__ import annotations

import itertools
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import build_packages, kept_archive, shared_environment
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.build_errors import BuildError
from ansible_collections.celery_platform.stack.plugins.module_utils.formats.release_files import KEPT_ARCHIVE

from support.build_site import BACKEND, UV, Site, borrow_pip, offline_site, project, write
from support.private_server import commit, serve
from support.targets import only_in_test_all, slow_cases

REQUIREMENTS = "tool==1.0\n"
EDITS = itertools.count(2)
TOOL = {
    "tool_cli.py": "import sys\ndef main():\n    print(sys.prefix, main.__code__.co_filename)\n",
    "tool-1.0.dist-info/entry_points.txt": "[console_scripts]\ntool = tool_cli:main\n",
    "common.py": "owner = 'tool'\n",
}


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    site.wheel("tool", "1.0", files=TOOL)
    return site


@pytest.fixture
def apt_installs(monkeypatch: pytest.MonkeyPatch) -> list[list[str]]:
    """Record the requests to install Debian packages, instead of changing this machine."""
    calls: list[list[str]] = []
    monkeypatch.setattr(build_packages, "install", lambda names, record: calls.append(list(names)))
    return calls


def deploy(site: Site, requirements: str = REQUIREMENTS, **options: Any) -> Path:
    """Change one line of the application, and return the new release."""
    write(site.source, {"shop.py": f"x = {next(EDITS)}\n"})
    assert site.build(requirements, **options) == []
    return site.release


def installed(release: Path, name: str = "tool_cli.py") -> Path:
    return next(release.glob("venv/lib/*/site-packages")) / name


def shares(one: Path, other: Path) -> bool:
    return installed(one).samefile(installed(other))


def package(name: str, version: str, *needs: str, files: tuple[str, ...] = (), builder: str = "client") -> dict[str, str]:
    """Return a project whose build needs a package from the index."""
    found = project(name, version, *needs, scripts=f"files = {list(files)}\n")
    pyproject = found["pyproject.toml"].replace("requires = []", f'requires = ["{builder}"]')
    return {"pyproject.toml": pyproject, "backend.py": f"import {builder}\n{BACKEND}"}


def test_code_change_needs_no_index_and_no_build_packages(site: Site, apt_installs: list[list[str]]) -> None:
    first = deploy(site, packages=["gcc"])
    shutil.rmtree(site.index)
    write(site.source, {"src/inner.py": ""})

    second = deploy(site, f"# A comment moves the line.\n{REQUIREMENTS}", packages=["gcc"], python_path=["src"])

    assert shares(first, second)
    assert (apt_installs, site.messages) == ([["gcc"]], [])
    for release in (first, second):
        assert kept_archive.read(release / KEPT_ARCHIVE, "app/shop.py") == {"app/shop.py": (release / "app/shop.py").read_text()}
    assert installed(second, "application.pth").read_text() == f"{second}/app/src\n{second}/app\n"
    assert installed(first, "application.pth").read_text() == f"{first}/app\n"
    bytecode = [next(installed(release, "__pycache__").glob("tool_cli.*.pyc")) for release in (first, second)]
    assert bytecode[0].samefile(bytecode[1])

    # The shared files must survive when pruning removes the releases that they came from.
    shutil.rmtree(first)
    third = deploy(site, packages=["gcc"])
    shutil.rmtree(second)
    assert subprocess.check_output([third / "venv/bin/tool"], text=True).split() == [f"{third}/venv", str(installed(third))]
    assert str(first) not in (third / "venv/bin/activate").read_text()
    assert bytecode[0].name in os.listdir(installed(third, "__pycache__"))


@pytest.mark.parametrize("damage", ["interrupted", "modified", "removed", "truncated record", "earlier version"])
@only_in_test_all
def test_incomplete_or_changed_environment_is_not_reused(site: Site, damage: str) -> None:
    first = deploy(site, uv=UV)
    {
        "interrupted": (first / ".complete").unlink,
        "modified": lambda: installed(first, "common.py").write_text("owner = 'hand'\n"),
        "removed": installed(first, "common.py").unlink,
        "truncated record": lambda: (first / shared_environment.RECORD).write_text(""),
        "earlier version": (first / shared_environment.RECORD).unlink,
    }[damage]()

    assert not shares(first, deploy(site, uv=UV))
    assert site.python("import common; print(common.owner)") == "tool"
    assert ["common.py' was modified or removed" in message for message in site.messages] == [True] * (damage in ("modified", "removed"))


@only_in_test_all
def test_package_that_was_added_by_hand_is_not_inherited(site: Site) -> None:
    first = deploy(site, uv=UV)
    installed(first, "debugger.py").touch()

    assert shares(first, deploy(site, uv=UV))
    assert not installed(site.release, "debugger.py").exists()


def test_new_build_id_installs_the_dependencies_again(site: Site) -> None:
    first = deploy(site, uv=UV)
    site.wheel("queue", "5.7.1")
    assert (shares(first, deploy(site, uv=UV)), site.version("queue")) == (True, "5.7")

    site.build(REQUIREMENTS, uv=UV, build_id="2")
    assert (shares(first, site.release), site.version("queue")) == (False, "5.7.1")


@only_in_test_all
def test_files_are_copied_if_the_file_system_refuses_links(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: object, **options: object) -> None:
        raise PermissionError

    first = deploy(site, uv=UV)
    shutil.rmtree(site.index)
    monkeypatch.setattr(os, "link", refuse)

    assert not shares(first, deploy(site, uv=UV))
    assert site.version("tool") == "1.0"


@only_in_test_all
@pytest.mark.parametrize("uv", ["", UV], ids=["pip", "uv"])
@pytest.mark.parametrize(("directory", "line"), [(".", ""), (".", "-e .\n"), ("lib", "./lib[extra] ; python_version > '3'\n")])
def test_application_package_is_installed_again_without_an_index(
    site: Site, monkeypatch: pytest.MonkeyPatch, apt_installs: list[list[str]], directory: str, line: str, uv: str
) -> None:
    for name in ("PIP_NO_INDEX", "PIP_FIND_LINKS", "UV_NO_CACHE"):
        monkeypatch.delenv(name)
    write(site.source / directory, package("shop", "1.0", "queue", files=("old.py",)) | {"old.py": ""})
    with serve(site.folder, {}) as server:
        environment = {"PIP_INDEX_URL": server.url("/simple"), "UV_CACHE_DIR": str(site.folder / "cache"), "PIP_NO_CACHE_DIR": "1"}
        first = deploy(site, REQUIREMENTS + line, uv=uv, environment=environment, packages=["gcc"])
        server.given.clear()
        for version in ("2.0", "3.0"):
            write(site.source / directory, package("shop", version, "queue"))
            assert shares(first, deploy(site, REQUIREMENTS + line, uv=uv, environment=environment, packages=["gcc"]))

    assert (server.given, apt_installs, site.messages) == ([], [["gcc"]], [])
    assert site.python("import shop_code; print(shop_code.version)") == site.version("shop") == "3.0"
    assert not list(site.release.glob("venv/**/old.*"))
    assert installed(first, "shop_code.py").read_text() == "version = '1.0'\n"


@only_in_test_all
def test_application_wheel_is_replaced(site: Site) -> None:
    releases = []
    for version in ("1.0", "2.0"):
        site.wheel("shop", version, "tool")
        site.build("", wheel=site.index / f"shop-{version}-py3-none-any.whl")
        releases.append(site.release)

    assert shares(*releases)
    assert [path.name for path in site.release.glob("venv/lib/*/site-packages/shop-*")] == ["shop-2.0.dist-info"]


@only_in_test_all
def test_application_with_only_a_setup_py_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    site = Site(tmp_path)
    download = [sys.executable, "-m", "pip", "download", "--quiet", f"--dest={site.index}", "setuptools", "wheel"]
    subprocess.run(download, check=True)
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    environment = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(site.index)}
    site.wheel("tool", "1.0", files=TOOL)
    write(site.source, {"setup.py": "import setuptools\nsetuptools.setup(name='my-shop', version='1', py_modules=['shop'])\n"})
    first = deploy(site, environment=environment)
    shutil.rmtree(site.index)

    assert shares(first, deploy(site, environment=environment))
    imported = subprocess.check_output([site.release / "venv/bin/python", "-I", "-c", "import shop; print(shop.__file__)"], text=True)
    assert Path(imported.strip()).is_relative_to(site.release)
    assert Path(imported.strip()).read_text() == (site.source / "shop.py").read_text()
    assert site.messages == []


@only_in_test_all
@pytest.mark.parametrize("needs", [(), ("tool", "kit")])
def test_changed_dependencies_of_a_local_package_are_resolved_again(site: Site, needs: tuple[str, ...]) -> None:
    site.wheel("kit", "1.0")
    write(site.source, project("shop", "1.0", "tool"))
    deploy(site, ".\n", uv=UV)
    write(site.source, project("shop", "1.0", *needs))

    release = deploy(site, ".\n", uv=UV)

    assert [name for name in ("tool", "kit") if installed(release, f"{name}.py").exists()] == list(needs)
    assert site.messages == ["Installing all dependencies again, because the application's packages declare different dependencies"]


@only_in_test_all
def test_file_shared_by_the_application_and_a_dependency_is_current_in_every_release(site: Site) -> None:
    owners, releases = [], []
    for version, files in enumerate([("common.py",), ("common.py",), (), ("common.py",)]):
        write(site.source, project("shop", "1.0", scripts=f"files = {list(files)}\n") | {"common.py": f"owner = 'shop {version}'\n"})
        releases.append(deploy(site))
        owners.append(site.python("import common; print(common.owner)"))

    assert owners == ["shop 0", "shop 1", "tool", "shop 3"]
    assert shares(releases[0], releases[1])
    assert installed(releases[2], "common.py").read_text() == "owner = 'tool'\n"


@only_in_test_all
@pytest.mark.parametrize("change", [package("shop", "2.0", builder="tool"), package("shop", "2.0") | {"speedups.c": ""}], ids=["new", "C"])
def test_application_gets_the_index_and_build_packages_if_it_needs_them(
    site: Site, apt_installs: list[list[str]], change: dict[str, str]
) -> None:
    write(site.source, package("shop", "1.0"))
    first = deploy(site, packages=["gcc"])
    write(site.source, change)

    assert shares(first, deploy(site, packages=["gcc"]))
    assert (site.version("shop"), apt_installs) == ("2.0", [["gcc"], ["gcc"]])


@only_in_test_all
def test_broken_application_leaves_the_shared_dependencies_intact(site: Site) -> None:
    write(site.source, project("shop", "1.0"))
    first = deploy(site)
    write(site.source, {"backend.py": "raise SystemExit('a typo')\n"})
    with pytest.raises(BuildError, match=r"(?s)application's build failed.*a typo"):
        deploy(site)
    assert not site.release.exists()

    write(site.source, project("shop", "2.0"))
    assert shares(first, deploy(site))


@only_in_test_all
def test_git_requirement_is_reused_only_if_it_names_a_commit(site: Site) -> None:
    repository = site.folder / "git/kit"
    with serve(site.folder, {}) as server:
        for version in ("1.0", "2.0"):
            commit(write(repository, project("kit", version)))
            deploy(site, f"kit @ git+{server.url('/git/kit')}@v1\n")
        assert site.version("kit") == "2.0"
        assert "Pin it to a full commit hash" in site.messages[0]

        head = subprocess.check_output(["git", "-C", repository, "rev-parse", "HEAD"], text=True).strip()
        pinned = f"{REQUIREMENTS}kit @ git+{server.url('/git/kit')}@{head}\n"
        first = deploy(site, pinned)
        server.given.clear()
        assert (shares(first, deploy(site, pinned)), server.given) == (True, [])


@only_in_test_all
@pytest.mark.parametrize("uv", ["", *slow_cases(UV)], ids=["pip", "uv"])
def test_application_wheel_built_under_its_directory_name_is_replaced_in_each_release(site: Site, uv: str) -> None:
    releases = []
    for version in ("1.0", "2.0"):
        write(site.source, project("shop", version) | {"backend.py": f"import os\nassert os.getcwd().endswith('/server')\n{BACKEND}"})
        releases.append(deploy(site, uv=uv, directory_name="server"))

    assert (shares(*releases), site.version("shop")) == (True, "2.0")
    assert len(list(installed(site.release, "").glob("shop-*.dist-info"))) == 1
