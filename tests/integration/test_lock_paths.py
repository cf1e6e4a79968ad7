"""Path dependencies in every form that uv, Poetry and Pipenv lock, installed from a repository with an unusual path."""

import os
import subprocess
import tarfile

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import release_reuse
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.archive import contents, pack
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.dependencies import required
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.selection import chosen_files

from support.build_site import BACKEND, UV, borrow_pip, offline_site, project, write

DIRECTORIES = {"plain": "app/plain", "edit": "app/edit", "shared": "libs/shared", "spaced": "app/my libs/ä+b", "marked": "app/marked"}
SOURCES = """
plain = {path = "./plain"}
edit = {path = "./edit", EDITABLE = true}
shared = {path = "../libs/shared", EDITABLE = true}
spaced = {path = "./my libs/ä+b"}
marked = {path = "APP/marked", EDITABLE = true, MARKER = "sys_platform == 'linux'"}
binary = {path = "./dist/binary-1.0+local-py3-none-any.whl"}
packed = {path = "./dist/packed-1.0.tar.gz"}
"""
NAMES = [*DIRECTORIES, "binary", "packed"]
UV_PROJECT = f'[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.11"\ndependencies = {NAMES}\n[tool.uv.sources]'
POETRY_PROJECT = '[tool.poetry]\npackage-mode = false\n[tool.poetry.dependencies]\npython = "^3.11"'
TOOLS = {
    "uv": ("pyproject.toml", UV_PROJECT, "editable", "marker"),
    "poetry": ("pyproject.toml", POETRY_PROJECT, "develop", "markers"),
    "pipenv": ("Pipfile", "[packages]", "editable", "markers"),
}


def package(name):
    table = f'[tool.poetry]\nname = "{name}"\nversion = "1.0"\ndescription = ""\nauthors = []\n'
    return project(name, "1.0", scripts=table) | {"backend.py": f"{BACKEND}build_editable = build_wheel\n"}


@pytest.mark.parametrize(
    "tool", ["uv", *(pytest.param(tool, marks=pytest.mark.slow) for tool in ("poetry==2.5.1", "poetry==1.8.5", "pipenv==2027.0.6"))]
)
def test_path_dependencies_are_installed(tmp_path, monkeypatch, tool):
    name = tool.partition("=")[0]
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    monkeypatch.delenv("UV_NO_CACHE")
    repository = tmp_path / "my job@2"
    app, source = repository / "app", tmp_path / "link"
    source.symlink_to(repository)
    for library, directory in DIRECTORIES.items():
        write(repository / directory, package(library))
    (app / "dist").mkdir()
    site.wheel("binary", "1.0+local")
    (wheel,) = site.index.glob("binary-*")
    wheel.rename(app / "dist" / wheel.name)
    with tarfile.open(app / "dist/packed-1.0.tar.gz", "w:gz") as archive:
        metadata = {"PKG-INFO": "Metadata-Version: 2.1\nName: packed\nVersion: 1.0\n"}
        archive.add(write(tmp_path / "packed", package("packed") | metadata), "packed-1.0")
    manifest, header, editable, marker = TOOLS[name]
    write(app, {manifest: header + SOURCES.replace("EDITABLE", editable).replace("MARKER", marker).replace("APP", str(app))})
    program = [UV] if name == "uv" else [UV, "tool", "run", "--isolated", f"--from={tool}", name]
    variables = dict.fromkeys(("WORKON_HOME", "POETRY_CACHE_DIR", "PIPENV_CACHE_DIR"), str(tmp_path / "tool"))
    command = [*program, "lock", *["--backend=pip"] * (name == "pipenv")]
    subprocess.run(command, cwd=app, env=os.environ | variables | {"PIPENV_IGNORE_VIRTUALENVS": "1"}, check=True)

    lines = required(next(source.glob("app/*.lock")), source, warn=pytest.fail)
    entries = contents(source, lines, site.runtime, chosen_files(source), locked=True)
    (tmp_path / "release.tar").write_bytes(pack(entries))
    repository.rename(tmp_path / "moved")
    site.release = tmp_path / "releases/release"
    options = {"python": "python3", "environment": {}, "group": "root", "mode": "0750", "note": "", "uv": UV if name == "uv" else ""}

    assert release_reuse.build(site.release, tmp_path / "release.tar", **options) == []
    assert [site.version(library) for library in NAMES] == ["1.0"] * 5 + ["1.0+local", "1.0"]
