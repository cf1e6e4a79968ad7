"""Finding, saving and checking the vault, with real inventories, Git repositories and local hosts."""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible.errors import AnsibleActionFail
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.playbook.play_context import PlayContext
from ansible.playbook.task import Task
from ansible.plugins.loader import action_loader, connection_loader, lookup_loader
from ansible.template import Templar
from ansible.vars.hostvars import HostVars
from ansible.vars.manager import VariableManager
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inventories import unsaved_vaults

from support import REPOSITORY

OLD, NEW = "nX7cY2pK9mQ4wL8vD3fG6hJ1", "Zq8wN3vB6mK1xC5rT9yH2jL7"
VAULT = f"vault_redis: {OLD}\n"


def hosts(name: str) -> str:
    groups = {group: {"hosts": {f"{name}1": None}} for group in ("celery_platform", "celery_worker", "redis")}
    return yaml.safe_dump({name: {"children": groups}})


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (file := directory / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("->"):
            file.symlink_to(directory / text[2:])
        else:
            file.write_text(text)
            file.chmod(0o700 if text.startswith("#!") else 0o600)


def variables_of(*sources: Path) -> dict[str, Any]:
    loader = DataLoader()
    inventory = InventoryManager(loader, list(map(str, sources)))
    manager = VariableManager(loader, inventory)
    HostVars(inventory, manager, loader)
    return dict(manager.get_vars(host=inventory.get_hosts("redis")[0]), ansible_inventory_sources=list(map(str, sources)))


def act(name: str, variables: dict[str, Any], **arguments: Any) -> Any:
    task, loader = Task(), DataLoader()
    task.args = arguments
    connection = connection_loader.get("local", PlayContext())
    action = action_loader.get(f"celery_platform.stack.{name}", task, connection, PlayContext(), loader, Templar(loader, variables), None)
    return action.run(task_vars=variables)


@pytest.fixture
def project(tmp_path: Path) -> Path:
    """Return a directory that is nested deeply enough that no other test's inventory is its sibling."""
    return tmp_path / "project/inventories"


DIRECTORIES = {"production/hosts.yml": hosts("production"), "staging/hosts.yml": hosts("staging")}
FILES = {"production.yml": hosts("production"), "staging.yml": hosts("staging")}
LISTED = {group: ["one"] for group in ("production", "redis", "celery_platform")} | {"_meta": {"hostvars": {}}}
SCRIPTS = {"production.sh": f"#!/bin/sh\necho '{json.dumps(LISTED)}'", "staging.sh": "#!/bin/sh\nexit 1"}


@pytest.mark.parametrize(
    ("files", "sources", "example", "expected"),
    [
        (DIRECTORIES, "production", "production/group_vars/all", "production/group_vars/all"),
        (FILES | {"group_vars/staging/vault.yml": VAULT}, "production.yml", "group_vars/production", "group_vars/production"),
        (FILES | {"group_vars/staging/vault.yml": VAULT}, "production.yml", "group_vars/all", "group_vars/production"),
        (DIRECTORIES | {"cloud/hosts": "production1\n"}, "cloud production", "production/group_vars/all", "production/group_vars/all"),
        (SCRIPTS, "production.sh", "group_vars/all", "group_vars/production"),
    ],
)
def test_environment_gets_and_rotates_its_own_vault(
    project: Path, files: dict[str, str], sources: str, example: str, expected: str
) -> None:
    write(project, files | {f"{example}/vault.yml.example": "vault_redis:\n"})
    paths = [project / source for source in sources.split()]
    assert act("generate_secrets", {}, sources=list(map(str, paths)))["missing"] == ["vault_redis"]

    variables = variables_of(*paths)
    found = act("_find_vault", variables, passwords=[variables["vault_redis"]], keys=[], names=["*"])
    assert (found["vault"], found["names"]) == (str(project / expected / "vault.yml"), ["vault_redis"])
    assert {name: (project / name).read_text() for name in files} == files


def test_new_vault_does_not_override_secrets_in_use(project: Path) -> None:
    write(project, FILES | {"group_vars/all/vault.yml": VAULT, "group_vars/all/vault.yml.example": "vault_redis:\nvault_new:\n"})
    assert act("generate_secrets", {}, inventory=str(project / "production.yml"))["missing"] == ["vault_new"]
    assert variables_of(project / "production.yml")["vault_redis"] == OLD


@pytest.mark.parametrize(
    ("files", "sources"),
    [
        (FILES | {"group_vars/all/vault.yml": VAULT}, "production.yml"),
        (FILES | {"group_vars/redis.yml": VAULT}, "production.yml"),
        (FILES | {"group_vars/production/vault.yml": VAULT, "group_vars/staging": "->group_vars/production"}, "production.yml"),
        (SCRIPTS | {"group_vars/all/vault.yml": VAULT}, "production.sh"),
        (DIRECTORIES | {"production/group_vars/all/vault.yml": VAULT, "staging/group_vars": "->production/group_vars"}, "production"),
        (DIRECTORIES | {"common/hosts": "bastion\n", "common/group_vars/all/vault.yml": VAULT}, "common production"),
    ],
)
def test_shared_vault_is_not_rotated(project: Path, files: dict[str, str], sources: str) -> None:
    write(project, files)
    with pytest.raises(AnsibleActionFail, match=r"is shared with \S+staging.*its own copy"):
        act("_find_vault", variables_of(*(project / source for source in sources.split())), passwords=[OLD], keys=[], names=["*"])


def test_rotation_in_a_job_continues_only_after_a_push(project: Path, tmp_path: Path) -> None:
    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", "-C", project, "-c", "user.name=CI", "-c", "user.email=ci@localhost", *arguments], text=True)

    def rotate(step: str, *command: str) -> Any:
        variables = {"awx_job_id": 1, "site_vault_save_command": list(command)}
        return act(
            "generate_secrets", variables, vault=str(project / "all/vault.yml"), rotation=step, passwords=[OLD], keys=[], names=["*"]
        )

    write(project, {"all/vault.yml": VAULT})
    remote = str(tmp_path / "remote")
    for step in (["init"], ["init", "--bare", remote], ["remote", "add", "origin", remote], ["add", "-A"], ["commit", "-m", "Rotate"]):
        git(*step)
        with pytest.raises(AnsibleActionFail, match="no host uses the new secrets yet"):
            rotate("begun")
    git("push", "origin", "HEAD")
    assert git("ls-files").split() == ["all/vault.yml"]
    assert rotate("begun")["under_way"]

    with pytest.raises(AnsibleActionFail, match=r"(?s)not finished.*exited with status 3") as refused:
        rotate("ended", "sh", "-c", 'cat "$VAULT_FILE"; exit 3')
    assert "vault_redis" not in str(refused.value)
    rotate("ended", "sh", "-c", f'cp "$VAULT_FILE" {tmp_path}/saved')
    assert list(yaml.safe_load((tmp_path / "saved").read_text())) == ["vault_redis"]
    assert not unsaved_vaults.unsaved_edit(project / "all/vault.yml")


def play(project: Path, task: dict[str, Any], *options: str) -> tuple[int, str]:
    """Run a task in a user's play. Each host keeps its records in a directory of its own."""
    tasks = [{"import_role": {"name": "celery_platform.stack.site"}}, task]
    (playbook := project.parent / "play.yml").write_text(yaml.safe_dump([{"hosts": "redis", "gather_facts": False, "tasks": tasks}]))
    local = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": sys.executable}
    local |= {"__site_secret_history": f"{project.parent}/{{{{ __common_peer | default(inventory_hostname) }}}}", "__lock_wanted": False}
    command = [
        str(Path(sys.executable).with_name("ansible-playbook")),
        "-i",
        str(project),
        str(playbook),
        "-e",
        json.dumps(local),
        *options,
    ]
    done = subprocess.run(command, cwd=REPOSITORY, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    return done.returncode, " ".join((done.stdout + done.stderr).split())


RECORD = {"celery_platform.stack._secret_history": {"roles": ["redis"], "record": True}}
REDIS = {"hosts": "[redis]\none\ntwo\n", "group_vars/all/main.yml": "redis_requirepass: '{{ vault_redis }}'\n"}


@pytest.mark.slow
def test_outdated_vault_is_refused(project: Path) -> None:
    write(project, REDIS | {"group_vars/all/vault.yml": VAULT})
    for options in ([], ["-e", f"vault_redis={NEW}"]):
        code, output = play(project, RECORD, "--limit=one", *options)
        assert code == 0, output
    record = project.parent / "one/redis.json"
    assert record.stat().st_mode & 0o077 == 0
    assert OLD not in record.read_text()

    # This tag skips the preflight.
    code, output = play(
        project,
        {"import_role": {"name": "celery_platform.stack.redis", "rolespec_validate": False}},
        "--check",
        "--tags=redis_configure",
        "--limit=one",
    )
    assert code == 2
    assert f"one has replaced or revoked: vault_redis in {project}/group_vars/all/vault.yml" in output, output
    assert OLD not in output

    code, output = play(project, RECORD, "--limit=one", "-e", "site_reuse_secrets=true")
    assert code == 0, output
    checks = yaml.safe_load((REPOSITORY / "roles/common/tasks/preflight.yml").read_text())
    block = {"block": [task for task in checks if RECORD.keys() & task.keys()], "vars": {"common_roles": ["redis"]}}
    assert "one has replaced or revoked" in play(project, block, "--limit=two", "-e", f"vault_redis={NEW}")[1]

    record.write_text("{")
    assert "is damaged" in play(project, RECORD, "--limit=one")[1]


def test_secrets_generated_in_a_job_reach_only_lab_hosts(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(project, REDIS | {"lab": "[lab]\ntwo\n", "group_vars/all/vault.yml.example": "vault_redis:\n"})
    monkeypatch.setenv("CI", "true")
    act("generate_secrets", {}, inventory=str(project))

    assert "would be lost when this job ends" in play(project, RECORD)[1]
    assert [path.parent.name for path in project.parent.glob("*/redis.json")] == ["two"]


SETTINGS = """
site_groups: [redis]
vault_mail: SECRET
redis_maxmemory: PUBLIC
packages_proxy: http://apt:SECRET@PUBLIC:3128
alertmanager_receivers: {pagerduty_configs: [{routing_key: SECRET, severity: PUBLIC}], webhook_configs: [{url: "https://hooks/SECRET"}]}
alertmanager_global: {smtp_auth_secret: SECRET, smtp_from: PUBLIC}
celery_app_routes: {shop.refresh_token: {routing_key: PUBLIC}}
celery_app_environment: {MAIL: "PUBLIC {{ vault_mail | b64encode }}", API_TOKEN: SECRET, BANK: "{{ lookup('pipe', 'echo SECRET') }}"}
"""


def test_settings_record_covers_settings_but_no_secrets(project: Path) -> None:
    def digests(secret: str, public: str, *records: dict[str, str], host: str = "one") -> Any:
        settings = SETTINGS.replace("SECRET", secret).replace("PUBLIC", public)
        write(project, {"hosts": f"[redis]\n{host}\n", "group_vars/all.yml": settings})
        variables = variables_of(project)
        lookup = lookup_loader.get("celery_platform.stack.settings_digests", templar=Templar(DataLoader(), variables))
        return lookup.run(records, variables)[0]

    record = digests("a", "x")
    assert digests("b", "x", record) == record
    changed = {name for name, _ in digests("a", "y", record).items() ^ record.items()}
    assert changed == yaml.safe_load(SETTINGS).keys() - {"site_groups", "vault_mail"}
    assert not set(digests("a", "x", host="two").values()) & set(record.values())

    released = {"packages_proxy": hashlib.sha256(b'"http://apt:a@x:3128"').hexdigest()[:16]}
    assert digests("a", "x", released).items() >= released.items()
    assert digests("a", "x", released).keys() == record.keys() - {"the salt"}


def test_separate_source_for_the_vault_is_not_mistaken_for_a_shared_vault(project: Path) -> None:
    write(project, {"shop/hosts.yml": hosts("shop"), "private/hosts": "bastion\n", "private/group_vars/all/vault.yml": VAULT})
    write(project, {"scripts/build": "#!/bin/sh\n"})
    assert act("_find_vault", variables_of(project / "shop", project / "private"), passwords=[OLD], keys=[], names=["*"])["names"]
