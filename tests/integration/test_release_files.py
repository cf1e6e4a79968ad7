"""`make dist` as the release workflow calls it, `make tags`, and the manual's command that installs the collection from a clone."""

from __future__ import annotations

import email
import json
import os
import re
import shutil
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest
import yaml

from celery_platform import __version__ as version
from prerequisites import RELEASES
from support import REPOSITORY
from support.collection import Project
from support.released_site import borrow_environment
from support.targets import require

URL = "https://git.example.org/team/stack"
GIT = {f"GIT_{role}_{field}": "maintainer@example.org" for role in ("AUTHOR", "COMMITTER") for field in ("NAME", "EMAIL")}
GIT["GIT_CONFIG_GLOBAL"] = os.devnull
CHANGELOG = f"""# Changelog

## {version} (2030-01-02)

- A [new page](docs/new.md#usage), an [old step](#upgrading) and a [standard](https://semver.org/).

## 0.0.1 (2020-01-02)

- An old feature.
"""


def shell(clone: Path, command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MAKE")} | GIT | variables
    return subprocess.run(["bash", "-ec", command], cwd=clone, env=environment, text=True, capture_output=True)


def succeed(clone: Path, command: str) -> str:
    done = shell(clone, command)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_workflow(clone: Path, tag: str, server: str = "https://git.example.org") -> subprocess.CompletedProcess[str]:
    steps = yaml.safe_load((REPOSITORY / ".github/workflows/release.yml").read_text())["jobs"]["release"]["steps"]
    (command,) = (step["run"] for step in steps if step.get("id") == "build")
    return shell(clone, command, GITHUB_REF_NAME=tag, GITHUB_SERVER_URL=server, GITHUB_REPOSITORY="team/stack")


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A clone without tags, whose branch `ready` has the working tree's files and a dated changelog."""
    require("clone")
    folder = tmp_path_factory.mktemp("release")
    succeed(REPOSITORY, f"git clone --quiet --no-tags --no-checkout . '{folder}'")
    for name in succeed(REPOSITORY, "git ls-files --cached --others --exclude-standard").splitlines():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, folder / name, follow_symlinks=False)
    (folder / "CHANGELOG.md").write_text(CHANGELOG)
    succeed(folder, "git add --all; git commit --quiet --message=Release; git branch --force ready")
    return folder


@pytest.fixture
def clone(repository: Path) -> Path:
    succeed(repository, "git reset --quiet --hard ready; git tag | xargs git tag --delete; rm -rf dist")
    borrow_environment(repository)
    return repository


@pytest.mark.slow
def test_workflow_builds_the_release_from_the_last_commit(clone: Path) -> None:
    (clone / "docs/logins.txt").write_text("private")
    (clone / "runtime/src/celery_platform/private.py").write_text("private")

    built = run_workflow(clone, f"v{version}")

    assert built.returncode == 0, built.stderr
    wheels = [f"celery_platform-{version}-py3-none-any.whl", f"celery_stack-{version}-py3-none-any.whl"]
    tarball = f"celery_platform-stack-{version}.tar.gz"
    verified = re.findall(r"(?m)^(.+): OK$", succeed(clone / "dist", "LC_ALL=C sha256sum --check SHA256SUMS"))
    assert set(verified) == {*wheels, tarball, "RELEASE_NOTES.md"} == set(os.listdir(clone / "dist")) - {"SHA256SUMS"}
    for name in wheels:
        with zipfile.ZipFile(clone / "dist" / name) as wheel:
            assert [file for file in wheel.namelist() if file.endswith(("/logins.txt", "/private.py"))] == []
            metadata = email.message_from_bytes(wheel.read(f"{name.partition('-py3')[0]}.dist-info/METADATA"))
        assert (metadata["License-Expression"], metadata["License-File"]) == ("MIT", "LICENSE")
        assert metadata["Project-URL"] == f"Repository, {URL}"
        assert metadata["Author"] in (clone / "LICENSE").read_text()
    with tarfile.open(clone / "dist" / tarball) as archive:
        assert json.load(archive.extractfile("MANIFEST.json"))["collection_info"]["repository"] == URL
    files = f"{URL}/blob/v{version}"
    assert (clone / "dist/RELEASE_NOTES.md").read_text() == (
        f"- A [new page]({files}/docs/new.md#usage), an [old step]({files}/CHANGELOG.md#upgrading) and a [standard](https://semver.org/).\n"
    )


@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        ("galaxy.yml", f"version: {version}", "version: 9.9.9", "galaxy.yml has 9.9.9"),
        ("runtime/src/celery_platform/__init__.py", version, "9.9.9", "__init__.py has 9.9.9"),
        ("CHANGELOG.md", version, "9.9.9", "CHANGELOG.md has 9.9.9"),
        ("CHANGELOG.md", "2030-01-02", "unreleased", "Enter the date"),
    ],
)
def test_unfinished_commit_is_not_released(clone: Path, file: str, old: str, new: str, message: str) -> None:
    (clone / file).write_text((clone / file).read_text().replace(old, new))
    succeed(clone, "git commit --quiet --all --message=Mistake")

    built = run_workflow(clone, f"v{version}")

    assert (built.returncode, message in built.stderr, (clone / "dist").exists()) == (2, True, False), built.stderr


def test_tag_of_another_version_is_refused(clone: Path) -> None:
    built = run_workflow(clone, "v9.9.9")

    assert (built.returncode, f"whose tag is v{version}" in built.stderr, (clone / "dist").exists()) == (2, True, False), built.stderr


def test_url_with_a_login_is_neither_published_nor_printed(clone: Path) -> None:
    built = run_workflow(clone, f"v{version}", "https://ci:hidden@git.example.org")

    assert (built.returncode, "without a login" in built.stderr, (clone / "dist").exists()) == (2, True, False), built.stderr
    assert "hidden" not in built.stdout + built.stderr


@pytest.mark.needs("history")
def test_every_released_commit_is_tagged_once(clone: Path) -> None:
    succeed(clone, "make tags")

    assert "Every released version has its tag" in succeed(clone, "make tags")
    tags = dict(line.split() for line in succeed(clone, "git tag --format='%(refname:short) %(*objectname)'").splitlines())
    assert {tag: commit[:7] for tag, commit in tags.items()} == {f"v{name}": commit for name, commit in RELEASES.items()}


@pytest.mark.needs("history")
def test_conflicting_tag_stops_the_tagging(clone: Path) -> None:
    succeed(clone, "git tag v0.3.0")

    tagged = shell(clone, "make tags")

    assert (tagged.returncode, "tests/releases.toml names" in tagged.stderr) == (2, True)
    assert succeed(clone, "git tag") == "v0.3.0\n"


def test_documented_command_installs_the_collection_outside_the_clone(clone: Path, tmp_path: Path) -> None:
    """The clone's ansible.cfg would otherwise select the link in collections/ as the destination."""
    page = (REPOSITORY / "docs/how-to/collection.md").read_text()
    (command,) = re.findall(r"(?m)^ansible-galaxy collection install .*", page)
    project = Project(tmp_path)
    project.folder = clone

    project.run("bash", "-c", command, HOME=str(tmp_path))

    assert (tmp_path / ".ansible/collections/ansible_collections/celery_platform/stack/playbooks/site.yml").is_file()
    assert (clone / "collections/ansible_collections/celery_platform/stack").is_symlink()
