"""Tests of the module `celery_release`: its functions, and the module as Ansible runs it."""

from __future__ import annotations

import fcntl
import gzip
import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
import tomllib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import metadata, requires, version
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.builds import kept_archive
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.project_install import NAME_FILE
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import (
    needs_of,
    parse,
    project_name,
    read,
    unpinned,
)
from ansible_collections.celery_platform.stack.plugins.module_utils.sources import exclusions
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.archive import contents, pack
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.commits import commit_of
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.dependencies import constraints_for, required
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.packing import Request, pack_release
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.repository import fetch
from ansible_collections.celery_platform.stack.plugins.module_utils.sources.selection import chosen_files, environment_files, names_of
from packaging.requirements import Requirement

from celery_platform._brokers.redis import transport
from support import REPOSITORY, private_server
from support.targets import only_in_test_all

REQUIREMENTS = "celery==5.7.0\nredis==8.1.0\n"


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


@pytest.fixture
def source(tmp_path: Path) -> Path:
    return write(tmp_path / "shop", {"requirements.txt": REQUIREMENTS, "shop/__init__.py": "", "shop/tasks.py": "rate = 1\n"})


@pytest.fixture
def runtime(tmp_path: Path) -> Path:
    return write(
        tmp_path / "runtime",
        {
            "pyproject.toml": "[project]\n",
            "constraints.txt": "# what hosts get\nredis==6.4.0\npydantic==2.14.3\n",
            "src/celery_platform/__init__.py": "",
            "tests/test_settings.py": "",
        },
    )


def packed(source: Path, runtime: Path, requirements: str = REQUIREMENTS, exclude: tuple[str, ...] = (), **options: Any) -> bytes:
    lines = read(write(source.parent / "pinned", {"requirements.txt": requirements}) / "requirements.txt", source.parent / "pinned")
    files = chosen_files(source, exclude, options.pop("include", ())) if source.is_dir() else []
    return pack(contents(source, lines, runtime, files, **options))


def opened(archive: bytes) -> dict[str, tarfile.TarInfo]:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        return {member.name: member for member in tar.getmembers()}


def text_of(archive: bytes, name: str) -> str:
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        file = tar.extractfile(name)
        assert file is not None
        return file.read().decode()


# --- Contents of a release ---


def test_source_folder_is_packed_with_the_runtime(source: Path, runtime: Path) -> None:
    archive = packed(source, runtime)

    assert list(opened(archive)) == [
        "app/requirements.txt",
        "app/shop/__init__.py",
        "app/shop/tasks.py",
        "runtime/constraints.txt",
        "runtime/pyproject.toml",
        "runtime/src/celery_platform/__init__.py",
        "requirements.txt",
        "constraints.txt",
        "indexes.txt",
        "runtime-constraints.txt",
        "release.json",
    ]
    assert text_of(archive, "app/shop/tasks.py") == "rate = 1\n"
    assert text_of(archive, "requirements.txt") == "celery==5.7.0  # requirements.txt:1\nredis==8.1.0  # requirements.txt:2\n"
    assert text_of(archive, "runtime-constraints.txt") == "pydantic==2.14.3\n"
    assert json.loads(text_of(archive, "release.json")) == {"python_path": [], "install": False, "group": ""}


def test_state_paths_are_packed_as_links(source: Path, runtime: Path) -> None:
    write(source, {"logs/.gitkeep": "", "logs/old.log": "x", "web/media/logo.png": "x", "logs2/x": "", "logs.db": "old"})
    archive = opened(packed(source, runtime, state_paths=["logs", "web/media/", "logs.db"], state="/var/lib/celery/shop/app"))

    found = {name: one.linkname for name, one in archive.items() if name.startswith(("app/logs", "app/web"))}
    links = {f"app/{name}": f"/var/lib/celery/shop/app/{name}" for name in ("logs", "web/media", "logs.db")}
    assert found == links | {"app/logs2/x": ""}


def test_wheel_is_packed_with_the_runtime(tmp_path: Path, runtime: Path) -> None:
    wheel = tmp_path / "shop-1.0-py3-none-any.whl"
    wheel.write_bytes(b"PK wheel")

    archive = packed(wheel, runtime)

    assert text_of(archive, "wheels/shop-1.0-py3-none-any.whl") == "PK wheel"
    assert [name for name in opened(archive) if name.startswith("app/")] == ["app/.keep"]


