"""Discovery, warm shutdown and rollback of plain Celery's services, with a real supervisord, Redis and workers."""

from __future__ import annotations

import subprocess
import sys
import time
from types import SimpleNamespace

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.migration import (
    plain_control,
    plain_cutover,
    plain_services,
    plain_systemd,
)
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_celery import Contents, Source
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_processes import Process, ServiceError, Table
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_redis import client_uses
from ansible_collections.celery_platform.stack.plugins.module_utils.migration.plain_selection import Selection

from support.brokers import lasting_redis, rabbitmq, rabbitmq_node
from support.plain_celery import PlainCelery
from support.sites import free_port
from support.targets import only_in_test_all
from support.waiting import wait_for

__all__ = ["rabbitmq", "rabbitmq_node"]

CELERY = f"{sys.executable} -m celery -A shop"
SUPERVISORD = """
[supervisord]
childlogdir=%(here)s
[unix_http_server]
file=s.sock
username=admin
password=100%%secret
[rpcinterface:supervisor]
supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl=unix://s.sock
username=admin
password=100%%secret
[include]
files=*.ini
"""
PROGRAMS = f"""
[program:worker]
  command=sh -c '{CELERY} worker -c 1 --without-mingle --without-gossip; true'
  process_name=node_%(process_num)02d
  environment=SECRET_KEY="a,hunter2=b",KNOWN=1
  autostart = true
  autorestart=true
  stopwaitsecs=1
  killasgroup=true
[program:beat]
command={CELERY} beat
[program:web]
command=sleep infinity
[program:mixed]
command=sh -c '{CELERY} beat -s mixed & exec {sys.executable} -m http.server -b 127.0.0.1 0'
autostart=false
stopasgroup=true
[program:background]
command=sh -c 'perl -e sleep & exec {CELERY} beat -s background'
autostart=false
stopasgroup=true
[program:pair]
command=sh -c '{CELERY} worker -c 1 --without-mingle --without-gossip -n pair -Q pair & exec {CELERY} beat -s pair'
autostart=false
autorestart=true
stopwaitsecs=1
[group:shop]
programs=worker,web
"""


@pytest.fixture
def port(tmp_path):
    with lasting_redis(number := free_port(), tmp_path):
        yield number


@pytest.fixture
def site(tmp_path, port, monkeypatch):
    """A supervisord with a worker, beat and another program. The code under test sees no other process of this machine."""
    broker = {"url": f"redis://127.0.0.1:{port}/0", "password": "", "key_prefix": ""}
    old = PlainCelery(tmp_path, broker_url=broker["url"])
    (tmp_path / "main.conf").write_text(SUPERVISORD)
    (tmp_path / "shop.ini").write_text(PROGRAMS)
    (lease := tmp_path / "run.lease").write_text('{"seconds": 100000000}')
    environment = {name: old.environment[name] for name in ("PATH", "OLD", "RECORDS")}
    daemon = subprocess.Popen(["supervisord", "-nc", "main.conf"], cwd=tmp_path, env=environment, stdout=subprocess.DEVNULL)
    read = Table.read
    monkeypatch.setattr(Table, "read", lambda: Table({process.pid: process for process in read().tree(daemon.pid)}))
    monkeypatch.setattr(plain_cutover, "DIRECTORY", str(tmp_path / "journal"))
    monkeypatch.setattr(plain_control, "REVOKED", str(tmp_path / "revoked-{}.json"))

    def control(*arguments):
        return subprocess.run(["supervisorctl", "-c", "main.conf", *arguments], cwd=tmp_path, text=True, capture_output=True).stdout

    def select(*names, ignored=(), database=0, shared=False):
        entries = [entry | {"host": "app1"} for entry in plain_services.discover(Table.read(), names)]
        clients = client_uses(Source(broker | {"url": f"redis://127.0.0.1:{port}/{database}"}, ""))
        return Selection(entries, ignored, "shop.celery:app", Contents(clients=clients, port=port, hosts=["app1"]), shared)

    def begin():
        cutover = plain_cutover.Cutover(None, "cutover-test", "app1")
        cutover.begin([entry["address"] for entry in select().selected], broker, True, str(tmp_path))
        return cutover

    try:
        wait_for("the worker", lambda: plain_control.ask(Source(broker, ""), "ping"), seconds=120)
        yield SimpleNamespace(old=old, control=control, select=select, begin=begin, lease=lease)
    finally:
        (tmp_path / "journal/cutover-test@app1.json").unlink(missing_ok=True)
        subprocess.run(["kill", "-KILL", *map(str, Table.read())])
        daemon.wait()


