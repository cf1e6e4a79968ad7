"""The direct path, on hosts that are directories. molecule/default/tests/test_direct.py covers SSH, sudo, systemd and the journal."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from urllib.request import urlopen

import pytest
import yaml
from ansible.parsing.vault import VaultLib, VaultSecret

from support import REPOSITORY
from support.console import console
from support.targets import slow_cases
from support.waiting import wait_for

slow = pytest.mark.slow


class Site:
    def __init__(self, folder):
        self.folder = folder
        self.program("celery-exec", 'shift 2; exec "$@"')
        self.program("celery-platform", 'echo "$@" >>calls; echo \'{"changed": true}\'')
        for host in ("a", "b", "former"):
            self.program(f"python-{host}", f'cd "{folder}"; echo $$ >agent-{host}; exec {sys.executable} "$@"')
        self.program("systemctl", "exit 1")
        common = {"ansible_connection": "local", "ansible_become": False, "celery_app_name": "shop"}
        common["__lock_directory"] = f"{folder}/{{{{ inventory_hostname }}}}"
        common["ansible_python_interpreter"] = f"{folder}/python-{{{{ inventory_hostname }}}}"
        inventory = {"all": {"vars": common, "hosts": {"former": None}}, "celery_worker": {"hosts": {"a": None, "b": None}}}
        (folder / "hosts.yml").write_text(yaml.safe_dump(inventory))
        self.command = [sys.executable, REPOSITORY / "scripts/celery_stack.py", "-i", "hosts.yml"]
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
        self.environment["PATH"] = f"{folder}:{os.environ['PATH']}"

    def program(self, name, script):
        (self.folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.folder / name).chmod(0o755)

    def run(self, *words, input=b"", **environment):
        options = {"input": input, "capture_output": True, "timeout": 300}
        return subprocess.run([*self.command, *words], cwd=self.folder, env=self.environment | environment, **options)

    def outcomes(self):
        return [json.loads(line)["outcome"] for log in self.folder.glob("*/audit.log") for line in log.read_text().splitlines()]

    def mark(self, host, id, **fields):
        (self.folder / f"{host}.deployment").write_text(f"{id}\n{host}\n")
        (self.folder / f"{host}.deployment.json").write_text(json.dumps({"id": id, "names": [host], "members": ["a", "b"], **fields}))


@pytest.fixture
def site(tmp_path):
    return Site(tmp_path)


@pytest.mark.parametrize(("options", "status"), [(["--exit-status"], 7), pytest.param([], 2, marks=slow)])
def test_exec_passes_all_streams_unchanged(site, options, status):
    data = os.urandom(5_000_000)

    done = site.run("exec", *options, "sh", "-c", r"cat; printf 'warning\377\n' >&2; exit 7", input=data)

    assert (done.returncode, done.stdout == data, done.stderr.splitlines()[0]) == (status, True, b"warning\377")
    assert site.outcomes() == ["unknown", "failed"]


@slow
@pytest.mark.parametrize("end", [lambda run: run.send_signal(signal.SIGINT), subprocess.Popen.kill, lambda run: run.stdout.close()])
def test_interrupting_exec_ends_the_remote_command(site, end):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    script = "while echo $$; do sleep 0.2; done"
    with subprocess.Popen([*site.command, "exec", "sh", "-c", script], cwd=site.folder, env=site.environment, **pipes) as run:
        pid = int(run.stdout.readline())
        end(run)
        assert run.wait(60)

    wait_for("the audit record", lambda: site.outcomes() == ["unknown", "interrupted"], seconds=60)
    assert not os.path.exists(f"/proc/{pid}")


def test_change_is_not_repeated_after_a_lost_connection(site):
    site.program("celery-platform", "echo $1 >>calls; kill -9 $(cat agent-a); echo {}")

    done = site.run("pause", "default")

    assert (done.returncode, b"may or may not have run" in done.stderr) == (2, True), done.stderr
    wait_for("the audit record", lambda: site.outcomes() == ["unknown", "succeeded"], seconds=60)
    assert (site.folder / "calls").read_text() == "pause\n"


@pytest.mark.parametrize("command", ["pause", *slow_cases("task")])
@pytest.mark.parametrize(("version", "message"), [("0.8.0", b"Deploy the application first."), ("0.10.0", b"Error: Wrong usage")])
def test_usage_error_of_an_unsupported_runtime_asks_for_a_deploy(site, command, version, message):
    site.program("celery-platform", f"[ $1 = --version ] && exec echo celery-platform {version}; echo Error: Wrong usage >&2; exit 2")

    done = site.run(command, "default")

    assert (done.returncode, message in done.stderr) == (2, True), done.stderr


@slow
def test_unconfirmed_write_is_recorded_as_unknown(site):
    site.program("celery-platform", "echo Error: The outcome is unknown. >&2; exit 1")

    assert (site.run("pause", "default").returncode, site.outcomes()) == (2, ["unknown", "unknown"])


@slow
def test_console_works_without_the_batch_command_and_fails_over_to_another_host(site, monkeypatch):
    answers = "case $1 in workers) exec cat workers.json;; --version) exec echo celery-platform 0.8.0;; esac"
    site.program("celery-platform", f"{answers}; echo Error: No such command >&2; exit 2")
    monkeypatch.setenv("PATH", site.environment["PATH"])

    def shows(path, text):
        wait_for(text, lambda: text in urlopen(url + path).read().decode(), seconds=90, every=0.5)

    def shows_worker(name):
        (site.folder / "workers.json").write_text(json.dumps({"workers": [{"name": name, "running": []}]}))
        shows("/workers", name)

    with console(site.folder / "hosts.yml") as url:
        shows_worker("celery@before")
        shows("/failures", "Deploy the application first")
        site.program("python-a", "exit 255")
        os.kill(int((site.folder / "agent-a").read_text()), signal.SIGKILL)
        shows("/workers", "a is unreachable")
        shows_worker("celery@after")


def test_host_of_another_deployment_stops_the_operation(site):
    site.mark("a", "d00000000001")
    site.mark("b", "d00000000002")

    done = site.run("pause", "default")

    assert (done.returncode, b"hosts of another deployment" in done.stderr) == (2, True), done.stderr
    assert not (site.folder / "calls").exists()


@slow
def test_check_mode_changes_and_records_nothing(site):
    assert site.run("exec", "--check", "celery-platform").stdout == b"Would run celery-platform on a.\n"
    assert site.run("resume", "default", "--check").stdout == b"shop: would change\n"

    assert ((site.folder / "calls").read_text(), site.outcomes()) == ("resume --json --dry-run -- default\n", [])


@slow
def test_unwritable_audit_log_does_not_block_a_change(site):
    (site.folder / "a").touch()

    done = site.run("pause", "default")

    assert (done.returncode, b"not recorded on a" in done.stderr) == (0, True), done.stderr


def test_playbook_refuses_input_before_any_host_is_contacted(site):
    done = site.run("exec", "-e", "ansible_become=true ansible_become_method=su ansible_become_user=nobody", "cat", input=b"data")

    assert (done.returncode, b"become method su), which cannot pass standard input" in done.stderr) == (2, True), done.stderr
    assert not list(site.folder.glob("agent-*"))


@slow
def test_exec_through_the_playbook_keeps_stderr_separate_from_stdout(site):
    done = site.run("exec", "sh", "-c", "echo '[1]'; echo warning >&2", CELERY_STACK_DIRECT="no")

    assert (done.returncode, done.stdout, done.stderr) == (0, b"[1]\n", b"warning\n")


@slow
@pytest.mark.parametrize(("script", "status"), [("true", 0), ("echo late >pipe", 2)])
def test_exec_through_the_playbook_tolerates_an_idle_pipe_and_reports_late_input(site, script, status):
    os.mkfifo(site.folder / "pipe")
    with (site.folder / "pipe").open("r+b", buffering=0) as pipe:
        words = [*site.command, "exec", "--json", "sh", "-c", script]
        done = subprocess.run(words, cwd=site.folder, env=site.environment, stdin=pipe, capture_output=True)

    assert (done.returncode, b"cannot pass standard input" in done.stderr, site.outcomes()[-1]) == (status, True, "succeeded")


def test_direct_path_and_playbook_show_the_same_history_including_former_hosts(site):
    for host in ("a", "b", "former"):
        site.mark(host, "d00000000001", departed=["former"])
        (site.folder / host).mkdir()
        (site.folder / host / "audit.log").write_text('{"id": "1", "details": "{{ 1 + 1 }}"}\n')

    direct, played = (json.loads(site.run("history", "--json", CELERY_STACK_DIRECT=value).stdout) for value in ("yes", "no"))

    assert direct == played
    assert [(run["details"], run["hosts"]) for run in direct] == [("{{ 1 + 1 }}", ["a", "b", "former"])]


@pytest.mark.needs("mounts")
@pytest.mark.parametrize("direct", ["yes", pytest.param("no", marks=slow)])
def test_tasks_command_reads_the_log_directory_and_names_an_unreachable_host(site, direct):
    now = int(time.time())
    record = {"start": now, "release": "1", "minutes": 1 << now // 60 % 60, "tasks": {"{{ 1 + 1 }}": {"succeeded": 3, "failed": 1}}}
    (runs := site.folder / "log/celery/shop/runs").mkdir(parents=True)
    (runs / f"{now - now % 3600}.1.jsonl").write_text(json.dumps(record))
    site.program("python-a", f"""exec unshare -m sh -c 'mount --bind {site.folder}/log /var/log && exec "$@"' - {sys.executable} "$@\"""")
    (site.folder / "host_vars").mkdir()
    (site.folder / "host_vars/b.yml").write_text(f"{{ansible_connection: ssh, ansible_ssh_executable: {site.folder}/ssh-b}}")
    site.program("ssh-b", "echo No route to host >&2; exit 255")

    done = site.run("tasks", "--period", "day", "--json", CELERY_STACK_DIRECT=direct)

    assert done.returncode == 0, done.stderr
    figures = json.loads(done.stdout)["shop"]
    assert [(task["name"], task["runs"], task["error_share"]) for task in figures["tasks"]] == [("{{ 1 + 1 }}", 4, 0.25)]
    assert (len(figures["series"]), [*figures["missing_hosts"]]) == (24, ["b"])


