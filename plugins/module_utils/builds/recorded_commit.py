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
        raise OSError(f"{top} lacks the commit {commit}, which the other hosts run. Fetch it, and repeat the command") from None
    copy = dest / f"kept-{hashlib.sha256(bytes(top)).hexdigest()[:8]}.git"
    copy.mkdir(mode=0o700, exist_ok=True)
    git(copy, "init", "--quiet")
    # By its name, because no branch need contain it.
    git(copy, "fetch", "--quiet", "--depth=1", top.as_uri(), name)
    git(copy, "checkout", "--quiet", "--force", "--detach", name)
    git(copy, "submodule", "--quiet", "update", "--init", "--recursive", "--force")
    git(copy, "clean", "--quiet", "-ffd")
    places = (Path(path).resolve() for path in (source, *paths))
    return [copy / path.relative_to(top) if path.is_relative_to(top) else path for path in places]
