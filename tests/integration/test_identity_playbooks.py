"""Host selection with several deployments in one repository. The hosts are directories."""

import json
import re
import shutil
import sys

import pytest

from support.collection import Project

CLAIM = {"celery_platform.stack._deployment": {"step": "claim"}}
SHARED = {"import_role": {"name": "celery_platform.stack.site"}}
SHOW = {"debug": {"msg": "selected={{ inventory_hostname }}"}}
DOWN = {"ansible_connection": "ssh", "ansible_host": "127.0.0.1", "ansible_port": 1}


class Team(Project):
    def __init__(self, folder):
        super().__init__(folder)
        self.layout = "directory"
        self.use_checkout()
        self.environment |= {"ANSIBLE_PIPELINING": "1"}
        play = {"hosts": "celery_platform", "gather_facts": False, "tasks": [SHARED, CLAIM, SHOW]}
        self.write(
            {
                ".git/HEAD": "",
                "site.yml": json.dumps([{"import_playbook": "celery_platform.stack.hosts", "vars": {"__site_assigns_id": True}}, play]),
            }
        )
        self.write({"role.yml": json.dumps([play | {"hosts": "redis"}])})

    def inventory(self, name, members, others="", **host_variables):
        """Write an inventory, and return the options that select it."""
        common = {"ansible_connection": "local", "ansible_become": False, "ansible_python_interpreter": sys.executable}
        # `item` is the host of a delegated task.
        disk = "{{ disk | default(item) | default(inventory_hostname) }}"
        common |= {"__lock_directory": f"{self.folder}/{disk}", "redis_requirepass": "shared"}
        hosts = {host: common | host_variables.get(host, {}) for host in f"{others} {members}".split()}
        cloud, groups = {"cloud": {"hosts": hosts}}, {"redis": {"hosts": dict.fromkeys(members.split())}}
        if self.layout == "script":
            listed = {"cloud": list(hosts), "redis": members.split(), "_meta": {"hostvars": hosts}}
            self.write({f"{name}.sh": f"#!/bin/sh\necho '{json.dumps(listed)}'\n"})
            (self.folder / f"{name}.sh").chmod(0o755)
            return [f"-i{name}.sh"]
        files = {
            "directory": {f"inventories/{name}/hosts.yml": cloud | groups},
            "file": {f"inventories/{name}.yml": cloud | groups},
            "several": {"cloud.yml": cloud, f"{name}.yml": groups},
        }[self.layout]
        self.write({path: json.dumps(content) for path, content in files.items()})
        return [f"-i{path.removesuffix('/hosts.yml')}" for path in files]

    def deploy(self, *options, playbook="site.yml", status=0):
        """Return the hosts that the run works on."""
        code, output = self.attempt("ansible-playbook", playbook, *options)
        assert code == status, output
        self.output = " ".join(output.split())
        return sorted(re.findall(r"selected=(\w+)", output))

    def ids(self):
        return {path.stem: path.read_text().split()[0] for path in self.folder.glob("*.deployment")}


@pytest.fixture
def team(tmp_path):
    return Team(tmp_path)


@pytest.mark.parametrize("layout", ["file", *(pytest.param(name, marks=pytest.mark.slow) for name in ("directory", "several", "script"))])
@pytest.mark.promise("The inventory lists a host of")
def test_host_of_another_deployment_is_used_only_after_a_move(team, layout):
    team.layout = layout
    assert team.deploy(*team.inventory("production", "p1 p2", "s1")) == ["p1", "p2"]
    assert team.deploy(*team.inventory("staging", "s1", "p1 p2")) == ["s1"]
    before = team.ids()
    assert before["p1"] == before["p2"] != before["s1"]

    mistake = team.inventory("staging", "s1 p2", "p1")
    assert team.deploy(*mistake, status=2) == []
    assert f"p2 belongs to the deployment {before['p1']}" in team.output
    assert team.ids() == before

    assert team.deploy(*mistake, "-e", '{"site_move_hosts": ["p2"]}') == ["p2", "s1"]
    assert team.ids() == before | {"p2": before["s1"]}


@pytest.mark.slow
def test_former_host_is_selected_but_aliases_and_hosts_without_an_id_are_not(team):
    team.deploy(*team.inventory("production", "p1 p2"))
    # This host has the files of 0.3.0 below old/.
    ssh = f'#!/bin/bash\nscript=${{@: -1}}; sh -c "${{script// \\// {team.folder}/old/}}"\n'
    team.write({"ssh": ssh, "old/var/lib/celery-platform/file": ""})
    (team.folder / "ssh").chmod(0o755)
    old = {"ansible_connection": "ssh", "ansible_ssh_executable": str(team.folder / "ssh")}
    others = {"router": {"ansible_connection": "missing"}, "twin": {"disk": "p1"}, "old": old, "down": DOWN}

    assert team.deploy(*team.inventory("production", "p1", " ".join([*others, "p2"]), **others)) == ["p1", "p2"]
    assert "old is outside this deployment's groups and has files of Celery Platform, but no deployment ID" in team.output