SESSION = """
import json, os, pathlib, time
from concurrent.futures import ThreadPoolExecutor
from ansible_collections.celery_platform.stack.celery_stack import direct, project, runner

session = direct.session(runner.Request(None, project.Site("hosts.yml", ())))
def agent(_=None):
    assert session.run("resume", queue="default", format="json").data == {"shop": {"changed": True}}
    return int(pathlib.Path("agent-a").read_text())
(first,) = set(ThreadPoolExecutor().map(agent, range(4)))
os.kill(first, 9)
while session.run("history").extra["down"]:
    time.sleep(0.1)
assert agent() != first
"""


@slow
def test_session_serves_several_threads_and_reconnects(site):
    environment = site.environment | {"PYTHONPATH": str(REPOSITORY / "collections")}

    subprocess.run([sys.executable, "-c", SESSION], cwd=site.folder, env=environment, stdin=subprocess.DEVNULL, check=True, timeout=300)

    assert site.outcomes().count("succeeded") == 5


VAULT_SECRET = VaultSecret(b"a-long-vault-password")


def encrypted(text):
    return VaultLib().encrypt(text, VAULT_SECRET).decode()


@pytest.fixture
def site_with_vaults(site):
    (site.folder / "password").write_bytes(VAULT_SECRET.bytes)
    (site.folder / "group_vars").mkdir()
    (site.folder / "group_vars/all.yml").write_text(encrypted("token_ttl: 3600"))
    (site.folder / "group_vars/celery_worker.yml").write_text(f"celery_app_name: !vault {json.dumps(encrypted('shop'))}")
    (site.folder / "extra.yml").write_text(encrypted("region: north"))
    return site