@pytest.mark.parametrize(
    "name",
    [".git/config", "shop/__pycache__/tasks.pyc", "old.pyc", ".env", ".venv/bin/python", "venv/x", "shop.egg-info/PKG-INFO", ".tox/x"],
)
def test_always_excluded_files_do_not_change_the_release(source: Path, runtime: Path, name: str) -> None:
    before = packed(source, runtime)
    write(source, {name: "x"})

    assert packed(source, runtime) == before


@pytest.mark.parametrize(
    ("pattern", "left_out"),
    [
        ("tests", ["app/shop/tests/deep/test_a.py", "app/tests/test_b.py"]),
        ("test_*.py", ["app/shop/tests/deep/test_a.py", "app/tests/test_b.py"]),
        ("deep", ["app/shop/tests/deep/test_a.py"]),
        ("*.md", ["app/README.md"]),
        ("nothing", []),
    ],
)
def test_exclude_patterns_omit_matching_files(source: Path, runtime: Path, pattern: str, left_out: list[str]) -> None:
    write(source, {"shop/tests/deep/test_a.py": "", "tests/test_b.py": "", "README.md": ""})

    assert sorted(set(opened(packed(source, runtime))) - set(opened(packed(source, runtime, exclude=(pattern,))))) == left_out


def test_the_executable_bit_and_links_are_kept(source: Path, runtime: Path) -> None:
    write(source, {"run.sh": "#!/bin/sh\n", "data/a": ""})
    (source / "run.sh").chmod(0o700)
    (source / "data" / "a").chmod(0o600)
    (source / "to_file").symlink_to("shop/tasks.py")
    (source / "to_folder").symlink_to("data")
    (source / "to_nothing").symlink_to("no/such/file")

    members = opened(packed(source, runtime))

    assert members["app/run.sh"].mode == 0o755
    assert members["app/data/a"].mode == 0o644
    links = {name: member.linkname for name, member in members.items() if member.issym()}
    assert links == {"app/to_file": "shop/tasks.py", "app/to_folder": "data", "app/to_nothing": "no/such/file"}
    assert "app/to_folder/a" not in members


# --- Repositories ---


def git(folder: Path, *arguments: str) -> str:
    who = ["-c", "user.name=tests", "-c", "user.email=tests@localhost", "-c", "protocol.file.allow=always"]
    return subprocess.run(["git", "-C", folder, *who, *arguments], check=True, capture_output=True, text=True).stdout.strip()


def test_private_repository_is_checked_out_without_exposing_its_login_to_the_process_list(tmp_path: Path) -> None:
    write(tmp_path, {"git/lib/lib.py": "", "git/shop/shop.py": "1", "git/open/open.py": ""})
    private_server.commit(tmp_path / "git/lib")
    private_server.commit(tmp_path / "git/open")
    commit(tmp_path / "git/shop")
    first = git(tmp_path / "git/shop", "rev-parse", "--short", "HEAD")
    with private_server.serve(tmp_path, {"/git/open": "", "/git": "robot:tok3n"}) as server:
        url = server.url("/git/shop")
        # Add two submodules: a private repository on the same server, and a public repository.
        (tmp_path / "git/shop/.gitmodules").write_text(
            f'[submodule "lib"]\npath = lib\nurl = ../lib\n[submodule "open"]\npath = open\nurl = {server.url("/git/open")}\n'
        )
        for name in ("lib", "open"):
            git(tmp_path / "git/shop", "clone", "--quiet", str(tmp_path / "git" / name), name)
        private_server.commit(tmp_path / "git/shop")
        git(tmp_path / "git/shop", "branch", "side/one", first)

        def files(version: str) -> set[str]:
            fetch(url, version, tmp_path / "checkout")
            return names_of(tmp_path / "checkout") - {".gitmodules"}

        assert files("HEAD") == files("v1") == {"shop.py", "lib/", "open/"}
        assert (tmp_path / "checkout/lib/lib.py").exists()
        # Simulate the lock file of a killed git process.
        (tmp_path / "checkout/.git/index.lock").touch()
        assert files("side/one") == files(first) == {"shop.py"}
        # A new commit on the branch must be fetched.
        write(tmp_path, {"git/shop/new.py": ""})
        commit(tmp_path / "git/shop")
        assert "new.py" in files(git(tmp_path / "git/shop", "branch", "--show-current"))
        with pytest.raises(OSError, match=r"^http://127\.0\.0\.1:\d+/git/shop has no branch, tag or commit named v2$"):
            files("v2")

    assert server.shown == set()
    assert "tok3n" not in (tmp_path / "checkout/.git/config").read_text()


# --- Files that Git tracks or ignores ---


def commit(folder: Path) -> None:
    git(folder, "init", "--quiet")
    git(folder, "add", "--all", "--force")
    git(folder, "commit", "--quiet", "--message", "x")


