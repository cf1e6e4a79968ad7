"""One run takes the lock through Ansible's ssh plugin. Stand-ins for ssh, sudo and su run its commands on this machine."""

from __future__ import annotations

import json
import sys

import pytest

from support.collection import Project

#: Logs the arguments of each call in one line.
SSH = """#!/bin/sh
printf '%s\\n' "$*" >> "$0.log"
for last; do :; done
exec sh -c "$last"
"""
BECOME = '#!/bin/sh\nfor last; do :; done\nexec sh -c "$last"\n'
DEPLOYMENT = "0123456789ab"
HOSTS = {
    "plain": {"__site_deployment": {"id": DEPLOYMENT}},
    "sudo": {"ansible_become": True, "__site_deployment": {"skipped": True}},
    "su": {"ansible_become": True, "ansible_become_method": "su", "__site_deployment": {"id": ""}},
    "requiretty": {"ansible_become": True, "ansible_pipelining": False},
}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    project = Project(tmp_path_factory.mktemp("keeper"))
    programs = {f"{host}.ssh": SSH for host in HOSTS} | {"become": BECOME}
    own = f"{project.folder}/{{{{ inventory_hostname }}}}"
    variables = {"ansible_ssh_executable": f"{own}.ssh", "ansible_become_exe": f"{project.folder}/become", "__lock_directory": own}
    variables |= {"ansible_pipelining": True, "ansible_ssh_transfer_method": "piped", "ansible_python_interpreter": sys.executable}
    variables |= {"ansible_remote_tmp": f"{own}.tmp"}
    tasks = [{"celery_platform.stack.deploy_lock": None}, {"shell": f"cp {own}/*.lease {own}.lease"}]
    project.write(programs | {"hosts.yml": json.dumps({"all": {"hosts": HOSTS, "vars": variables}})})
    project.write({"job.yml": json.dumps([{"hosts": "all", "gather_facts": False, "tasks": tasks}])})
    for name in programs:
        (project.folder / name).chmod(0o755)
    project.use_checkout()
    environment = {"AWX_HOST": "https://ci:secret@awx.example/"}
    # The callback waits for the keepers at the end of the run.
    environment["ANSIBLE_CALLBACKS_ENABLED"] = "celery_platform.stack.one_run"
    awx = {"awx_user_name": "on-call", "awx_job_id": 7, "awx_project_revision": "4be1c07a"}
    project.run("ansible-playbook", "-i", "hosts.yml", "job.yml", "-e", json.dumps(awx), **environment)
    return project.folder


@pytest.mark.parametrize(("host", "terminal"), [("plain", False), ("sudo", False), ("su", True), ("requiretty", True)])
def test_keeper_requests_a_terminal_only_if_become_may_need_it(folder, host, terminal):
    calls = [line.split() for line in (folder / f"{host}.ssh.log").read_text().splitlines() if "lease=held" in line]

    assert {"-tt" in call for call in calls} == {terminal}
    assert list((folder / host).glob("*.lease")) == []


@pytest.mark.parametrize("file", ["{}.lease", "{}/audit.log"])
def test_record_names_the_deployment_and_the_awx_job(folder, file):
    records = [json.loads((folder / file.format(host)).read_text()) for host in HOSTS]

    assert [record["deployment"] for record in records] == [DEPLOYMENT, "", "", ""]
    assert [records[0][name] for name in ("user", "job", "revision")] == ["on-call", "https://awx.example/#/jobs/playbook/7", "4be1c07a"]