def test_values_of_encrypted_vaults_stay_in_the_output_of_a_command(site_with_vaults):
    done = site_with_vaults.run("exec", "--json", "--vault-password-file=password", "-e", "@extra.yml", "echo", "shop 3600 north")

    assert "shop 3600 north" in str(json.loads(done.stdout)), done.stderr


@pytest.mark.slow
def test_secret_declared_by_the_ansible_runner_stays_masked(site):
    (site.folder / "secrets.json").write_text(json.dumps({"version": 1, "secrets": ["declared"]}))

    done = site.run("exec", "--json", "echo", "declared", _ANSIBLE_SECRETS_INPUT_FILES=str(site.folder / "secrets.json"))

    assert b"$REDACTED$" in done.stdout
    assert b"declared" not in done.stdout


OWN_PLAY = {"hosts": "a", "gather_facts": False, "tasks": [{"debug": {"msg": "Lasts for {{ token_ttl }} seconds"}}]}


@pytest.mark.slow
@pytest.mark.parametrize("own_plays", [[], [OWN_PLAY]], ids=["only-imports", "own-play"])
def test_vault_is_masked_only_if_the_importing_playbook_has_a_play(site_with_vaults, own_plays):
    site = site_with_vaults
    (site.folder / "own.yml").write_text(yaml.safe_dump([{"import_playbook": "celery_platform.stack.operations.pause"}, *own_plays]))
    options = ["-i", "hosts.yml", "--vault-password-file=password", "-e", "pause_queue=q3600", "-e", "pause_format=json"]
    environment = site.environment | {"ANSIBLE_COLLECTIONS_PATH": str(REPOSITORY / "collections")}

    command = [sys.executable, "-m", "ansible", "playbook", *options, "own.yml"]
    output = subprocess.check_output(command, cwd=site.folder, env=environment, stdin=subprocess.DEVNULL, text=True, timeout=300)

    assert ("shop" in output, "Lasts for $REDACTED$ seconds" in output) == (not own_plays, bool(own_plays)), output