IGNORED = {
    ".gitignore": "*.sql\n/build/\n!keep.sql\n",
    "dump.sql": "x",
    "build/a": "x",
    "shop/.gitignore": "local.py\n",
    "shop/local.py": "x",
}
KEPT = {"keep.sql": "x", "notes.txt": "x", "shop/new.py": "x"}


@pytest.mark.parametrize("where", ["repository", "folder of a repository", "no repository", "ignored folder of a repository"])
def test_files_in_gitignore_are_not_deployed(tmp_path: Path, source: Path, runtime: Path, where: str) -> None:
    if where == "repository":
        commit(source)
    elif where != "no repository":
        commit(tmp_path)
    if where == "ignored folder of a repository":
        git(tmp_path, "rm", "--quiet", "-r", "--cached", "shop")
        write(tmp_path, {".gitignore": "/shop/\n"})
    before = set(opened(packed(source, runtime)))
    write(source, IGNORED | KEPT)

    assert set(opened(packed(source, runtime))) - before == {f"app/{name}" for name in (*KEPT, ".gitignore", "shop/.gitignore")}


def test_tracked_files_are_deployed_despite_gitignore_except_secrets(source: Path, runtime: Path) -> None:
    write(source, IGNORED | {".env": "PASSWORD=x", "shop/gone.py": "x"})
    commit(source)
    (source / "shop/gone.py").unlink()

    names = set(opened(packed(source, runtime)))

    assert {"app/dump.sql", "app/build/a", "app/shop/local.py"} < names
    assert not names & {"app/.env", "app/shop/gone.py"}


def test_repository_and_its_copy_give_the_same_release(tmp_path: Path, source: Path, runtime: Path) -> None:
    write(source, {".gitignore": "*.sql\n", "run.sh": "x", "shop-a/b": "", "shop.py": "", "shop/é.txt": ""})
    before = packed(source, runtime)
    commit(source)
    assert packed(source, runtime) == before

    git(tmp_path, "clone", "--quiet", str(source), "clone")
    assert packed(tmp_path / "clone", runtime) == before