def outcome(selection):
    return sorted(entry["name"] for entry in selection.selected), " ".join(selection.problems())


def hold(old, file):
    task = old.run(f"value = send_hold({file!r})")
    wait_for("a running task", lambda: task in old.records("held"))
    return task


@only_in_test_all
def test_only_verified_or_explicitly_listed_services_are_selected(site):
    both = ["supervisor:beat", "supervisor:worker"]
    assert [len(Table.read().services_of(name)) > 0 for name in ("shop.celery:app", "shopping")] == [True, False]
    assert Table.read().services_of("shop", ["beat"])
    assert outcome(site.select()) == (both, "")
    assert outcome(site.select("supervisor:shop:*", "supervisor:beat")) == (both, "")
    assert outcome(site.select(database=3)) == ([], "")
    assert site.select(shared=True).selected == []
    assert "supervisor:beat on app1 seems to run this application" in outcome(site.select("supervisor:worker"))[1]
    assert outcome(site.select("supervisor:worker", ignored=both[:1])) == (both[1:], "")
    assert "supervisor:wroker, which no host has" in outcome(site.select("supervisor:wroker"))[1]
    assert "supervisor:web on app1 has no process" in outcome(site.select("supervisor:web"))[1]

    variables, beat = site.select().warnings({"variables": ["KNOWN", "OLD"], "has_beat": False})
    assert "old services: RECORDS, SECRET_KEY. " in variables
    assert "no host in celery_beat" in beat
    assert "hunter2" not in str(site.select().selected)

    site.control("start", "mixed", "background")
    assert "supervisor:mixed on app1 also runs http.server" in outcome(site.select())[1]
    assert "supervisor:background on app1 also runs perl" in outcome(site.select())[1]
    (site.old.folder / "s.sock").unlink()
    assert "runs under a supervisord that cannot be controlled" in outcome(site.select())[1]


# The watchdog is forked, and pytest has threads.
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_cutover_lets_a_running_task_finish_and_stops_only_celery_programs(site):
    web, task = site.control("pid", "shop:web"), hold(site.old, "stopping")
    cutover = site.begin()
    assert cutover.stop(120)
    assert site.old.records("ran") == {task: 1}
    assert time.time() - 600 < cutover.last_runs()["celery.backend_cleanup"] < time.time()
    cutover.commit()
    assert site.control("pid", "shop:web") == web
    assert [process for process in Table.read().values() if process.kind] == []

    site.control("reload")
    wait_for("the reload", lambda: "RUNNING" in (status := site.control("status")) and f"pid {web.strip()}," not in status, every=1)
    assert [line.split()[0] for line in site.control("status").splitlines() if "Not started" not in line] == ["shop:web"]
    assert outcome(site.select("supervisor:shop", "supervisor:beat"))[1] == ""


@only_in_test_all
def test_background_worker_finishes_its_task_while_its_program_stays_stopped(site):
    site.control("start", "pair")
    task = site.old.run("value = hold.apply_async(['finish'], queue='pair').id")
    wait_for("a running task", lambda: task in site.old.records("held"), seconds=120)
    address, table = site.select("supervisor:pair").selected[0]["address"], Table.read()

    def finish_task_once_stopped():
        if "STOPPED" in site.control("status", "pair"):
            (site.old.folder / "finish").touch()
        return True

    try:
        shutdowns = list(plain_services.begin(list(plain_services.plan_shutdowns(table, address))))
        plain_services.wait(table, shutdowns, 60, finish_task_once_stopped)
        assert site.old.records("ran") == {task: 1}
    finally:
        (site.old.folder / "finish").touch()


@only_in_test_all
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.needs("root")
def test_rollback_and_watchdog_restart_the_programs_with_their_revoked_ids(site):
    revoked = site.old.run("value = send_revoked('mail')")
    cutover = site.begin()
    cutover.stop(120)
    assert "NOT consuming" in cutover.verify(0)[1]
    assert "app1: the old supervisor:worker was started again." in cutover.roll_back()
    assert cutover.verify(120) == (True, "The old workers are running: 1 of 1 worker replied through the old broker.")
    assert site.old.run("value = revoked()") == [revoked]
    with pytest.raises(ServiceError, match="has returned to its old services"):
        cutover.commit()

    hold(site.old, "finish")
    with pytest.raises(ServiceError, match="did not stop within 0 seconds"):
        site.begin().stop(0)
    site.lease.unlink()
    site.old.run("send(); Path('finish').touch()")
    wait_for("the watchdog", lambda: not list(site.old.folder.glob("journal/*.json")), seconds=120)
    site.old.wait_for_all_tasks()
    assert site.old.run("value = revoked()") == [revoked]
    assert "RUNNING" in site.control("status", "beat")
    assert (site.old.folder / "shop.ini").read_text() == PROGRAMS