# The error names the cookie's file, whose path is also the cookie.
FAILING_PROBE = """
import json, os
from ansible_collections.celery_platform.stack.celery_stack import direct, project, runner
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations.fleet import Call

session = direct.session(runner.Request(None, project.Site("hosts.yml", ())))
session.run("history")
probe = {"module": "rabbitmq_info", "arguments": {"node": "rabbit@localhost", "cookie": os.getcwd(), "cookie_file": os.getcwd()}}
print(session.stream("a", Call("_probes", {"probes": json.dumps({"node": probe})}, is_module=True), print).result(60))
"""


def test_secret_argument_of_a_module_is_masked_in_its_result(site):
    environment = site.environment | {"PYTHONPATH": str(REPOSITORY / "collections")}
    command = [sys.executable, "-c", FAILING_PROBE]

    output = subprocess.check_output(command, cwd=site.folder, env=environment, stdin=subprocess.DEVNULL, text=True, timeout=300)

    assert "Cannot read the Erlang cookie" in output
    assert str(site.folder) not in output


@pytest.mark.slow
@pytest.mark.parametrize("entries", [0, pytest.param(1, marks=slow)])
def test_status_without_a_beat_host_reports_missing_beat_only_if_the_schedule_has_entries(site, entries):
    answer = {"queues": [], "dead_letters": 0, "health": {"schedule": {"entries": entries, "report_age": None}}}
    site.program("celery-platform", f"echo '{json.dumps(answer)}'")

    done = site.run("status", "--json")

    assert b"Traceback" not in done.stderr
    names = [finding["name"] for finding in json.loads(done.stdout)["findings"]]
    assert [name for name in names if name.startswith("CeleryBeat")] == ["CeleryBeatMissing"] * entries


@pytest.mark.parametrize(
    ("tasks", "is_reported"), [([], True), pytest.param(["shop.tidy"], False, marks=slow), pytest.param(None, False, marks=slow)]
)
def test_status_reports_workers_that_have_no_registered_tasks(site, tasks, is_reported):
    answer = {"queues": [], "dead_letters": 0, "health": {"schedule": {"entries": 1, "report_age": 0}}}
    site.program("celery-platform", f"echo '{json.dumps(answer)}'")
    replies = {"celery@one": ["celery_platform.ping"], "celery@two": ["celery_platform.ping", *(tasks or ())]}
    site.program("celery", "exit 69" if tasks is None else f"echo Loading; echo '{json.dumps(replies)}'")

    status = json.loads(site.run("status", "--json").stdout)

    assert any("has no tasks" in problem for problem in status["problems"]) == is_reported


@pytest.mark.slow
def test_direct_path_and_playbook_give_ssh_the_same_options_and_attempts(site):
    site.program("ssh", 'case "$*" in -O*) ;; *) printf "%s\\n" "$@" >>ssh-$CELERY_STACK_DIRECT;; esac; exit 255')
    (site.folder / "hosts.yml").write_text("celery_worker: {hosts: {a: {ansible_port: 2222, ansible_ssh_retries: 1}}}")
    options = ["-u", "deploy", "--private-key=key", "-T", "7", "--ssh-common-args=-oA=1", "--ssh-extra-args=-oB=2"]
    seen = []
    for direct in ("yes", "no"):
        site.run("history", *options, CELERY_STACK_DIRECT=direct)
        seen.append(re.findall(r"(?m)^[\w-]+=.*", (site.folder / f"ssh-{direct}").read_text()))

    assert set(seen[0]) == set(seen[1]) >= {'User="deploy"', "ConnectTimeout=7", "-oA=1", "-oB=2"}
    assert seen[0].count("Port=2222") == 2


