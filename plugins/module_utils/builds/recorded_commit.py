"""Choose the files from which a deployed release can be built again. Runs on the controller."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from pathlib import Path

#: Runs git in a directory, and returns its output. Raises OSError.
Git = Callable[..., list[str]]


def is_complete(commit: str) -> bool:
    """Return whether a recorded commit had all files of its release."""
    return bool(re.fullmatch("[0-9a-f]+", commit))


def check_out(git: Git, commit: str, dest: Path, source: Path, *paths: str | Path) -> list[Path]:
    """Check out a commit of the repository around `source` below `dest`, so that the user's work tree stays as it is.

    Returns:
        The places of `source` and of the other `paths` in the checkout. A path outside the repository is returned unchanged.

    Raises:
        OSError: if `source` is in no repository, or that lacks the commit.
    """
    top = Path(git(source, "rev-parse", "--show-toplevel")[0].rstrip("\n"))
    try:
        name = git(top, "rev-parse", "--verify", "--quiet", f"{commit}^{{commit}}")[0].strip()
    except OSError:
        raise OSError(f"{top} lacks the commit {commit}. In a shallow clone, run git fetch --unshallow, or set fetch-depth: 0") from None
    copy = dest / f"kept-{hashlib.sha256(bytes(top)).hexdigest()[:8]}.git"
    copy.mkdir(mode=0o700, exist_ok=True)
    git(copy, "init", "--quiet")
    # By its name, because no branch need contain it.
    git(copy, "fetch", "--quiet", "--depth=1", top.as_uri(), name)
    git(copy, "checkout", "--quiet", "--force", "--detach", name)
    _check_out_submodules(git, top, copy)
    git(copy, "clean", "--quiet", "-ffd")
    places = (Path(path).resolve() for path in (source, *paths))
    return [copy / path.relative_to(top) if path.is_relative_to(top) else path for path in places]


def _check_out_submodules(git: Git, top: Path, copy: Path) -> None:
    """Take the submodules from the user's work tree, which needs neither the network nor a login."""
    entries = git(copy, "config", "--null", "--file=.gitmodules", "--list") if (copy / ".gitmodules").exists() else []
    for key, _, path in (entry.partition("\n") for entry in entries):
        if key.endswith(".path") and git(copy, "ls-files", "-z", "--", path):
            git(copy, "config", f"{key.removesuffix('.path')}.url", top / path)
            git(copy, "-c", "protocol.file.allow=always", "submodule", "--quiet", "update", "--init", "--force", "--", path)
            _check_out_submodules(git, top / path, copy / path)


def advice(commit: str) -> str:
    """Return the line that follows an error in building a recorded commit."""
    return f"\nA new host needs the commit {commit}, which the other hosts run. If it cannot be built, deploy without --keep-release."
