"""A team's project outside the checkout, with the collection installed by ansible-galaxy.

    python -m support.collection INVENTORY [--released]

installs the tarball of the checkout, or of the last release, in a temporary project, and deploys the inventory with it.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

import yaml

from prerequisites import RELEASES
from support import REPOSITORY

BIN = Path(sys.executable).parent
PREFIX = "celery_platform.stack."
#: The team's own roles, which each play also runs.
TEAM_ROLES = {f"roles/{name}/tasks/main.yml": f"- debug: {{msg: team {name}}}\n" for name in ("common", "redis")}


class Project:
    """A directory in which a user types Ansible's commands, with no configuration from the checkout."""

    def __init__(self, folder: Path, ansible: Path = BIN) -> None:
        self.folder = folder / "project"
        self.folder.mkdir(parents=True, exist_ok=True)
        self.home = folder / "home"
        self.collection = self.home / "collections/ansible_collections/celery_platform/stack"
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith(("ANSIBLE_", "PYTHONPATH"))}
        self.environment |= {"ANSIBLE_HOME": str(self.home), "ANSIBLE_NOCOLOR": "1", "PATH": f"{ansible}:{os.environ['PATH']}"}

    def use_checkout(self) -> None:
        """Use the checkout as the collection, with the code that earlier runs have compiled into the default ANSIBLE_HOME."""
        self.environment["ANSIBLE_COLLECTIONS_PATH"] = str(REPOSITORY / "collections")
        del self.environment["ANSIBLE_HOME"]

    def attempt(self, *command: str | Path, **environment: str) -> tuple[int, str]:
        """Return the exit status and the output of a command."""
        options = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(command, cwd=self.folder, env=self.environment | environment, text=True, **options)
        return done.returncode, done.stdout

    def run(self, *command: str | Path, **environment: str) -> str:
        """Return the output of a command that must succeed."""
        status, output = self.attempt(*command, **environment)
        assert status == 0, output[-6000:]
        return output

    def play(self, playbook: str, *options: str | Path) -> list[str]:
        """Run a playbook, and return the names of the tasks that changed something."""
        tasks = self.run("ansible-playbook", playbook, *options).split("\nTASK [")[1:]
        return [task.partition("]")[0] for task in tasks if re.search("(?m)^changed: ", task)]

    def write(self, files: dict[str, str]) -> None:
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def build(self, checkout: Path = REPOSITORY) -> Path:
        """Return the tarball of a checkout."""
        self.run("ansible-galaxy", "collection", "build", checkout, "--output-path", self.home)
        (tarball,) = self.home.glob("*.tar.gz")
        return tarball

    def install(self, source: str | Path, *options: str) -> None:
        self.run("ansible-galaxy", "collection", "install", source, *options)


@contextmanager
def lab(project, hosts, groups, secrets=(), **variables):
    """Replace the example's hosts by lab hosts in these groups."""
    project.play(PREFIX + "init")
    children = {"lab": {"hosts": {host: {"lab_host_number": number} for number, host in enumerate(hosts, 11)}}}
    children |= {group: {"hosts": dict.fromkeys(members)} for group, members in groups.items()}
    variables |= {name: f"{{{{ vault_{name} }}}}" for name in secrets}
    project.write({"inventory/hosts.yml": yaml.safe_dump({"all": {"children": children}}), **TEAM_ROLES})
    project.write({"inventory/group_vars/all/test.yml": yaml.safe_dump(variables)})
    with (project.folder / "inventory/group_vars/all/vault.yml.example").open("a") as example:
        example.writelines(f"vault_{name}:\n" for name in secrets)
    try:
        project.play(PREFIX + "lab")
        yield
    finally:
        project.play(PREFIX + "lab", "-e", "lab_state=absent")


def shell(project, host, command):
    return project.run("ssh", "-F", ".lab/inventory/ssh_config", host, command)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        project, source = Project(Path(temporary)), REPOSITORY
        if "--released" in sys.argv:
            source = Path(temporary, "released")
            project.run("git", "clone", "--quiet", "--no-checkout", REPOSITORY, source)
            project.run("git", "-C", source, "checkout", "--quiet", [*RELEASES.values()][-1])
        project.install(project.build(source))
        project.play("celery_platform.stack.init")
        assert project.play("celery_platform.stack.site", "-i", sys.argv[1])
