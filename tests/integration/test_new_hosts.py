"""Hosts that join a running fleet: their release, the limit, and the host of a scheduled companion. The probes' results are given."""

import json
import os
import socket
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
import yaml

from support import REPOSITORY, preflight

HOSTS = ["app1", "app2", "app3"]
TIMER = "celery-orders-timer@clean.timer"
COMPANIONS = [{"name": "clean", "command": "true", "schedule": "daily"}, {"name": "web", "command": "true"}]


def probe(release="", commit="", drained=False, timers=()):
    """Return the preflight's result for a host. Without a release, the host is new."""
    found = {"release": f"/opt/celery/orders/releases/{release}-py3.13", "image": "", "commit": commit, "timers": list(timers)}
    ownership = preflight.PROBE["ownership"] | {"applications": {"orders": found} if release else {}}
    paths = preflight.PROBE["host"]["paths"] + ["/etc/celery/drained.prom"] * drained
    return preflight.PROBE | {"roles": ["celery_app"], "ownership": ownership, "host": preflight.PROBE["host"] | {"paths": paths}}


def fleet(folder, probes, **settings):
    """Return a site whose hosts are listed in reverse order. A host without a probe is outside the run."""
    site = preflight.site(folder, {"redis": ["one"], "celery_worker": HOSTS[::-1]}, **settings)
    reached = [host for host, found in zip(HOSTS, probes, strict=True) if found]
    for host, found in zip(HOSTS, probes, strict=True):
        run = {"ansible_play_batch": reached, "ansible_play_hosts_all": reached, "ansible_limit": ",".join(reached)}
        site.manager.set_nonpersistent_facts(host, run | ({"__common_probe": found} if found else {}))
    return site


OLD, HOLDER = probe("aaa"), probe("aaa", timers=[TIMER])


@pytest.mark.parametrize(
    ("probes", "expected"),
    [
        pytest.param([probe(), probe(), probe()], ["app1"], id="first deploy"),
        pytest.param([OLD, OLD, HOLDER], ["app3"], id="stays"),
        pytest.param([probe(), OLD, OLD], ["app2"], id="not on a new host"),
        pytest.param([OLD, None, None], [], id="another host may have it"),
        pytest.param([None, HOLDER, None], ["app2"], id="limit"),
        pytest.param([OLD, HOLDER, HOLDER], ["app2"], id="two hosts have it"),
        pytest.param([probe("aaa", drained=True, timers=[TIMER]), HOLDER, OLD], ["app2"], id="copy from an image"),
    ],
)
def test_scheduled_companion_runs_on_one_host(tmp_path, probes, expected):
    site = fleet(tmp_path, probes, celery_app_companions=COMPANIONS)
    reached = [host for host, found in zip(HOSTS, probes, strict=True) if found]
    names = {host: site.value("__celery_app.companions | map(attribute='name')", host) for host in reached}
    assert names == {host: ["clean"] * (host in expected) + ["web"] for host in reached}
    assert site.value("__celery_app.unplaced_companions", reached[0]) == ([] if expected else ["clean"])


@pytest.mark.parametrize(
    ("probes", "joins", "problem"),
    [
        ([probe(), OLD, OLD], True, ""),
        ([probe(), OLD, probe("bbb", drained=True)], True, ""),
        ([probe("bbb", drained=True), OLD, None], True, ""),
        ([probe("bbb"), OLD, OLD], False, ""),
        ([probe("bbb", drained=True), None, None], False, ""),
        ([probe(), OLD, probe("bbb")], True, "different releases of orders: aaa on app2; bbb on app3"),
        ([probe(), None, None], True, "--limit app1,app2,one"),
        ([probe(), probe(), probe()], True, "without --keep-release first"),
    ],
)
def test_host_joins_only_a_release_that_the_run_knows(tmp_path, probes, joins, problem):
    site = fleet(tmp_path, probes, site_keep_release=True)
    site.probe = probes[0]
    found = [text for text in site.judge(host="app1") if "release" in text]
    assert (site.value("__celery_app.joins", "app1"), len(found)) == (joins, bool(problem)), found
    assert problem in "".join(found)


def test_other_operations_install_no_release(tmp_path):
    site = fleet(tmp_path, [probe("bbb", drained=True), OLD, OLD], site_keep_release=True, __site_reconfigures=True)
    assert site.value("__celery_app.release_directory", "app1").endswith("/bbb-py3.13")


def test_other_operations_advise_adding_a_new_host_without_new_code(tmp_path):
    site = fleet(tmp_path, [probe(), OLD, OLD], site_keep_release=True, __site_reconfigures=True)
    site.probe = probe()
    assert "Run `celery-stack deploy --keep-release` first" in "".join(site.judge(host="app1"))


def test_deploy_commands_do_not_run_on_a_new_host(tmp_path):
    assert fleet(tmp_path, [probe(), OLD, OLD]).value("__celery_app.first_host", "app1") == "app2"


