"""rollback.yml, releases.yml and the deploy's last steps, on hosts that are directories. Their revisions have no units."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemd_units import replace_link
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import rollback

from support import REPOSITORY

pytestmark = pytest.mark.needs("root")

#: Logs the application's commands. The command `fail` fails, and so does the test task on a host that has the file `broken`.
#: The comparison prints the file `verdict`, if the host has it. For a restored release, it prints the file `restored`.
#: With the file `untestable`, the test task cannot be run. The file `tested` lists the hosts in the order of their tests.
CELERY_EXEC = """#!/bin/sh
shift 2
case $1 in
    celery-platform)
        case "$*" in
            *--restored=*) exec cat "$HOST_DIRECTORY/restored" ;;
            *--compare=*)
                basename "$HOST_DIRECTORY" >> "$HOST_DIRECTORY/../tested"
                [ ! -e "$HOST_DIRECTORY/untestable" ] || exit 70
                cat "$HOST_DIRECTORY/verdict" 2> /dev/null && exit 65 ;;
        esac
        [ "$2" != round-trip ] || [ ! -e "$HOST_DIRECTORY/broken" ] ;;
    fail) echo "no such table" >&2; exit 3 ;;
    *) echo "$CELERY_REVISION $*" >> "$HOST_DIRECTORY/../log" ;;
