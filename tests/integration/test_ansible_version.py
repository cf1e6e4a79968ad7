"""An unsupported ansible-core is refused before any other plugin is imported."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from support import REPOSITORY
from support.targets import only_in_test_all


def test_version_plugin_is_imported_first():
    assert min(path.name for path in (REPOSITORY / "plugins/vars").glob("*.py")) == "ansible_version.py"


@only_in_test_all
@pytest.mark.parametrize("version", ["2.16", "2.18"])
def test_old_ansible_gets_one_message_for_every_playbook(tmp_path, version):
    subprocess.run(["/usr/bin/python3", "-m", "venv", tmp_path], check=True)
    subprocess.run([tmp_path / "bin/pip", "install", "--quiet", f"ansible-core=={version}.*"], check=True)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}

    for playbook in [REPOSITORY / "site.yml", *REPOSITORY.glob("playbooks/*.yml"), *REPOSITORY.glob("playbooks/operations/*.yml")]:
        (tmp_path / "hosts.ini").write_text("one ansible_host=127.0.0.1 ansible_port=1\n")
        command: list[str | Path] = [tmp_path / "bin/ansible-playbook", "-i", "hosts.ini", playbook]
        done = subprocess.run(command, cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)

        assert done.returncode == 1, playbook
        (line,) = (done.stdout + done.stderr).strip().splitlines()
        assert "needs ansible-core 2.19 or later" in line, playbook
