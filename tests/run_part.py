"""Run one part of `make test-all`, unless it has passed with the same inputs. Without an argument, list the parts."""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys
import time
import tomllib
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[1]
TABLE = tomllib.loads((CHECKOUT / "tests/parts.toml").read_text())


def git(*arguments: str) -> list[str]:
    """Return the NUL-separated output of a git command. Raises CalledProcessError outside a repository."""
    output = subprocess.check_output(["git", *arguments], cwd=CHECKOUT, text=True)
    return [entry for entry in output.split("\0") if entry]


def input_files(part: dict[str, Any]) -> list[str]:
    """Return the paths that a part depends on, including new files that are not yet committed."""
    specs = [spec for name in ("tools", *part["inputs"]) for spec in TABLE["inputs"].get(name, [name])]
    listing = ("ls-files", "-z", "--cached", "--others", "--exclude-standard", "--")
    documents = [spec for spec in specs if spec.endswith(".md")]
    return sorted({*git(*listing, *specs, ":!*.md"), *(git(*listing, *documents) if documents else ())})


def fingerprint(part: dict[str, Any]) -> str:
    """Return a hash of a part's definition and of the names, modes and contents of its inputs."""
    digest, files = hashlib.sha256(repr(part).encode()), input_files(part)
    for name in files:
        path = CHECKOUT / name
        if path.is_symlink():
            digest.update(repr((name, str(path.readlink()))).encode())
        elif path.is_file():
            digest.update(repr((name, os.access(path, os.X_OK), path.read_bytes())).encode())
    if part.get("clones"):
        digest.update(repr(git("ls-tree", "-z", "HEAD", "--", *files)).encode())
    return digest.hexdigest()


def run(name: str) -> int:
    """Run a part and record that it passed. Return its exit status."""
    if name not in TABLE["parts"]:
        sys.exit(f"There is no part {name!r} in tests/parts.toml. Choose one of: {', '.join(TABLE['parts'])}.")
    part, stamp = TABLE["parts"][name], CHECKOUT / ".lab/passed" / name
    inputs = fingerprint(part)
    if stamp.exists() and stamp.read_text() == inputs and not os.environ.get("FORCE"):
        print(f"== Part {name} has already passed with these inputs. To run it again, add FORCE=yes.")
        return 0
    stamp.unlink(missing_ok=True)
    environment = os.environ | {"TEST_ALL": "yes", "PATH": f"{CHECKOUT / '.venv/bin'}:{os.environ['PATH']}"}
    started = time.monotonic()
    status = subprocess.run(["bash", "-c", part["command"]], cwd=CHECKOUT, env=environment).returncode
    print(f"== Part {name} {'failed' if status else 'passed'} in {(time.monotonic() - started) / 60:.1f} min")
    if not status:
        stamp.parent.mkdir(parents=True, exist_ok=True)
        stamp.write_text(inputs)
    return status


if __name__ == "__main__":
    if len(sys.argv) > 1:
        sys.exit(run(sys.argv[1]))
    print(*TABLE["parts"], sep="\n")