class Project:
    """An application in a Git repository, and the tasks of a deploy that pack it."""

    def __init__(self, folder, is_url=False):
        self.folder, self.repository = folder, folder / "repository"
        (self.repository / "shop").mkdir(parents=True)
        (self.repository / "shop/requirements.txt").write_text("celery==5.7.0\n")
        self.git("init", "--quiet", "--initial-branch=main")
        self.source = f"git+file://{self.repository}@main#subdirectory=shop" if is_url else f"{self.repository}/shop"
        (folder / "lookup_plugins").symlink_to(REPOSITORY / "playbooks/lookup_plugins")

    def git(self, *words):
        return subprocess.check_output(["git", "-C", self.repository, "-c", "user.name=CI", "-c", "user.email=ci@localhost", *words])

    def write(self, code, commit=True):
        (self.repository / "shop/tasks.py").write_text(code)
        if commit:
            self.git("add", "--all")
            self.git("commit", "--quiet", "--message", code)

    def play(self, tasks, hosts, *arguments, **variables):
        variables |= {"ansible_connection": "local", "ansible_python_interpreter": sys.executable, "celery_app_name": "orders"}
        variables |= {"celery_app_source": self.source, "celery_app_build_directory": f"{self.folder}/build"}
        (self.folder / "hosts.yml").write_text(yaml.safe_dump({"all": {"vars": variables, "children": hosts}}))
        play = {"hosts": "celery_worker", "gather_facts": False, "vars_files": "{{ lookup('celery_platform') }}", "any_errors_fatal": True}
        (self.folder / "play.yml").write_text(yaml.safe_dump([play | {"tasks": [{"import_role": {"name": "site"}}, *tasks]}]))
        done = subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", "hosts.yml", "play.yml", *arguments],
            cwd=self.folder,
            env=os.environ | {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_STDOUT_CALLBACK": "progress"},
            stdin=subprocess.DEVNULL,
            text=True,
            capture_output=True,
        )
        return done.returncode, done.stdout + done.stderr

    def pack(self, deployed=None):
        """Return the exit status, the output and the packed release: of a first deploy, or for a host that joins a `deployed` release."""
        hosts = {"new": {"__common_probe": probe()}} | ({"deployed": {"__common_probe": deployed}} if deployed else {})
        tasks = [
            {"import_role": {"name": "celery_app", "tasks_from": "pack.yml"}, "when": "__site.reads_source"},
            {"copy": {"content": "{{ __celery_app.packed | to_json }}", "dest": f"{self.folder}/packed.json"}, "run_once": True},
        ]
        variables = {"site_keep_release": bool(deployed), "__site_facts": {"facts": {"python": {"version": {"major": 3, "minor": 13}}}}}
        code, shown = self.play(tasks, {"celery_worker": {"hosts": hosts}}, **variables)
        return code, shown, None if code else json.loads((self.folder / "packed.json").read_text())


@pytest.mark.parametrize("is_url", [False, True])
def test_new_host_gets_the_recorded_commit(tmp_path, is_url):
    project = Project(tmp_path, is_url)
    if not is_url:
        library = Project(tmp_path / "library")
        library.write("library")
        project.git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add", "../library/repository", "shop/library")
    project.write("released = True")
    code, shown, released = project.pack()
    assert code == 0, shown
    Path(released["archive"]).unlink()
    project.write("released = False")
    project.write("unfinished", commit=False)

    code, shown, packed = project.pack(probe(released["id"], released["commit"]))

    assert code == 0, shown
    with tarfile.open(packed["archive"]) as archive:
        assert archive.extractfile("app/tasks.py").read() == b"released = True"
    assert (packed["commit"], (project.repository / "shop/tasks.py").read_text()) == (released["commit"], "unfinished")


@pytest.mark.parametrize(
    ("commit", "reason"),
    [
        ("{}-dirty", "It was built with uncommitted changes"),
        pytest.param("{}", "now gives another release", marks=pytest.mark.slow),
        pytest.param("0123456789ab", "A new host needs the commit 0123456789ab", marks=pytest.mark.slow),
    ],
)
def test_release_that_cannot_be_built_again_is_refused(tmp_path, commit, reason):
    project = Project(tmp_path)
    project.write("released = True")
    code, shown, _ = project.pack(probe("aaa", commit.format(project.git("rev-parse", "HEAD").decode()[:12])))
    assert (code, reason in shown) == (2, True), shown


@pytest.mark.parametrize(
    ("is_listening", "release", "is_refused"),
    [(False, "", True), pytest.param(True, "", False, marks=pytest.mark.slow), pytest.param(False, "aaa", False, marks=pytest.mark.slow)],
)
def test_limit_is_refused_if_the_broker_does_not_admit_a_new_host(tmp_path, is_listening, release, is_refused):
    (play,) = (one for one in yaml.safe_load((REPOSITORY / "playbooks/preflight.yml").read_text()) if "source" in one["name"])
    (guard,) = (task for task in play["tasks"] if "--limit" in task["name"])
    (tmp_path / "tasks").symlink_to(REPOSITORY / "playbooks/tasks")
    worker = {"__common_probe": probe(release), "__site_identity": {"record": {"names": ["app1"]}}, "ansible_host": "127.0.0.2"}
    hosts = {"celery_worker": {"hosts": {"app1": worker}}, "redis": {"hosts": {"data1": {"ansible_host": "127.0.0.1"}}}}
    with socket.socket() as broker:
        broker.bind(("127.0.0.1", 0))
        if is_listening:
            broker.listen()
        code, shown = Project(tmp_path).play([guard], hosts, "--limit=app1", redis_port=broker.getsockname()[1])
    assert (code, "--limit app1,data1" in shown) == (2 * is_refused, is_refused), shown