@pytest.mark.slow
@pytest.mark.needs("root")
def test_replacing_all_hosts_requires_listing_the_former_host(team):
    team.deploy(*team.inventory("production", "old"))
    before = team.ids()
    options = team.inventory("production", "new", "old")

    assert team.deploy(*options, status=2) == []
    assert "this inventory has deployed old" in team.output
    assert team.ids() == before

    team.write({"inventories/production/retired.yml": "celery_platform: {hosts: {old: }}"})
    assert team.deploy(*options) == ["new", "old"]
    assert team.ids() == {"new": before["old"], "old": before["old"]}


@pytest.mark.slow
def test_run_limited_to_a_new_host_uses_the_existing_id(team):
    team.deploy(*team.inventory("production", "p1"))

    assert team.deploy(*team.inventory("production", "p1 p2"), "--limit=p2") == ["p2"]
    assert team.ids()["p2"] == team.ids()["p1"]


@pytest.mark.slow
def test_provisional_deployment_id_from_an_outage_is_replaced_later(team):
    team.deploy(*team.inventory("production", "p1"))
    original = team.ids()["p1"]
    team.deploy(*team.inventory("production", "p1 p2", p1=DOWN), status=4)
    assert team.ids()["p2"] != original

    team.deploy(*team.inventory("production", "p1 p2"))

    assert team.ids() == {"p1": original, "p2": original}


@pytest.mark.slow
def test_check_mode_and_a_rename_change_no_id(team):
    options = team.inventory("production", "p1")
    team.deploy(*options, "--check")
    assert team.ids() == {}
    team.deploy(*options)
    before = team.ids()
    shutil.move(team.folder / "inventories/production", team.folder / "inventories/live")

    assert team.play("site.yml", "-iinventories/live") == []
    assert team.ids() == before


@pytest.mark.slow
def test_role_in_a_users_play_claims_and_checks_its_hosts(team):
    team.deploy(*team.inventory("production", "p1 p2"), playbook="role.yml")
    before = team.ids()
    assert before["p1"] == before["p2"]

    assert team.deploy(*team.inventory("staging", "p2"), playbook="role.yml", status=2) == []
    assert team.deploy(*team.inventory("production", "p1 p2")) == ["p1", "p2"]
    assert team.ids() == before


@pytest.mark.slow
@pytest.mark.parametrize("playbook", ["redis", *(f"operations.{name}" for name in ("drain", "pause", "backup", "restore", "unlock"))])
def test_operation_stops_at_a_host_of_another_deployment(team, playbook):
    team.deploy(*team.inventory("production", "p1"))

    team.deploy(*team.inventory("staging", "p1"), "--check", playbook=f"celery_platform.stack.{playbook}", status=2)

    assert "p1 belongs to the deployment" in team.output


@pytest.mark.slow
def test_late_responding_host_has_its_deployment_id_checked_before_locking(team):
    team.deploy(*team.inventory("production", "p1"))
    play = {"hosts": "all", "gather_facts": False, "vars": {"ansible_connection": "local"}}
    play["tasks"] = [{"celery_platform.stack.deploy_lock": None}, SHOW]
    team.write({"late.yml": json.dumps([{"import_playbook": "celery_platform.stack.hosts"}, play])})

    assert team.deploy(*team.inventory("staging", "p1", p1=DOWN), playbook="late.yml", status=2) == []
    assert "has another deployment ID" in team.output


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["history", pytest.param("unlock", marks=pytest.mark.slow)])
def test_operation_skips_a_dead_host_and_contacts_no_unrelated_host(team, operation):
    team.deploy(*team.inventory("production", "p1 p2 former"))
    # The former member misses the run that would have removed its services.
    team.deploy(*team.inventory("production", "p1 p2", "former", former=DOWN))
    team.write({"ssh": f"#!/bin/sh\ntouch {team.folder}/contacted\n"})
    (team.folder / "ssh").chmod(0o755)
    unrelated = {"ansible_connection": "ssh", "ansible_ssh_executable": str(team.folder / "ssh")}
    playbook = f"celery_platform.stack.operations.{operation}"

    team.deploy(*team.inventory("production", "p1 p2", "unrelated former", p1=DOWN, unrelated=unrelated), playbook=playbook)

    assert "Skipping p1, which is unreachable" in team.output
    task = "Run the calls of each host" if operation == "history" else "Check which hosts are reachable"
    assert "ok: [former]" in team.output.partition(task)[2]
    assert not (team.folder / "contacted").exists()

    team.deploy(*team.inventory("production", "p1", p1=DOWN), playbook=playbook, status=2)
    assert "none is reachable: p1" in team.output