esac
"""
STEPS = [{"import_role": {"name": "celery_app", "tasks_from": name}} for name in ("check.yml", "migrate.yml")]
PLAYS = yaml.safe_load((REPOSITORY / "playbooks/stages/celery.yml").read_text())
#: The plays of a minimal deploy: the preflight's first contact, the check, the deploy commands, and the real plays for the switch.
DEPLOY = [
    {"hosts": "all", "gather_facts": False, "tasks": [{"raw": "true", "register": "__site_facts"}]},
    {"hosts": "all", "gather_facts": False, "any_errors_fatal": True, "tasks": STEPS},
    *(play for play in PLAYS if play["name"] in ("Start the new revision, host by host", "Wait for busy workers")),
    {"hosts": "all", "gather_facts": False, "tasks": [{"debug": {"msg": "A later play has run."}}]},
]
MAIL, INSERT = ({"task": f"shop.{name}", "errors": 9, "runs": 9, "error": "NameError"} for name in ("mail", "insert"))
#: Nothing listens on this port.
UNREACHABLE = {"ansible_connection": "ssh", "ansible_host": "127.0.0.1", "ansible_port": 1}


class Site:
    def __init__(self, folder):
        self.folder = folder
        (folder / "bin").mkdir()
        (folder / "log").touch()
        (folder / "lookup_plugins").symlink_to(REPOSITORY / "playbooks/lookup_plugins")
        (folder / "tasks").symlink_to(REPOSITORY / "playbooks/operations/tasks")
        for name, text in {"celery-exec": CELERY_EXEC, "systemctl": "#!/bin/sh\n"}.items():
            (folder / "bin" / name).write_text(text)
            (folder / "bin" / name).chmod(0o755)
        self.hosts = {"one": {}, "two": {}}
        self.variables = {
            "ansible_connection": "local",
            "ansible_python_interpreter": sys.executable,
            "host_directory": f"{folder}/{{{{ inventory_hostname }}}}",
            "__lock_directory": f"{folder}/lock",
            "celery_app_name": "shop",
            "celery_app_redis_password": "not-a-real-password",
            "celery_app_home": "{{ host_directory }}/opt",
            "celery_app_deploy_commands": ["migrate up"],
            "celery_app_rollback_commands": ["migrate down"],
        }

    def run(self, plays, *arguments):
        path = {"path": "{{ host_directory }}/etc"}
        local = {
            "become": False,
            "module_defaults": {f"celery_platform.stack.{name}": path for name in ("celery_revision", "celery_releases")},
            "environment": {"PATH": f"{self.folder}/bin:{os.environ['PATH']}", "HOST_DIRECTORY": "{{ host_directory }}"},
        }
        (self.folder / "play.yml").write_text(yaml.safe_dump([play | local for play in plays if "hosts" in play]))
        workers = {"celery_worker": {"hosts": self.hosts, "vars": self.variables}}
        (self.folder / "hosts.yml").write_text(yaml.safe_dump({"celery_platform": {"children": workers}}))
        secrets = "{{ host_directory }}/secrets"
        extra = json.dumps(
            {"__model_overrides": {"celery_app.links": [], "celery_app.revision_contents": ["*"]}, "__site_secret_history": secrets}
        )
        done = subprocess.run(
            [Path(sys.executable).with_name("ansible-playbook"), "-i", "hosts.yml", "play.yml", "-e", extra, *arguments],
            cwd=self.folder,
            env=os.environ | {"ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg"), "ANSIBLE_STDOUT_CALLBACK": "progress"},
            stdin=subprocess.DEVNULL,
            text=True,
            capture_output=True,
        )
        return done.returncode, " ".join((done.stdout + done.stderr).split())

    def operate(self, name, *arguments):
        return self.run(yaml.safe_load((REPOSITORY / f"playbooks/operations/{name}.yml").read_text()), *arguments)

    def deploy(self, name, serial=1, *arguments, commit="", source="examples/shop"):
        for host in self.hosts:
            (self.folder / host / "opt/releases" / name).mkdir(parents=True, exist_ok=True)
            (self.folder / host / "opt/releases" / name / ".complete").write_text(f"{source}\n")
            replace_link(f"{self.folder}/{host}/etc/shop/next/release", f"{self.folder}/{host}/opt/releases/{name}")
        self.variables["celery_app_deploy_serial"] = serial
        self.variables["__celery_app_pack"] = {"id": name, "commit": commit}
        (self.folder / "tested").write_text("")
        return self.run(DEPLOY, *arguments)

    def break_task(self, host, **restored):
        """Make the comparison on a host find that the new release breaks shop.mail, and give the verdict on the restored release."""
        verdict = {"silent": [], "broken": [MAIL], "evidence": {"broken": {}, "worked": {}}}
        restored = {kind: [] for kind in ("recovered", "still_broken", "broken", "undecided", "failing")} | restored
        (self.folder / host).mkdir(exist_ok=True)
        for name, answer in (("verdict", verdict), ("restored", restored)):
            (self.folder / host / name).write_text(json.dumps({"celery-platform": answer}))

    def state(self):
        """Return the running releases, and the commands that ran since the last call."""
        commands = (self.folder / "log").read_text().splitlines()
        (self.folder / "log").write_text("")
        links = (self.folder / host / "etc/shop/current/release" for host in self.hosts)
        return "".join(link.resolve().name if link.exists() else "-" for link in links), commands


@pytest.mark.parametrize(
    ("variables", "serial", "releases"),
    [
        pytest.param({}, 1, "aaa", marks=pytest.mark.slow),
        pytest.param({}, 3, "aaa", marks=pytest.mark.slow),
        pytest.param({"celery_app_deploy_broken_tasks": "fail"}, 1, "bba", marks=pytest.mark.slow),
        pytest.param({"host_checks_ignored": ["CeleryTasksFailing"]}, 1, "bbb", marks=pytest.mark.slow),
        pytest.param(
            {"host_checks_ignored": ["CeleryTasksFailing"], "celery_app_deploy_broken_tasks": "rollback"}, 1, "aaa", marks=pytest.mark.slow
        ),
    ],
)
def test_task_broken_on_the_second_host_follows_the_rollback_policy(tmp_path, variables, serial, releases):
    site = Site(tmp_path)
    site.hosts["zero"] = {}
    site.variables |= variables | {"celery_app_deploy_commands": []}
    site.deploy("a", serial=3)
    site.break_task("two")

    code, shown = site.deploy("b", serial)

    assert (site.state()[0], code != 0) == (releases, releases != "bbb"), shown
    assert ("replay --all --task shop.mail" in shown) == (code != 0)
    assert ("Also rolled back, because this run had switched them: one" in shown) == (releases == "aaa")


@pytest.mark.slow
def test_release_rejection_is_reported_with_the_state_of_every_other_host(tmp_path):
    site = Site(tmp_path)
    site.hosts = {name: {} for name in ("down", "one", "two", "untestable", "excluded")}
    site.deploy("a", serial=5)
    site.hosts |= {"down": UNREACHABLE, "new": {}}
    site.break_task("two", recovered=["shop.mail"])
    (tmp_path / "untestable/untestable").touch()

    code, shown = site.deploy("b", [1, "100%"], "--limit=!excluded")

    assert (code, site.state()[0], "A later play" in shown) == (2, "aaaaa-", False), shown
    assert (tmp_path / "tested").read_text().split()[0] == "one"
    for text in (
        "two: These tasks worked before this release",
        "replay --all --task shop.mail",
        "untestable, before its switch was undone: The services started, but the test task could not be run.",
        "Also rolled back, because this run had switched them: one, untestable.",
        "The services of these new hosts were removed again: new.",
        "unreachable, and were neither changed nor checked: down.",
        "outside this run, and were neither changed nor checked: excluded.",
    ):
        assert shown.count(text) == 1, shown


@pytest.mark.parametrize(
    ("restored", "releases", "text"),
    [
        ({"broken": [INSERT]}, "bba", "now have these releases: a (commit 0123abc) on zero; b (commit 4567def) on one, two."),
        pytest.param({"still_broken": [MAIL]}, "aaa", "The cause is therefore outside the release", marks=pytest.mark.slow),
    ],
)
def test_other_hosts_follow_the_verdict_on_the_restored_release(tmp_path, restored, releases, text):
    site = Site(tmp_path)
    site.hosts["zero"] = {}
    site.deploy("a", serial=3, commit="0123abc")
    site.break_task("two", **restored)

    code, shown = site.deploy("b", commit="4567def")

    assert (code, site.state()[0], text in shown) == (2, releases, True), shown
    assert "failed" not in "".join(path.read_text() for path in tmp_path.glob("*/opt/releases/.history.json"))


@pytest.mark.slow
@pytest.mark.parametrize("is_needed", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_rollback_drains_a_host_without_the_previous_release_unless_it_is_needed(tmp_path, is_needed):
    site = Site(tmp_path)
    site.deploy("a", serial=2)
    site.hosts["new"] = {"celery_worker_list": [{"name": "video", "queues": ["video"]}]} if is_needed else {}
    site.deploy("b", serial=3)
    site.state()
    plays = yaml.safe_load((REPOSITORY / "playbooks/operations/rollback.yml").read_text())
    # The real module would drain the machine that runs this test.
    (drain,) = (task for task in plays[-1]["tasks"] if task.pop("celery_platform.stack.celery_drain", None))
    drain["debug"] = {"msg": "Draining {{ inventory_hostname }}."}

    code, shown = site.run(plays)

    assert (code, site.state()) == (2 if is_needed else 0, ("aab", ["current migrate down"])), shown
    assert re.findall(r"Draining (\w+)", shown) == ([] if is_needed else ["new"])
    assert re.search(r"deploy --keep-release( &&|;) .* undrain new", shown), shown
    assert ("it is the last worker of video" in shown) == is_needed


@pytest.mark.parametrize("commands", [["digest"], pytest.param(None, marks=pytest.mark.slow)])
def test_new_host_records_the_commands_of_the_release_that_it_joins(tmp_path, commands):
    site = Site(tmp_path)
    running = {"shop": {"release": "/opt/releases/a", "commands": commands}}
    probes = [{"roles": ["celery_app"], "ownership": {"applications": found}} for found in ({}, running)]
    site.hosts = {"new": {"__common_probe": probes[0]}, "one": {"__common_probe": probes[1]}}

    code, shown = site.deploy("a", 1, "--limit=new", "--extra-vars=site_keep_release=true")

    assert (code, site.state()) == (0, ("a-", [])), shown
    assert json.loads((tmp_path / "new/opt/releases/.history.json").read_text())["commands"] == commands


@pytest.mark.slow
def test_rollback_and_its_dry_run_name_the_commits(tmp_path):
    site = Site(tmp_path)
    site.hosts = {"one": {}}
    site.deploy("a", commit="0123456789ab", source="/srv/shop/celery-stack/inventory/../..")
    site.deploy("b", commit="ba9876543210")
    origin = r"built [\d :-]+ UTC from the commit 0123456789ab of /srv/shop\."

    _, preview = site.operate("rollback", "--check")
    _, result = site.operate("rollback")

    assert re.search(rf"shop would run a, {origin} It would replace b \(commit ba9876543210\)\.", preview), preview
    assert re.search(rf"shop runs a, {origin} It replaces b \(commit ba9876543210\)\.", result), result


def test_incomplete_rollback_names_the_hosts_that_it_has_drained():
    plan = {"resumed": False, "commands_done": False, "direction": "back", "drain": ["new"], "left": {}, "replaced": []}
    facts = {"result": {"chosen": dict.fromkeys(("name", "built", "source", "commit"), "")}, "rollback_commands": 0, "deploy_commands": 0}
    report = rollback.report({}, application="shop", plan=plan, check=False, unreachable=["down"], **facts)
    assert ("are drained: new." in report["text"], "unreachable: down." in report["problem"]) == (True, True)


@pytest.mark.slow
def test_successful_deploy_with_an_unreachable_host_exits_with_status_4(tmp_path):
    site = Site(tmp_path)
    site.hosts["one"] = UNREACHABLE
    code, shown = site.deploy("a")
    assert (code, site.state()[0], "A later play" in shown) == (4, "-a", True), shown


@pytest.mark.slow
def test_failed_deploys_and_rollbacks_leave_two_hosts_on_the_expected_releases(tmp_path):
    site = Site(tmp_path)
    for name in "ab":
        code, shown = site.deploy(name)
        assert code == 0, shown
    assert site.state() == ("bb", ["next migrate up"] * 2)

    site.variables["celery_app_deploy_commands"] = ["migrate up", "fail now", "load fixtures"]
    code, shown = site.deploy("c")
    assert code != 0
    assert "A deploy command failed with exit status 3: fail now no such table" in shown
    assert "These deploy commands had already run, and their changes were not reverted: migrate up" in shown
    assert site.state() == ("bb", ["next migrate up"])

    site.variables["celery_app_deploy_commands"] = ["migrate up"]
    site.variables["celery_app_deploy_broken_tasks"] = "fail"
    (tmp_path / "two/broken").touch()
    code, shown = site.deploy("c")
    assert code != 0
    assert "Rolled back to the previous revision." in shown
    assert "These deploy commands had already run, and their changes were not reverted: migrate up" in shown
    assert site.state() == ("cb", ["next migrate up"])
    (tmp_path / "two/broken").unlink()

    # The operation needs the result of the identity check, which `run` omits. It bypasses module_defaults, so it finds no current release.
    identified = {"__site_deployment": {"id": "", "unchecked": []}, "ansible_become": False}
    code, shown = site.operate("releases", "-e", json.dumps(identified))
    assert code == 0, shown
    assert "never ran; failed to start" in shown.partition("shop on two:")[2]

    code, shown = site.operate("rollback")
    assert code == 0, shown
    assert "shop runs b, built" in shown
    assert site.state() == ("bb", ["current migrate down"])

    code, shown = site.operate("rollback", "--check")
    assert code == 0, shown
    assert site.state() == ("bb", [])

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        site.hosts["one"] = {"ansible_connection": "ssh", "ansible_host": "127.0.0.1", "ansible_port": closed.getsockname()[1]}
        code, shown = site.operate("rollback")
    assert code != 0
    assert "incomplete, because these hosts are unreachable: one." in shown
    assert site.state() == ("ba", ["current migrate down"])

    site.hosts["one"] = {}
    code, shown = site.operate("rollback")
    assert code == 0, shown
    assert "completes an interrupted rollback" in shown
    assert site.state() == ("aa", [])

    code, shown = site.operate("rollback")
    assert code != 0
    assert "There is no previous release of shop" in shown
    assert site.state() == ("aa", [])

    code, shown = site.operate("rollback", "-e", "rollback_to=b")
    assert code == 0, shown
    assert "neither rollback nor deploy commands were run" in shown
    assert site.state() == ("bb", [])


def test_syntax_check_accepts_an_inventory_with_the_group_celery_platform(tmp_path):
    code, shown = Site(tmp_path).operate("rollback", "--syntax-check")

    assert code == 0, shown
