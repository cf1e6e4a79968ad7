"""What README begins with: `make deploy` in a fresh clone, on a terminal; then with an application of one's own."""

from __future__ import annotations

import os
import re
import subprocess
from pathlib import Path

from support import REPOSITORY

PART = re.compile(r"^(\S.*?\S) +(?:\d+ min )?\d+ s(?:   \d+ changed)?$", re.MULTILINE)


def deploy(clone: Path, environment: dict[str, str], *arguments: str) -> str:
    """Run `make deploy` on a terminal; return what stays on it."""
    command = ["script", "-qec", " ".join(["make deploy", *arguments]), "/dev/null"]
    run = subprocess.run(command, cwd=clone, env=environment, text=True, capture_output=True)
    shown = re.sub(r"\x1b\[[0-9;]*m", "", run.stdout.replace("\r\n", "\n"))
    shown = "\n".join(line.split("\x1b[K")[-1] for line in shown.split("\n"))
    print(shown)
    assert run.returncode == 0, shown
    assert re.search(r"^Deployed in \d+ min \d+ s\.", shown, re.MULTILINE)
    assert "Next steps:" in shown
    # Of Ansible and Python; what pip says is of this machine.
    assert not re.search(r"TASK \[|\w+Warning: ", shown)
    return shown


def test_make_deploy_in_a_fresh_clone_on_a_terminal(tmp_path: Path) -> None:
    clone = tmp_path / "clone"
    subprocess.run(["git", "clone", "--quiet", REPOSITORY, clone], check=True)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    try:
        shown = deploy(clone, environment)
        assert "[WARNING]" not in shown
        assert "Install the new application revision" in PART.findall(shown)
        assert re.findall(r"^│ (\w+) +│ 20 +│ 20 +│ 0 ", shown, re.MULTILINE) == ["critical", "default", "batch"]
        assert (clone / ".lab/inventories-quickstart/deploy.log").stat().st_mode & 0o777 == 0o600

        # The library replaces the example application, whose demo has left results.
        library = "-e @molecule/default/tests/library.yml"
        refused = subprocess.run(["make", "deploy", f"ARGS={library}"], cwd=clone, env=environment, text=True, capture_output=True)
        told = " ".join((refused.stdout + refused.stderr).split())
        assert refused.returncode != 0, told
        found = re.search(r"orders: The inventory no longer has an application .*? Affected: [^.]*?(\d+) results\.", told)
        assert found, told
        assert int(found[1]) >= 60

        shown = deploy(clone, environment, "ABANDON=orders", f"ARGS='{library}'")
        ignored_setting, removed_files, removed_user = re.findall(r"^\[WARNING\]: (.*)", shown, re.MULTILINE)
        assert "accept_content does not apply" in ignored_setting
        assert removed_files.startswith("Removed from quickstart: ")
        assert removed_user.endswith("no longer in the inventory: orders")
        assert re.search(r"^default: \d+ ms$", shown, re.MULTILINE)
        assert re.search(r"^library runs .*release ", shown, re.MULTILINE)
    finally:
        subprocess.run(["make", "destroy"], cwd=clone, env=environment, check=True, capture_output=True)
