"""Runs Git, and fetches a version of an application's repository."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from urllib.parse import unquote

from ..builds.logins import variables_of_git, without_repository_logins

#: The prefixes of the variables with which the operator reaches a repository, such as GIT_SSH_COMMAND.
ACCESS_VARIABLES = ("GIT_SSH", "GIT_SSL", "GIT_ASKPASS", "GIT_CONFIG_")


def git(folder: Path, *arguments: str | Path, variables: Mapping[str, str] | None = None) -> list[str]:
    """Run Git in a folder, and return its output split at NUL characters. Git gets no GIT_* variable except those in `variables`.

    Raises:
        OSError: if Git is missing, or fails.
    """
    # Drop inherited GIT_* variables, which name another repository inside a Git hook.
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    environment |= {"LC_ALL": "C", "GIT_OPTIONAL_LOCKS": "0", **(variables or {})}
    # The folder may belong to another user, so Git must not run a program that the folder's configuration names.
    command: list[str | Path] = ["git", "-C", folder, "-c", "safe.directory=*", "-c", "core.fsmonitor=false", *arguments]
    completed = subprocess.run(command, env=environment, capture_output=True, check=False)  # noqa: S603
    if completed.returncode:
        raise OSError(f"git in {folder}: {os.fsdecode(completed.stderr).strip()}")
    return [name for name in os.fsdecode(completed.stdout).split("\0") if name]


def full_commit(folder: Path, name: str) -> str:
    """Return the hash of the commit that a name refers to. Raises OSError if the repository has no such commit."""
    return git(folder, "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}")[0].strip()


def clone_name(repository: str) -> str:
    """Return the name that `git clone` gives the directory for a URL."""
    path = repository.removesuffix("/.git").rstrip("/").removesuffix(".git")
    return re.split("[/:@]", path)[-1]


def fetch(repository: str, version: str, folder: Path) -> None:
    """Check out a version of a repository with its submodules.

    Args:
        repository: The URL. A login in it never appears on a command line.
        version: A branch, tag or commit, or HEAD.
        folder: A directory that serves only this purpose. It is created if it is missing.

    Raises:
        OSError: if Git cannot read the repository, or the repository has no such version.
    """
    address = f"git+{repository}"
    access = {name: value for name, value in os.environ.items() if name.startswith(ACCESS_VARIABLES)}
    variables = {"GIT_TERMINAL_PROMPT": "0", **access, **variables_of_git(address, access)}
    url = without_repository_logins(address).removeprefix("git+")

    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Remove the lock files of a killed Git process, which would block the next command.
    for lock in folder.glob(".git/**/*.lock"):
        lock.unlink()
    git(folder, "init", "--quiet")
    git(folder, "config", "remote.origin.url", url)
    _fetch_references(folder, url, version, variables)

    git(folder, "checkout", "--quiet", "--force", "--detach", _resolve(folder, version, url), variables=variables)
    git(folder, "submodule", "--quiet", "sync", "--recursive")
    git(folder, "submodule", "--quiet", "update", "--init", "--recursive", "--force", variables=variables)
    # Remove the submodules that an earlier checkout has left and this version lacks.
    git(folder, "clean", "--quiet", "-ffd")


def _fetch_references(folder: Path, url: str, version: str, variables: Mapping[str, str]) -> None:
    references = ["+refs/heads/*:refs/fetched/*", "+refs/tags/*:refs/tags/*"]
    if version == "HEAD":
        references = ["+HEAD:refs/fetched/HEAD"]
    elif url.startswith("file://") and re.fullmatch("[0-9a-f]{40}", version):
        references.append(version)
    try:
        git(folder, "fetch", "--quiet", "--force", "--prune", "--update-shallow", "origin", *references, variables=variables)
    except OSError as error:
        raise OSError(f"{error}\nTo change only settings, set site_keep_release (--keep-release).") from None


def _resolve(folder: Path, version: str, url: str) -> str:
    for name in (f"refs/fetched/{version}", f"refs/tags/{version}", version):
        with contextlib.suppress(OSError):
            return full_commit(folder, name)
    raise OSError(f"{url} has no branch, tag or commit named {version}")


def copies_of(paths: Iterable[str], repository: str, checkout: Path) -> list[str]:
    """Return the places in a checkout of those paths that are in its repository's own work tree, if that is on this machine."""
    if not repository.startswith("file://"):
        return []
    top = Path(unquote(repository.removeprefix("file://"))).resolve()
    resolved = (Path(path).expanduser().resolve() for path in paths)
    return [str(checkout / path.relative_to(top)) for path in resolved if top in path.parents]


def subdirectory_of(checkout: Path, name: str) -> Path:
    """Return a directory in a checkout; the checkout itself if the name is empty.

    Raises:
        OSError: if it does not exist, or is a link that leaves the checkout.
    """
    directory = checkout / name
    if not directory.is_dir() or not directory.resolve().is_relative_to(checkout.resolve()):
        raise OSError(f"this version of the repository has no directory {name}. Correct #subdirectory= in celery_app_source")
    return directory