def test_unmanaged_worker_is_refused(tmp_path, port):
    with PlainCelery(tmp_path, broker_url=f"redis://127.0.0.1:{port}/0").worker() as worker:
        process = Process.read(worker.pid)
        # Clear the unit, because the test runner may itself run as a systemd service.
        process.unit = ""
        entries = [entry | {"host": "app1"} for entry in plain_services.discover(Table({worker.pid: process}), [])]
    assert f"pid:{worker.pid} on app1 is neither a system unit" in outcome(Selection(entries, [], "shop:app", Contents(), False))[1]


@pytest.mark.parametrize(
    ("command", "kind"),
    [
        ("/srv/venv/bin/python3.13 /srv/venv/bin/celery -A worker beat", "beat"),
        ("python -X dev -u -mcelery --app=shop --workdir beat worker --detach", "worker"),
        ("python /srv/celery/__main__.py -A shop worker -B", "worker with embedded beat"),
        ("python manage.py celery worker", "worker"),
        ("[celeryd: w1@app1:MainProcess] -active- (-A shop worker --beat)", "worker with embedded beat"),
        ("[celery beat] -A shop beat", "beat"),
        ("python celery -A shop flower", "monitor"),
        ("python celery -A shop multi start worker", ""),
        ("python /usr/bin/poetry run celery worker", ""),
        ("grep celery worker", ""),
    ],
)
def test_command_lines_are_classified(command, kind):
    assert Process(0, command.split()).kind == kind


PLAIN, TITLED = "python celery -A shop worker", "[celeryd: w1@app1:MainProcess] -active- (-A shop worker)"


@pytest.mark.parametrize(
    ("parent", "child", "variable", "role"),
    [
        (PLAIN, PLAIN, "PATH", "own"),
        (PLAIN, "ffmpeg -i film", "_MP_FORK_LOGLEVEL_", "own"),
        (PLAIN, "python -c tracker", "PATH", "own"),
        (PLAIN, "logger -t shop", "PATH", "own"),
        (PLAIN, "python gunicorn shop.wsgi", "PATH", "other"),
        (PLAIN, "python celery -A shop beat", "PATH", "main"),
        (TITLED, PLAIN, "PATH", "own"),
        (TITLED, "[celeryd: w1@app1:ForkPoolWorker-1]", "PATH", "own"),
        (TITLED, "[celery beat]", "PATH", "own"),
        (TITLED, "[celery beat] -A shop beat", "PATH", "main"),
        (TITLED, TITLED.replace("w1", "w2"), "PATH", "main"),
    ],
)
def test_background_jobs_are_distinguished_from_celery_child_processes(parent, child, variable, role):
    table = Table({1: Process(1, parent.split()), 2: Process(2, child.split(), parent=1)})
    table[2].environment = {variable: ""}

    main, others = ([process.pid for process in part] for part in table.divide(list(table.values())))

    assert (main, others) == {"own": ([1], []), "main": ([1, 2], []), "other": ([1], [2])}[role]


@pytest.mark.parametrize(("start", "stop"), [("yes", "yes"), ("no", "yes"), ("yes", "no")])
def test_running_unit_must_be_restartable(monkeypatch, start, stop):
    monkeypatch.setattr(plain_systemd, "systemctl", lambda *_: f"Id=celery.service\nCanStart={start}\nCanStop={stop}\n")
    unit = plain_systemd.Unit("celery.service")

    assert bool(unit.obstacle([Process(1, PLAIN.split())])) == ("no" in (start, stop))
    assert unit.obstacle([]) == ""


@only_in_test_all
def test_revoked_ids_are_written_and_read_through_rabbitmq(tmp_path, rabbitmq):
    url, _ = rabbitmq
    source, ids = Source({"url": url, "password": "guest", "key_prefix": ""}, ""), [f"{number:036}" for number in range(400)]
    assert plain_control.ask(source, "revoked") == []
    with PlainCelery(tmp_path, broker_url=url.replace("@", ":guest@")).worker():
        plain_control.ask(source, "revoke", task_id=ids)
        assert sorted(plain_control.revoked_ids(plain_control.ask(source, "revoked"))) == ids
