"""Releases whose pins pip would not choose: overrides in a lock file, and old versions of the runtime package's extras."""

from __future__ import annotations

import json
import subprocess
import tarfile

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import release_reuse
from ansible_collections.celery_platform.stack.plugins.plugin_utils.application import release

from support import REPOSITORY
from support.build_site import BACKEND, UV, borrow_pip, offline_site, project, write
from support.targets import only_in_test_all

PROJECT = """
[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["queue==5.6", "kit", "scheduler==1.0"]
[tool.uv]
package = false
no-index = true
find-links = ["../index"]
override-dependencies = ["client>=9"]
"""


@pytest.fixture
def site(tmp_path, monkeypatch):
    borrow_pip(monkeypatch)
    site = offline_site(tmp_path, monkeypatch)
    extras = '[project.optional-dependencies]\nbeat = ["scheduler>=2"]\nencryption = ["cipher"]\n'
    backend = BACKEND.replace(
        "    with zipfile",
        '    for extra, (one,) in project["optional-dependencies"].items():\n'
        "        needs += f\"Provides-Extra: {extra}\\nRequires-Dist: {one}; extra == '{extra}'\\n\"\n    with zipfile",
    )
    write(site.runtime, project("runtime", "1.0", "queue>=5.4,<5.8", "client", scripts=extras) | {"backend.py": backend})
    site.wheel("queue", "5.6", "client<9")
    site.wheel("kit", "1.0", "client<7")
    site.wheel("scheduler", "1.0")
    site.wheel("scheduler", "2.0", "client>=8")
    site.wheel("cipher", "1.0")
    return site


def pack(site, requirements, runtime=None, **options):
    paths = {"source": site.source, "requirements": site.source / requirements, "runtime": runtime or site.runtime, "dest": site.folder}
    return release.pack({name: str(path) for name, path in paths.items()} | options)


def build(site, packed):
    assert "archive" in packed, packed["msg"]
    site.release = site.folder / "releases" / packed["id"]
    options = {"python": "python3", "environment": {}, "group": "root", "mode": "0750", "note": ""}
    return release_reuse.build(site.release, site.folder / packed["archive"], **options)


@pytest.mark.parametrize("vendor", [[], pytest.param(["3.11.2-x86_64"], marks=only_in_test_all)])
def test_lock_file_with_an_override_is_installed_as_locked(site, vendor):
    write(site.source, {"pyproject.toml": PROJECT})
    subprocess.run([UV, "lock", "--quiet"], cwd=site.source, check=True)

    assert build(site, pack(site, "uv.lock", vendor=vendor)) == []
    assert [site.version(name) for name in ("client", "queue", "scheduler", "cipher", "runtime")] == ["9.0", "5.6", "1.0", "1.0", "1.0"]


@only_in_test_all
def test_extra_with_an_indirect_conflict_is_left_out(site):
    write(site.source, {"requirements.txt": "client==6.0\n"})

    (warning,) = build(site, pack(site, "requirements.txt"))

    assert "built without celery-platform[beat]" in warning
    assert "client==6.0 (requirements.txt:1)" in warning
    assert (site.version("client"), site.version("cipher")) == ("6.0", "1.0")


def test_old_redbeat_is_accepted_but_old_celery_is_not(site):
    write(site.source, {"requirements.txt": "celery-redbeat==2.3.3\n", "old.txt": "celery==5.3.0\n"})

    with tarfile.open(pack(site, "requirements.txt", REPOSITORY / "runtime")["archive"]) as archive:
        assert json.load(archive.extractfile("release.json"))["without_extras"] == ["beat"]
    assert "celery==5.3.0 (old.txt:1)" in pack(site, "old.txt", REPOSITORY / "runtime")["msg"]