def test_missing_sudo_password_is_the_only_reported_error(site):
    site.program("sudo", "echo sudo: a password is required >&2; exit 1")

    done = site.run("status", "-e", "ansible_become=true ansible_become_user=nobody")

    reason = "is unreachable: sudo needs a password. Add --ask-become-pass (-K). (sudo: a password is required)"
    assert (done.returncode, done.stdout.decode().splitlines()[1:]) == (4, [f"- a {reason}", f"- b {reason}"])


@pytest.mark.slow
def test_history_keeps_the_reason_and_the_affected_tasks(site):
    site.program("celery-platform", """echo 'Tasks affected: 3, named mail (3)' >&2; echo '{"changed": true}'""")

    done = [site.run("pause", "default", "--reason", "障害\u3000対応"), site.run("backlog", "set-aside", "mail")]

    history = site.run("history").stdout.decode()
    assert "default. Reason: 障害\u3000対応" in history
    assert "shop: mail. Tasks affected: 3, named mail (3)" in history
    assert not any(b"Tasks affected" in one.stdout + one.stderr for one in done)


@pytest.mark.parametrize(
    ("words", "preview", "flag"),
    [
        ("backlog delete mail", {"dry_run": True, "counted": [["a", 3, 1]]}, '--counted=[["a", 3, 1]]'),
        ("dead-letters purge --all", [{"id": "1", "task": "mail", "failed": "2020-01-01"}], "--until=2020-01-01"),
    ],
)
def test_confirmed_deletion_affects_only_the_previewed_tasks(site, words, preview, flag):
    site.program("celery-platform", f"""echo "$@" >>calls; echo '{json.dumps(preview)}'""")
    keyboard, terminal = os.openpty()
    os.write(keyboard, b"y\n")

    subprocess.run([*site.command, *words.split()], cwd=site.folder, env=site.environment, stdin=terminal, check=True, timeout=300)

    os.close(keyboard)
    os.close(terminal)
    assert [flag in call for call in (site.folder / "calls").read_text().splitlines()] == [False, True]


@slow
def test_console_keeps_two_applications_apart_and_names_their_missing_workers(site, monkeypatch):
    inventory = yaml.safe_load((site.folder / "hosts.yml").read_text())
    inventory["celery_worker"]["hosts"]["b"] = {"celery_app_name": "blog"}
    (site.folder / "hosts.yml").write_text(yaml.safe_dump(inventory))
    site.program("celery-platform", """[ $1 = workers ] && exec echo '{"workers": []}'; echo "Error: No such command '$1'." >&2; exit 2""")
    monkeypatch.setenv("PATH", site.environment["PATH"])

    def missing(application):
        return re.findall(r"\.(\w+) is missing", urlopen(f"{url}/workers?application={application}").read().decode())

    with console(site.folder / "hosts.yml") as url:
        assert [wait_for(name, lambda name=name: missing(name), seconds=90, every=0.5) for name in ("shop", "blog")] == [["a"], ["b"]]


@slow
def test_missing_worker_is_named_with_its_application(site):
    site.program("celery-platform", "echo celery@default.a")

    assert site.run("workers").stderr == b"Warning: shop: celery@default.b did not reply.\n"


def use_rabbitmq(site, state, **variables):
    """Give the site an empty RabbitMQ. A task has the `state` without a listing, and is unknown with one."""
    inventory = yaml.safe_load((site.folder / "hosts.yml").read_text())
    inventory["all"]["vars"] |= {"celery_broker": "rabbitmq", **variables}
    inventory["rabbitmq"] = {"hosts": {"b": None}}
    (site.folder / "hosts.yml").write_text(yaml.safe_dump(inventory))
    site.program("rabbitmqctl", "echo done")
    site.program("celery-platform", f"""state={state}; [ -z "$CELERY_STACK_LISTING" ] || state=unknown; echo '{{"state": "'$state'"}}' """)


def task_state(site):
    return json.loads(site.run("task", "some-task", "--json").stdout)["applications"]["shop"]["state"]


@pytest.mark.slow
@pytest.mark.parametrize(("first", "shown"), [("revoked", "unknown"), ("dead", "unknown"), pytest.param("running", "running", marks=slow)])
def test_reusable_task_id_is_searched_in_rabbitmq(site, first, shown):
    use_rabbitmq(site, first)

    assert task_state(site) == shown


def test_managed_rabbitmq_is_not_searched_for_an_application_with_another_broker(site):
    use_rabbitmq(site, "undetermined", celery_app_broker_url="amqps://shop@mq.invalid/shop")

    assert task_state(site) == "undetermined"