@pytest.mark.parametrize("variable", ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"])
def test_git_variables_of_a_hook_do_not_change_the_packed_source(
    tmp_path: Path, source: Path, runtime: Path, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    commit(source)
    before = packed(source, runtime)
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.setenv(variable, str(tmp_path / "elsewhere"))

    assert packed(source, runtime) == before


def test_submodules_and_nested_repositories_are_packed(tmp_path: Path, source: Path, runtime: Path) -> None:
    commit(write(tmp_path / "lib", {"lib.py": "x", ".gitignore": "*.log\n"}))
    commit(source)
    git(source, "submodule", "--quiet", "add", str(tmp_path / "lib"), "vendor/lib")
    commit(source)
    commit(write(source / "inner", {"inner.py": "x"}))
    write(source, {"vendor/lib/a.log": "x", "vendor/lib/new.py": "x"})

    names = set(opened(packed(source, runtime)))

    assert {"app/vendor/lib/lib.py", "app/vendor/lib/new.py", "app/inner/inner.py"} < names
    assert not [name for name in names if name.endswith((".log", ".git")) or ".git/" in name]

    git(tmp_path, "clone", "--quiet", str(source), "clone")
    with pytest.raises(OSError, match="submodule update --init"):
        packed(tmp_path / "clone", runtime)
    assert "app/shop/tasks.py" in opened(packed(tmp_path / "clone", runtime, exclude=("vendor",)))


def test_tracked_folder_replaced_by_a_link_is_packed_as_a_link(tmp_path: Path, source: Path, runtime: Path) -> None:
    write(source, {"data/a": "x", "real/a": "y"})
    commit(source)
    (source / "data/a").unlink()
    (source / "data").rmdir()
    (source / "data").symlink_to("real")

    members = opened(packed(source, runtime))

    assert members["app/data"].issym()
    assert "app/data/a" not in members


def test_different_group_gives_a_different_release(source: Path, runtime: Path) -> None:
    """The former user's services need their own release until the switch, and for a rollback."""
    assert packed(source, runtime, group="shop") == packed(source, runtime, group="shop") != packed(source, runtime, group="orders")


def test_program_in_the_repositorys_git_config_is_not_run(tmp_path: Path, source: Path, runtime: Path) -> None:
    commit(source)
    write(tmp_path, {"monitor": f"#!/bin/sh\ntouch {tmp_path}/ran\n"})
    (tmp_path / "monitor").chmod(0o755)
    git(source, "config", "core.fsmonitor", str(tmp_path / "monitor"))
    subprocess.run(["git", "-C", source, "ls-files", "--others"], check=True, capture_output=True)
    ran = (tmp_path / "ran").exists()
    (tmp_path / "ran").unlink(missing_ok=True)
    packed(source, runtime)

    assert ran, "git itself runs it"
    assert not (tmp_path / "ran").exists()


@pytest.mark.needs("root")
def test_gitignore_applies_in_a_repository_of_another_user(source: Path, runtime: Path) -> None:
    write(source, {".gitignore": "*.sql\n", "dump.sql": "x"})
    commit(source)
    git(source, "rm", "--quiet", "--cached", "dump.sql")
    for path in (source, *source.rglob("*")):
        os.lchown(path, 65534, 65534)

    assert "app/dump.sql" not in opened(packed(source, runtime))


def test_commit_is_reported_and_marked_if_the_files_differ(tmp_path: Path, source: Path) -> None:
    def reported(folder: Path = source) -> str:
        return commit_of(folder, chosen_files(folder))

    assert reported() == ""
    write(source, {".gitignore": "/build\n"})
    (source / "link").symlink_to("shop")
    commit(source)
    write(source, {"build/app.py": ""})
    head = subprocess.check_output(["git", "-C", source, "rev-parse", "HEAD"], text=True)[:12]
    assert (reported(), reported(source / "shop"), reported(source / "build")) == (head, head, "")

    write(source, {"new.py": ""})
    assert (reported(), reported(source / "shop")) == (f"{head}-dirty", head)
    (source / "new.py").unlink()
    write(source, {"shop/tasks.py": "rate = 2\n"})
    assert reported() == f"{head}-dirty"
    (source / "shop/tasks.py").unlink()
    assert reported() == f"{head}-dirty"


@pytest.mark.parametrize("edited", ["pins.txt", "base.txt", "linked.txt"])
def test_commit_is_marked_if_requirements_outside_the_source_differ(tmp_path: Path, source: Path, edited: str) -> None:
    write(tmp_path, {"pins.txt": "-r base.txt\n-r link.txt\n", "base.txt": REQUIREMENTS, "linked.txt": "idna==3.10\n"})
    (tmp_path / "link.txt").symlink_to("linked.txt")
    commit(tmp_path)
    request = Request(source=source, requirements=source / "../pins.txt", runtime=REPOSITORY / "runtime", dest=tmp_path / "build")
    head = pack_release(request, print).commit

    write(tmp_path, {edited: REQUIREMENTS + "six==1.17.0\n"})

    assert pack_release(request, print).commit == f"{head}-dirty"


# --- Reproducible releases ---


def test_mtimes_permissions_and_creation_order_do_not_change_the_release(tmp_path: Path, source: Path, runtime: Path) -> None:
    copy = write(tmp_path / "copy", {"shop/tasks.py": "rate = 1\n", "shop/__init__.py": "", "requirements.txt": REQUIREMENTS})
    os.utime(copy / "shop" / "tasks.py", (1, 1))
    (copy / "shop" / "tasks.py").chmod(0o600)

    assert packed(copy, runtime) == packed(source, runtime)


def test_file_times_are_valid_in_a_wheel(source: Path, runtime: Path) -> None:
    assert {member.mtime for member in opened(packed(source, runtime)).values()} == {946_684_800}


def change_code(source: Path, runtime: Path) -> None:
    (source / "shop" / "tasks.py").write_text("rate = 2\n")


def change_executable_bit(source: Path, runtime: Path) -> None:
    (source / "shop" / "tasks.py").chmod(0o755)


def rename_file(source: Path, runtime: Path) -> None:
    (source / "shop" / "tasks.py").rename(source / "shop" / "jobs.py")


def change_runtime(source: Path, runtime: Path) -> None:
    (runtime / "src" / "celery_platform" / "__init__.py").write_text("x = 1\n")


def change_constraints(source: Path, runtime: Path) -> None:
    (runtime / "constraints.txt").write_text("pydantic==2.14.4\n")


@pytest.mark.parametrize("change", [change_code, change_executable_bit, rename_file, change_runtime, change_constraints])
def test_source_change_gives_a_different_release(source: Path, runtime: Path, change: Callable[[Path, Path], None]) -> None:
    before = packed(source, runtime)
    change(source, runtime)

    assert packed(source, runtime) != before


def test_changed_requirements_give_a_different_release(source: Path, runtime: Path) -> None:
    assert packed(source, runtime, "celery==5.7.1\n") != packed(source, runtime)


def test_runtime_tests_do_not_affect_the_release(source: Path, runtime: Path) -> None:
    before = packed(source, runtime)
    (runtime / "tests" / "test_settings.py").write_text("x = 1\n")

    assert packed(source, runtime) == before


# --- Metadata for the host ---


@pytest.mark.parametrize(
    ("files", "install", "installed"),
    [
        ({"pyproject.toml": '[build-system]\nrequires = ["hatchling"]\n'}, True, True),
        ({"pyproject.toml": '[build-system]\nrequires = ["hatchling"]\n'}, False, False),
        ({"pyproject.toml": '[build-system]\nrequires = ["poetry-core"]\n[tool.poetry]\npackage-mode = false\n'}, True, False),
        ({"pyproject.toml": '[build-system]\nrequires = ["hatchling"]\n[tool.uv]\npackage = false\n'}, True, False),
        ({"pyproject.toml": "[tool.ruff]\nline-length = 140\n"}, True, False),
        ({"pyproject.toml": '[project]\nname = "shop"\n'}, True, False),
        ({"pyproject.toml": "[tool.ruff]\nline-length = 140\n", "setup.py": ""}, True, True),
        ({"pyproject.toml": '[project]\nname = "shop"\n[tool.uv]\npackage = true\n'}, True, True),
        ({"setup.py": ""}, True, True),
        ({"setup.py": ""}, False, False),
    ],
)
def test_source_is_marked_for_installation_only_if_it_has_build_metadata(
    source: Path, runtime: Path, files: dict[str, str], install: bool, installed: bool
) -> None:
    write(source, files)

    manifest = json.loads(text_of(packed(source, runtime, install=install, python_path=["src"]), "release.json"))

    assert manifest == {"python_path": ["src"], "install": installed, "group": ""}


def test_ignored_settings_files_are_reported_until_they_are_included_or_excluded(source: Path) -> None:
    ignored = ["instance/config.py", "shop.conf", "shop/local_settings.py"]
    write(source, dict.fromkeys([*ignored, "build/lib/shop.py", "shop.log"], "") | {".gitignore": "\n".join([*ignored, "build", "*.log"])})

    def warning(exclude=(), include=()):
        return exclusions.ignored_settings(source, chosen_files(source, exclude, include), exclude)

    assert f"lack them: {', '.join(ignored)}. " in warning()
    assert warning(exclude=(ignored[0],), include=(*ignored[1:],)) == ""


def test_ignored_files_of_development_tools_are_not_reported(source: Path) -> None:
    ignored = ["docker-compose.override.yml", "compose.override.yaml", "poetry.toml", "shop/_version.py"]
    write(source, dict.fromkeys(ignored, "") | {".gitignore": "\n".join(ignored)})

    assert exclusions.ignored_settings(source, chosen_files(source), ()) == ""


def test_unreadable_ignored_file_is_reported_and_does_not_fail_the_release(source: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(source, {"secrets.yml": "", ".gitignore": "secrets.yml"})
    open_file, access = Path.open, os.access

    # Root can read a file whatever its mode is.
    def refuse(path, *arguments):
        if path.name == "secrets.yml":
            raise PermissionError(path)
        return open_file(path, *arguments)

    monkeypatch.setattr(Path, "open", refuse)
    monkeypatch.setattr(os, "access", lambda path, mode: Path(path).name != "secrets.yml" and access(path, mode))

    assert "lack them: secrets.yml" in exclusions.ignored_settings(source, chosen_files(source), ())


def test_archive_records_the_source_directory_name_without_affecting_the_release_id(tmp_path: Path, source: Path, runtime: Path) -> None:
    write(source, {"requirements.txt": "celery==5.7.0\n", "setup.py": ""})
    ids = set()
    for name in ("first", "second"):
        source = source.rename(tmp_path / name)
        release = pack_release(Request(source, source / "requirements.txt", runtime, tmp_path / "cache"), print)
        ids.add(release.id)
        assert kept_archive.read(Path(release.archive), NAME_FILE) == {NAME_FILE: name}

    assert len(ids) == 1


def test_tracked_sample_file_is_packed(tmp_path: Path) -> None:
    write(tmp_path, dict.fromkeys((".env", ".env.prod", ".env.example", "shop/.env.dist", ".env.d/a.example"), ""))
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", ".")
    write(tmp_path, {".env.mine.example": ""})

    assert chosen_files(tmp_path) == [tmp_path / ".env.example", tmp_path / "shop/.env.dist"]


@pytest.mark.parametrize("is_hidden_from_git", [False, True])
def test_edited_sample_file_is_left_out(tmp_path: Path, is_hidden_from_git: bool) -> None:
    write(tmp_path, {".env.example": "KEY="})
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "add", ".")
    if is_hidden_from_git:
        git(tmp_path, "update-index", "--skip-worktree", ".env.example")
    write(tmp_path, {".env.example": "KEY=hunter2"})

    assert chosen_files(tmp_path) == []


def test_environment_files_are_reported_and_can_be_included(source: Path, runtime: Path) -> None:
    write(source, {".env": "A=1", ".env.example": "", "shop/.env.prod": "", "venv/.env": "", ".gitignore": ".env\n/build/\n"})
    write(source, {"build/page.html": "x", "build/page.map": "x"})

    assert environment_files(source, chosen_files(source)) == [".env", "shop/.env.prod"]
    assert environment_files(source, chosen_files(source), ["/.env"]) == ["shop/.env.prod"]

    include = (".env", "build/*.html")
    asked = set(opened(packed(source, runtime, include=include))) - set(opened(packed(source, runtime)))
    assert asked == {"app/.env", "app/build/page.html"}
    assert environment_files(source, chosen_files(source, (), include)) == ["shop/.env.prod"]


@pytest.mark.parametrize(
    ("requirements", "left"),
    [
        ("", "pydantic==2.14.3\ntyping_extensions==4.16.0\nredis==6.4.0\n"),
        ("redis==8.1.0\n", "pydantic==2.14.3\ntyping_extensions==4.16.0\n"),
        ("Typing.Extensions==4.0\n", "pydantic==2.14.3\nredis==6.4.0\n"),
        ("Pydantic[email]==2.0 --hash=sha256:abc\n", "typing_extensions==4.16.0\nredis==6.4.0\n"),
        ("pydantic-settings==2.0\nredis-py-cluster==1\n", "pydantic==2.14.3\ntyping_extensions==4.16.0\nredis==6.4.0\n"),
    ],
)
def test_packages_that_the_application_pins_are_not_constrained(tmp_path: Path, requirements: str, left: str) -> None:
    constraints = "# what hosts get\npydantic==2.14.3\ntyping_extensions==4.16.0\nredis==6.4.0  # newest\n"
    write(tmp_path, {"requirements.txt": requirements, "constraints.txt": constraints})

    assert constraints_for(read(tmp_path / "requirements.txt", tmp_path), tmp_path) == left


@pytest.mark.parametrize(
    ("requirements", "left"),
    [
        ("celery[redis]==5.7.0\n", "six==1.0\nkombu==5.7.0\nvine==5.1.0\n"),
        ("celery>=5.4\n-c pins.txt\n", "six==1.0\nkombu==5.7.0\nvine==5.1.0\n"),
        ("celery==5.7\nkombu==5.7.1\n", "six==1.0\nvine==5.1.0\n"),
        ("celery==5.6.0\n", "six==1.0\n"),
        ("celery==5.7.0; python_version<'3.13'\ncelery==5.6.0; python_version>='3.13'\n", "six==1.0\n"),
        ("celery==5.7.*\n", "six==1.0\n"),
        ("celery @ git+https://example.org/celery@v5.7.0\n", "six==1.0\n"),
        ("kombu\n", "six==1.0\n"),
    ],
)
def test_celery_dependencies_are_constrained_to_their_tested_versions(tmp_path: Path, requirements: str, left: str) -> None:
    tested = {"constraints.txt": "six==1.0\n", "constraints-celery-5.7.0.txt": "kombu==5.7.0\nvine==5.1.0\n"}
    write(tmp_path, {"requirements.txt": requirements, "pins.txt": "celery==5.7.0\n", **tested})

    assert constraints_for(read(tmp_path / "requirements.txt", tmp_path), tmp_path) == left


def test_host_constraints_match_the_versions_in_the_test_environment() -> None:
    runtime = REPOSITORY / "runtime"
    pinned = f"celery=={version('celery')}"
    constraints = map(Requirement, constraints_for(parse(pinned, "requirements.txt", runtime), runtime).splitlines())
    needs = needs_of(runtime)
    found: set[str] = set()
    while needs:
        wanted = [Requirement(text) for text in needs]
        new = {project_name(one.name) for one in wanted if one.marker is None or one.marker.evaluate({"extra": ""})} - found
        found |= new
        needs = [text for name in new for text in requires(name) or []]

    here = [f"{one.name}{one.specifier}" for one in constraints if one.marker is None or one.marker.evaluate()]
    assert sorted(here) == sorted(f"{metadata(name)['Name']}=={version(name)}" for name in found - {"celery"})
    assert version("kombu").startswith(transport.SUPPORTED_KOMBU)
    # The runtime package imports kombu's transport for Redis, whatever the broker.
    assert {project_name(one.name) for text in requires("kombu") or [] if "redis" in str((one := Requirement(text)).marker)} <= found


# --- The module, as Ansible runs it ---


def run_module(tmp_path: Path, arguments: dict[str, Any], *options: str) -> tuple[int, dict[str, Any]]:
    """Return the exit code and the module's result. The key `told` has Ansible's other output."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    environment |= {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_NOCOLOR": "1", "HOME": str(tmp_path)}
    environment |= {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"}
    completed = subprocess.run(
        [
            *(Path(sys.executable).parent / "ansible", "localhost", "-i", "localhost,", "-c", "local"),
            *("-e", f"ansible_python_interpreter={sys.executable}", "-m", "celery_release", "-a", json.dumps(arguments), *options),
        ],
        env=environment,
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert "=> {" in completed.stdout, completed.stdout + completed.stderr
    return completed.returncode, json.loads(completed.stdout.partition("=> ")[2]) | {"told": " ".join(completed.stderr.split())}


@only_in_test_all
def test_module_writes_the_archive_and_describes_it(tmp_path: Path, source: Path, runtime: Path) -> None:
    (source / "requirements.txt").write_text("celery==5.7.0\nredis>=6\n")
    (source / "notes.md").write_text("x")
    write(source, {".env": "PASSWORD=x", ".gitignore": "local.py", "local.py": ""})
    (source / "pyproject.toml").write_text('[project]\nname = "shop"\n')
    arguments = {"source": source, "requirements": source / "requirements.txt", "runtime": runtime, "dest": tmp_path / "cache" / "releases"}
    arguments = {name: str(value) for name, value in arguments.items()} | {"exclude": ["*.md"]}

    checked = run_module(tmp_path, arguments, "--check")
    archive = Path(checked[1]["archive"])
    expected = packed(source, runtime, "celery==5.7.0\nredis>=6\n", ("*.md",))

    assert checked[0] == 0
    assert checked[1]["id"] == hashlib.sha256(expected).hexdigest()[:12]
    assert archive == tmp_path / "cache" / "releases" / f"{checked[1]['id']}.tar.gz"
    assert checked[1]["unpinned"] == ["redis>=6 (requirements.txt:2)"]
    assert "usually contain secrets: .env." in " ".join(checked[1]["told"].split())
    assert "releases lack them: local.py" in " ".join(checked[1]["told"].split())
    assert "has [project] but no [build-system]" in checked[1]["told"]
    assert checked[1]["changed"] is False
    # The archive exists in check mode too, so that a dry run can inspect it.
    with tarfile.open(archive) as tar:
        assert tar.getnames() == [*opened(expected), "required-python.json"]
    assert list(archive.parent.glob("[!.]*")) == [archive]
    assert archive.stat().st_mode & 0o777 == 0o600

    first = archive.read_bytes()
    archive.unlink()
    assert run_module(tmp_path, arguments) == checked
    assert archive.read_bytes() == first


@only_in_test_all
def test_changed_login_updates_the_archive_but_not_the_release_id(
    tmp_path: Path, source: Path, runtime: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (source / "requirements.txt").write_text(f"--index-url https://job:${{TOKEN}}@example.org/simple\n{REQUIREMENTS}")
    arguments = {"source": source, "requirements": source / "requirements.txt", "runtime": runtime, "dest": tmp_path / "releases"}

    def archive_of(token: str) -> str:
        monkeypatch.setenv("TOKEN", token)
        _, result = run_module(tmp_path, {name: str(value) for name, value in arguments.items()})
        assert f"job:{token}@" in text_of(gzip.decompress(Path(result["archive"]).read_bytes()), "requirements.txt")
        return str(result["archive"])

    assert archive_of("today") == archive_of("tomorrow")


@only_in_test_all
def test_concurrent_runs_pack_one_at_a_time(tmp_path: Path, source: Path, runtime: Path) -> None:
    arguments = {"source": source, "requirements": source / "requirements.txt", "runtime": runtime, "dest": tmp_path}
    with (tmp_path / ".packing").open("w") as lock, ThreadPoolExecutor() as pool:
        fcntl.flock(lock, fcntl.LOCK_EX)
        packing = pool.submit(run_module, tmp_path, {name: str(value) for name, value in arguments.items()})
        with pytest.raises(TimeoutError):
            packing.result(timeout=8)
        lock.close()
        assert packing.result()[0] == 0


@pytest.mark.parametrize(
    ("argument", "value", "told"),
    [("requirements", "/no/such/pinned.txt", "/no/such/pinned.txt"), ("runtime", "/no/such/runtime", "/no/such/runtime")],
)
@only_in_test_all
def test_module_reports_invalid_arguments_and_writes_no_archive(
    tmp_path: Path, source: Path, runtime: Path, argument: str, value: str, told: str
) -> None:
    arguments = {"source": source, "requirements": source / "requirements.txt", "runtime": runtime, "dest": tmp_path / "cache"}

    code, result = run_module(tmp_path, {name: str(item) for name, item in arguments.items()} | {argument: value})

    assert code != 0
    assert result["msg"].startswith("Cannot package the application")
    assert told in result["msg"]
    assert not list((tmp_path / "cache").glob("[!.]*"))


def test_extra_index_without_hashes_causes_a_warning(tmp_path: Path) -> None:
    told: list[str] = []
    text = "--extra-index-url https://example.org/more\ncelery==5.7.0"
    for requirements in (text, f"{text} --hash=sha256:{'0' * 64}", "celery==5.7.0"):
        (tmp_path / "requirements.txt").write_text(requirements)
        required(tmp_path / "requirements.txt", tmp_path, warn=told.append)
    assert len(told) == 1
    assert told[0].startswith("requirements.txt:1 adds an extra index")


def test_action_uses_the_plays_environment_and_masks_secrets(tmp_path: Path, source: Path, runtime: Path) -> None:
    (source / "requirements.txt").write_text("celery==5.7.0\n-r ${MORE}\n")
    arguments = {"source": str(source), "requirements": str(source / "requirements.txt"), "runtime": str(runtime), "dest": "cache"}
    task = {"celery_platform.stack.celery_release": arguments | {"environment": {"INDEX_TOKEN": "s3cr3t"}}}
    play = {"hosts": "localhost", "gather_facts": False, "environment": {"MORE": "missing-s3cr3t.txt"}, "tasks": [task]}
    (tmp_path / "play.yml").write_text(json.dumps([play]))

    done = subprocess.run([Path(sys.executable).with_name("ansible-playbook"), tmp_path / "play.yml"], cwd=REPOSITORY, capture_output=True)

    assert done.returncode
    assert b"missing-********.txt" in done.stdout
    assert (tmp_path / "cache").is_dir()


def test_module_reports_a_missing_source(tmp_path: Path, runtime: Path) -> None:
    arguments = {"source": "/no/such/source", "requirements": "requirements.txt", "runtime": str(runtime), "dest": str(tmp_path / "cache")}

    code, result = run_module(tmp_path, arguments)

    assert code != 0
    assert "/no/such/source" in result["msg"]


@pytest.mark.parametrize(
    ("requirements", "told"),
    [
        ("redis==8.1.0\nCelery==5.3.0\n", "Celery==5.3.0 (requirements.txt:2), but celery<5.8,>=5.4 is required"),
        ("celery==5.7.0\n-c https://robot:tok3n@example.org/c.txt\n", "requirements.txt:2: including a URL is not supported"),
        ("celery==5.7.0\n./lib\n", "requirements.txt:2: no file in "),
        ("celery\n-c pins.txt\n", "requirements.txt:1: celery has no hash, but pins.txt:1 requires hashes"),
    ],
)
@only_in_test_all
def test_undeployable_source_is_refused_before_any_host_is_contacted(
    tmp_path: Path, source: Path, runtime: Path, requirements: str, told: str
) -> None:
    write(source, {"requirements.txt": requirements, "lib/setup.py": "", ".gitignore": "/lib/\n"})
    write(source, {"pins.txt": "celery==5.7.0 --hash=sha256:abc\n"})
    write(runtime, {"pyproject.toml": '[project]\ndependencies = ["celery>=5.4,<5.8"]\n'})
    arguments = {"source": source, "requirements": source / "requirements.txt", "runtime": runtime, "dest": tmp_path / "cache"}

    code, result = run_module(tmp_path, {name: str(item) for name, item in arguments.items()})

    assert code != 0
    assert told in result["msg"]
    assert "tok3n" not in result["msg"]


def test_monitor_pins_satisfy_the_runtimes_monitor_extra() -> None:
    folder = REPOSITORY / "roles/celery_monitor/files/environment"
    lines = read(folder / "requirements.txt", folder)
    pins = {line.name: next(iter(line.requirement.specifier)).version for line in lines if line.requirement}
    extra = tomllib.loads((REPOSITORY / "runtime/pyproject.toml").read_text())["project"]["optional-dependencies"]["monitor"]

    assert unpinned(lines) == []
    for wanted in map(Requirement, extra):
        assert wanted.specifier.contains(pins[project_name(wanted.name)]), wanted
