"""`celery-stack init` in an application's repository."""

import json
import os
import platform
import pty
import re
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
import yaml
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import rehearsal

from support import REPOSITORY, python_archive
from support.build_site import write
from support.private_server import commit
from support.targets import slow_cases

APPLICATION = "from celery import Celery\napp = Celery()\n@app.task\ndef mail(): pass\n"
VARIABLES = {"API_KEY": 'hunter2 {{ x }} "\\ ü', "GREETING": "Hello {{ name }} {#"}


#: The versions of Debian's Python that this machine has. A lab can use them, so the tests need no download.
MINORS = [minor for minor in (11, 13) if minor == sys.version_info.minor or Path(f"/usr/bin/python3.{minor}").exists()]
LAB = "--lab", f"--python=3.{max(MINORS, default=sys.version_info.minor)}"


@pytest.fixture(autouse=True)
def _tools(monkeypatch):
    monkeypatch.setenv("UV_PYTHON_DOWNLOADS", "never")
    # --host must not contact the example addresses.
    monkeypatch.setenv("ANSIBLE_SSH_COMMON_ARGS", "-F none -o ProxyCommand=false")
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")


def init(folder, *options, stdin=subprocess.DEVNULL):
    command = [sys.executable, REPOSITORY / "scripts/celery_stack.py", "init", *options]
    done = subprocess.run(command, cwd=folder, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return done.returncode, done.stdout


def contents(folder):
    return {path: path.read_text() for path in folder.rglob("*") if path.is_file()}


def test_project_gets_its_own_directory_and_the_imported_variables(tmp_path):
    files = {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION, "Procfile": "worker: celery -A shop worker\n"}
    files[".env.production"] = "".join(f"{name}='{value}'\n" for name, value in VARIABLES.items()) + "CELERY_BROKER_URL=redis://old\n"
    write(tmp_path, files)

    status, output = init(tmp_path, "--env-file=.env.production", "-vvv")

    assert (status, "shop (Procfile)" in output, "hunter2" in output) == (0, True, False), output
    assert "celery_app_state_folders" in output.partition("Not checked or not carried over:")[2]
    assert set(os.listdir(tmp_path)) == {*files, "celery-stack"}
    assert [path.name for path, text in contents(tmp_path / "celery-stack").items() if "hunter2" in text] == ["vault.yml"]
    assert "celery_app_exclude: [/.env.production]" in (tmp_path / "celery-stack/inventory/group_vars/all/main.yml").read_text()
    shown = [Path(sys.executable).with_name("ansible"), "app1", "-i", tmp_path / "celery-stack/inventory", "-m", "debug", "-a"]
    shown.append("msg={{ celery_app_environment | default({}) | combine(celery_app_secret_environment) }}")
    output = subprocess.check_output(shown, cwd=tmp_path, env={"LANG": "C.UTF-8"}, stdin=subprocess.DEVNULL, text=True)
    assert json.loads(output.partition("=>")[2])["msg"] == VARIABLES


@pytest.mark.slow
def test_inventory_with_a_real_server_cannot_become_a_lab(tmp_path):
    write(tmp_path, {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION, ".env": "DB_HOST=db.example.org"})
    init(tmp_path, "--env-file=.env")
    before = contents(tmp_path / "celery-stack/inventory")

    status, output = init(tmp_path, *LAB)

    assert (status != 0, "real servers in DB_HOST" in output, "--directory" in output) == (True, True, True), output
    assert contents(tmp_path / "celery-stack/inventory") == before


@pytest.mark.slow
def test_second_checkout_deploys_its_own_code(tmp_path):
    first = write(tmp_path / "first/shop", {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION})
    status, output = init(first)
    assert status == 0, output
    second = shutil.copytree(first, tmp_path / "second/shop")

    shown = [Path(sys.executable).with_name("ansible"), "app1", "-i", second / "celery-stack/inventory", "-m", "debug", "-a"]
    shown.append("msg={{ celery_app_source | celery_platform.stack.project_path | realpath }}")
    environment = {"LANG": "C.UTF-8", "ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg")}
    assert f"{second}\n" in subprocess.check_output(shown, cwd=second, env=environment, stdin=subprocess.DEVNULL, text=True)
    before = contents(second)
    status, output = init(second)
    assert (status, contents(second)) == (0, before), output


def test_question_without_a_terminal_exits_with_status_2(tmp_path):
    # This question precedes the installation, which keeps the test quick.
    write(tmp_path, {"requirements.txt": "celery==5.7.0\n", "shop/__init__.py": ""})
    before = set(tmp_path.rglob("*"))

    status, output = init(tmp_path / "shop")

    assert (status, "--application" in output, set(tmp_path.rglob("*"))) == (2, True, before), output


@pytest.mark.slow
def test_answer_is_remembered_and_check_mode_only_compares(tmp_path):
    write(tmp_path, {"requirements.txt": "celery==5.7.0\n", "billing.py": APPLICATION, "shop.py": APPLICATION})

    status, output = init(tmp_path)
    assert (status, "--application" in output, (tmp_path / "celery-stack").exists()) == (2, True, False), output

    keyboard, terminal = pty.openpty()
    with open(keyboard, "wb", buffering=0) as keys, open(terminal) as stdin:
        keys.write(b"2\n")
        status, output = init(tmp_path, stdin=stdin)
    assert (status, "shop:app (--application)" in output) == (0, True), output

    write(tmp_path, {"shop.py": APPLICATION + "app.conf.task_routes = {'*': {'queue': 'mail'}}\n"})
    before = contents(tmp_path)
    status, output = init(tmp_path, "--check")
    assert (status, 'celery_app_queues: the inventory lacks ["mail"]' in output) == (0, True), output
    assert contents(tmp_path) == before


def advice(output):
    return re.findall(r"(?m)^ +\$ (.*)", output)


def follow(folder, command, stdin=""):
    done = subprocess.run(command, shell=True, cwd=folder, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0, done.stdout
    return done.stdout


has_debians_python = pytest.mark.skipif(not MINORS, reason="needs Python 3.11 or 3.13")


@pytest.mark.slow
@has_debians_python
def test_advised_commands_resolve_obstacles_and_preserve_edits_and_workers(tmp_path):
    source = f"import os\n{APPLICATION}"
    source += "app.conf.update(task_default_queue={'eu': 'billing'}[os.environ['REGION']], task_serializer='pickle')\n"
    source += "assert os.environ.copy().get('LOCKS', '').startswith('redis://')\n"
    files = {"requirements.txt": "celery==5.7.0\n", "shop.py": source, "Procfile": "w: celery -A shop worker -c9"}
    shop = write(tmp_path / "shop", files | {".env": "REGION=eu\nDB_HOST=db.invalid"})
    workers = "--worker=API_KEY=hunter2 celery -A shop worker -c4", "--worker=celery -A shop worker -Q pdf"

    _, output = init(shop, *LAB, *workers)

    assert ("KeyError: 'REGION'" in output, "shop.py:6: app.conf" in output) == (True, True), output
    assert "hunter2" not in output + str(contents(shop))

    main = shop / "celery-stack/inventory/group_vars/all/main.yml"
    renamed = main.read_text().replace("celery_app_name: shop", "celery_app_name: store  # renamed")
    main.write_text(renamed + "celery_app_cache_url_variables: [LOCKS]\n")
    (command,) = advice(follow(shop, "celery-stack init --env-file .env"))
    assert command == "celery-stack init --accept task_serializer"
    assert "Ready to deploy" in follow(shop, command)

    assert "celery_app_name: store  # renamed" in main.read_text()
    settings = yaml.safe_load(main.read_text())
    assert (sorted(settings["celery_app_queues"]), settings["celery_app_environment"]) == (["billing", "pdf"], {"REGION": "eu"})
    expected = [{"name": "default", "queues": ["billing"], "concurrency": 4}, {"name": "pdf", "queues": ["pdf"]}]
    assert settings["celery_worker_list"] == expected


@pytest.mark.slow
@has_debians_python
@pytest.mark.parametrize("fails_first", [False, *slow_cases(True)])
def test_repeated_import_never_gives_a_lab_the_real_database(tmp_path, fails_first):
    url = "f\"postgresql+pg8000://lab:{os.environ['PHRASE']}@{os.environ['PRIMARY']}/lab\""
    source = f"import os, sqlalchemy\nengine = sqlalchemy.create_engine({url})\n{APPLICATION}"
    files = {"requirements.txt": "celery==5.7.0\nSQLAlchemy==2.0.44\npg8000==1.31.2\n", ".env": "PRIMARY=live.invalid\nPHRASE=hunter2\n"}
    if fails_first:
        write(tmp_path, files | {"shop.py": f"import absent\n{source}"})
        assert "Not ready" in init(tmp_path, *LAB, "--env-file=.env")[1]
    write(tmp_path, files | {"shop.py": source})

    for _ in range(2):
        _, output = init(tmp_path, *LAB, "--env-file=.env")

        assert ("Ready to deploy" in output, "may name: PHRASE, PRIMARY" in " ".join(output.split())) == (True, True), output
        written = str(contents(tmp_path / "celery-stack")).replace('"', "")
        assert ("PRIMARY: 127.0.0.1" in written, "live.invalid" in written, "hunter2" in written) == (True, False, False)


@pytest.mark.parametrize("workers", ["", *slow_cases("app2")])
def test_rehearsal_uses_a_beat_host_only_if_there_is_no_worker_host(tmp_path, workers):
    hosts = f"[redis]\napp1\n[celery_beat]\napp1\n[celery_worker]\n{workers}\n"
    settings = {"celery_app_name": "clock", "celery_app_application": "clock", "celery_app_redis_password": "unused"}
    inventory = write(tmp_path / "inventory", {"hosts": hosts, "group_vars/all.yml": yaml.safe_dump(settings)})

    inputs = rehearsal._inputs(inventory, tmp_path, tmp_path / "output", (), preflight=False)

    assert "error" not in inputs, inputs["error"]
    assert ("--pool=none" in inputs["options"]) == (not workers)


@pytest.mark.slow
@has_debians_python
def test_beat_only_application_is_ready_to_deploy_without_workers(tmp_path):
    source = "from celery import Celery\napp = Celery(beat_schedule={'daily': {'task': 'billing.close_day', 'schedule': 86400}})\n"
    clock = write(tmp_path / "clock", {"requirements.txt": "celery==5.7.0\n", "clock.py": source})
    assert "remove this application's hosts from the group celery_worker" in init(clock, *LAB, "--application=clock")[1]
    hosts = clock / "celery-stack/inventory/hosts.yml"
    inventory = yaml.safe_load(hosts.read_text())
    del inventory["all"]["children"]["celery_worker"]
    hosts.write_text(yaml.safe_dump(inventory))

    _, output = init(clock)

    assert "Ready to deploy" in output, output


@pytest.mark.slow
@has_debians_python
def test_application_without_tasks_is_not_reported_as_ready(tmp_path):
    source = "from celery import Celery, signals\napp = Celery(beat_schedule={'mail': {'task': 'mail', 'schedule': 60}})\n"
    source += "@signals.celeryd_init.connect\ndef start_sentry(**_): pass\n"
    write(tmp_path, {"requirements.txt": "celery==5.7.0\n", "shop.py": source})

    output = init(tmp_path, *LAB, "--application=shop:app")[1]

    assert "Ready to deploy" not in output
    assert "Deploy only if it imports them when a worker starts" in " ".join(output.split()), output


@pytest.mark.slow
@has_debians_python
def test_pin_that_blocks_an_upgrade_is_named(tmp_path):
    shop = write(tmp_path / "shop", {"requirements.txt": "celery==5.0.5\nflask==1.1.4\nclick==7.1.2\n", "shop.py": APPLICATION})

    _, output = init(shop, *LAB)

    assert "flask==1.1.4" in output.partition("cannot be resolved with the other pins")[2], output


DATABASE_CHECK = """
import os
from celery import Celery
from django.core import checks
from django.db import OperationalError
os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
app = Celery()

@app.task
def mail(): pass

@checks.register()
def count_rows(**_):
    raise OperationalError("connection refused")
"""


@pytest.mark.slow
@has_debians_python
def test_system_check_that_needs_the_database_is_listed_as_not_checked(tmp_path):
    write(tmp_path, {"requirements.txt": "celery==5.7.0\ndjango==5.2.20\n", "shop.py": DATABASE_CHECK, "settings.py": "SECRET_KEY = 'a'"})

    output = init(tmp_path, *LAB, "--application=shop:app")[1]

    assert "Django's system checks" in output.partition("Not checked")[2], output
    assert "Ready to deploy" in output, output


@pytest.mark.slow
@has_debians_python
def test_advised_command_deploys_a_package_beside_the_workers_directory(tmp_path):
    worker = {"workers/requirements.txt": "celery==5.7.0\n", "workers/shop.py": f"import shared\n{APPLICATION}"}
    write(tmp_path, worker | {"shared/__init__.py": ""})
    commit(tmp_path)
    output = " ".join(init(tmp_path, *LAB, "--worker=celery -A shop worker")[1].split())
    (options,) = re.findall(r"run this in its root: `celery-stack init ([^`]+)`", output)

    output = init(tmp_path, *options.split())[1]

    assert "Ready to deploy" in output, output


PACKAGED = "[build-system]\nrequires = ['setuptools']\n[project]\nname = 'shop'\nversion = '1'\n"
UNBUILDABLE = "[build-system]\nrequires = []\nbuild-backend = 'missing_backend'\n"
SCRIPTS = "[project]\nname = 'shop'\nversion = '1'\nscripts = {shop = 'shop:mail'}\n"


@pytest.mark.slow
@has_debians_python
def test_unbuildable_project_is_deployed_uninstalled_and_keeps_its_sample_env_file(tmp_path):
    files = {"requirements.txt": "celery==5.7.0\n", "pyproject.toml": UNBUILDABLE, ".env.example": "REGION=eu\n"}
    write(tmp_path, files | {"shop.py": f"open('.env.example').close()\n{APPLICATION}"})
    commit(tmp_path)

    _, output = init(tmp_path, *LAB, "--env-file=.env.example")

    assert ("Ready to deploy" in output, "missing_backend" in output) == (True, True), output
    settings = yaml.safe_load((tmp_path / "celery-stack/inventory/group_vars/all/main.yml").read_text())
    assert (settings["celery_app_install"], "celery_app_exclude" in settings) == (False, False)


@pytest.mark.slow
@has_debians_python
def test_printed_command_chooses_between_launch_files_for_later_runs_too(tmp_path):
    files = {"Procfile": "w: celery -A shop worker -c 8", "Procfile.staging": "w: celery -A shop worker -c 1"}
    write(tmp_path, files | {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION})

    status, output = init(tmp_path, *LAB)
    assert (status, advice(output)[0].endswith("--launch-file Procfile")) == (2, True), output

    init(tmp_path, *LAB, "--launch-file=Procfile.staging")
    assert "Ready to deploy" in (output := init(tmp_path)[1]), output
    assert "concurrency: 1" in (tmp_path / "celery-stack/inventory/group_vars/all/main.yml").read_text()


@pytest.mark.slow
@has_debians_python
def test_rehearsal_builds_the_release_as_a_deploy_does(tmp_path, monkeypatch):
    schedule = "app.conf.update(beat_schedule={'daily': {'task': 'shop.mail', 'schedule': 86400}}, broker_url='amqp://queue.invalid')\n"
    # A task that is sent during the import must not wait for a broker.
    source = f"{APPLICATION}{schedule}mail.delay()\n"
    files = {"requirements.txt": "celery==5.7.0\n", "pyproject.toml": PACKAGED, "shop.py": source}
    shop = write(tmp_path / "shop", files | {"Procfile": "beat: celery -A shop beat --scheduler redbeat.RedBeatScheduler\n"})
    for name in ("uv", "pip", "unshare"):
        write(tmp_path, {f"bin/{name}": f"#!/bin/sh\ntouch {tmp_path}/used\nexit 1\n"})
        (tmp_path / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")

    _, output = init(shop, *LAB, "--broker=rabbitmq")

    expected = ("Installing the dependencies", "runs the application's schedule (shop.mail)", "Ready to deploy")
    assert [text for text in expected if text not in output] == [], output
    assert ("Broker:" in output, (tmp_path / "used").exists()) == (False, False)
    settings = yaml.safe_load((shop / "celery-stack/inventory/group_vars/all/main.yml").read_text())
    assert ("celery_app_install" in settings, settings["celery_broker"]) == (False, "rabbitmq")


@pytest.mark.slow
@has_debians_python
def test_rehearsal_uses_the_operators_edits(tmp_path):
    source = f"import os\n{APPLICATION}app.conf.task_always_eager = os.getenv('SHOP_EAGER') != 'never'\n"
    source += "app.conf.beat_schedule = {'daily': {'task': 'shop.mail', 'schedule': 86400}}\n"
    files = {"requirements.txt": "celery==5.7.0\n", "hosts.txt": "celery==5.7.0\nidna==3.10\n", "pyproject.toml": UNBUILDABLE + SCRIPTS}
    shop = write(tmp_path / "shop", files | {"shop.py": source})
    (command,) = advice(init(shop, *LAB)[1])
    follow(shop, command.replace("VALUE", "never"))
    main, hosts = (shop / "celery-stack/inventory" / name for name in ("group_vars/all/main.yml", "hosts.yml"))
    main.write_text(main.read_text().replace("requirements.txt", "hosts.txt"))
    hosts.write_text(hosts.read_text().partition("    celery_beat:")[0])
    write(shop, {"shop.py": f"import idna\n{source}"})

    _, output = init(shop)

    assert re.findall(r"(?m)^ +\d\. ([^.:]*)", output) == ["The application's own package cannot be built"], output
    assert (advice(output), "starts beat" in output, "missing_backend" in output) == ([], False, True)

    main.write_text(main.read_text() + "celery_app_install: false\n")
    assert "Ready to deploy" in (output := init(shop)[1]), output


@has_debians_python
def test_printed_pin_command_keeps_the_private_location(tmp_path):
    (tmp_path / "wheels").mkdir()
    with zipfile.ZipFile(tmp_path / "wheels/shop_billing-1.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr("shop_billing-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: shop-billing\nVersion: 1.0\n")
    (tmp_path / "index/shop-billing").mkdir(parents=True)
    write(tmp_path, {"index/shop-billing/index.html": '<a href="../../wheels/shop_billing-1.0-py3-none-any.whl">wheel</a>'})
    index = f"--extra-index-url file://{tmp_path}/index"
    shop = write(tmp_path / "shop", {"requirements.txt": f"{index}\ncelery==5.7.0\nshop-billing\n", "shop.py": APPLICATION})

    (command,) = advice(init(shop, *LAB)[1])
    follow(shop, command)

    assert {index, "shop-billing==1.0"} <= set((shop / "requirements.txt").read_text().splitlines())


@pytest.mark.slow
def test_second_environment_has_the_same_settings_but_its_own_hosts_and_secrets(tmp_path):
    files = {"requirements.txt": "celery==5.7.0\npg8000==1.31.2\n", ".env": "API_KEY=hunter2\nREGION=eu", ".vault-pass": "password"}
    shop = write(tmp_path / "shop", files | {"shop.py": f"import os\nos.environ['DATABASE_URL']\n{APPLICATION}"})
    init(shop, *LAB, "--env-file=.env")
    clone, password = shop.rename(tmp_path / "clone"), " --vault-password-file=.vault-pass"
    repeat = "celery-stack init --directory inventories/live --host root@192.0.2.9" + password

    (command,) = [command for command in advice(follow(clone, repeat)) if "variables" in command]
    follow(clone, command + password, "postgres://db.invalid/live")

    output = follow(clone, repeat)
    assert [command for command in advice(output) if not re.search("python|deploy", command)] == [], output
    assert "variables set API_KEY" in output
    live = clone / "celery-stack/inventories/live"
    settings = yaml.safe_load((live / "group_vars/all/main.yml").read_text())
    assert (settings["celery_app_name"], settings["celery_app_environment"]) == ("shop", {"REGION": "eu"})
    assert settings["celery_app_secret_environment"] == {"DATABASE_URL": "{{ vault_env_database_url }}"}
    assert settings["celery_app_source"] == "{{ inventory_dir }}/../../.."
    assert [name for name in settings if name.startswith("lab_")] == []
    assert "192.0.2.9" in (live / "hosts.yml").read_text()


OLD = "[project]\nname = 'shop'\nversion = '1'\nrequires-python = '>=3.11,<4'\ndependencies = ['celery[redis]==5.3.6']\n"
TOOLS = {
    "pip": ({"requirements.txt": "celery==5.2.7\nkombu==5.2.4\nbilliard==3.6.4.0\nvine==5.0.0\n"}, "true"),
    "uv": ({"pyproject.toml": OLD}, "uv lock"),
    "poetry": ({"pyproject.toml": OLD + "[tool.poetry]\npackage-mode = false\n"}, "poetry lock"),
    "pipenv": ({"Pipfile": "[packages]\ncelery = '==5.3.6'\n"}, "pipenv lock"),
}


@pytest.mark.slow
@has_debians_python
@pytest.mark.parametrize("tool", TOOLS)
def test_printed_upgrade_command_works(tmp_path, monkeypatch, tool):
    files, lock = TOOLS[tool]
    shop = write(tmp_path / "shop", files | {"shop.py": APPLICATION})
    # init tries the command before it prints it, so the project's tool must be on the PATH.
    for name in ("poetry", "pipenv"):
        # Pipenv's digest would also cover the extra indexes in this machine's pip.conf.
        write(tmp_path, {f"bin/{name}": f'#!/bin/sh\nPIP_CONFIG_FILE=/dev/null exec uvx {name} "$@"\n'})
        (tmp_path / "bin" / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    for name in ("WORKON_HOME", "POETRY_VIRTUALENVS_PATH"):
        monkeypatch.setenv(name, str(tmp_path / "environments"))
    follow(shop, lock)

    (command,) = advice(init(shop, *LAB)[1])
    follow(shop, command)

    assert "Ready to deploy" in (output := init(shop)[1]), output


@pytest.mark.slow
@has_debians_python
def test_failed_compilation_names_the_settings_but_no_command(tmp_path):
    shop = write(tmp_path / "shop", {"requirements.txt": "celery==5.7.0\nPyYAML==5.4.1\n", "shop.py": APPLICATION})

    _, output = init(shop, *LAB)

    assert (advice(output), "pyyaml" in output.lower(), "celery_app_build_packages" in output) == ([], True, True), output
    assert "pip failed too" in output


@pytest.mark.slow
@has_debians_python
def test_question_names_launch_files_without_a_usable_command(tmp_path):
    files = {"requirements.txt": "celery==5.7.0\n", "shop.py": "from celery import Celery\napp = Celery()\n"}
    write(tmp_path, files | {"start.sh": "supervise celery -A jobs worker\n"})

    status, output = init(tmp_path, *LAB)

    assert (status, "no command was taken from start.sh" in output) == (2, True), output


@pytest.fixture
def without_download(tmp_path, monkeypatch):
    """Return a function that runs `init` with further settings, for a project on this Python. The first run has failed to download it."""
    monkeypatch.setenv("UV_PYTHON_INSTALL_DIR", str(tmp_path / "managed"))
    # The outdated pin stops the inspection before the installation, which keeps the tests quick.
    source = write(tmp_path / "shop", {"requirements.txt": "celery==5.0.5\n", "shop.py": APPLICATION})
    output = init(source, f"--python={platform.python_version()}")[1]
    assert "uv cannot provide one" in output
    assert ("celery_app_python_download" in output, "celery_app_python to its path" in output) == (True, True), output
    assert "uv python install" not in output.partition("Run:")[2]
    main = source / "celery-stack/inventory/group_vars/all/main.yml"
    proposed = yaml.safe_load(main.read_text())

    def report(**settings):
        main.write_text(yaml.safe_dump(proposed | settings))
        status, output = init(source)
        assert (status, "Upgrade these packages" in output) == (0, True), output
        assert yaml.safe_load(main.read_text()).items() >= settings.items()
        return output

    return report


@pytest.mark.slow
def test_standalone_python_comes_from_the_inventorys_archive(tmp_path, without_download):
    download = python_archive.pack(python_archive.copy(tmp_path / "python", zones="/opt/elsewhere/zoneinfo"))
    download["archive"] = "{{ inventory_dir }}/../../../python.tar.gz"

    assert "it finds no time zones" in without_download(celery_app_python_download=download)
    output = without_download(celery_app_python_download=download, celery_app_environment={"PYTHONTZPATH": "/usr/share/zoneinfo"})
    assert "cannot provide" not in output
    assert "Hash mismatch" in without_download(celery_app_python_download=download | {"sha256": "f" * 64})
    assert not list(tmp_path.glob("managed/cpython*"))


@pytest.mark.slow
def test_path_of_an_installed_python_needs_no_download(without_download):
    path = f"/opt/team/bin/python3.{sys.version_info.minor}"

    output = without_download(celery_app_python=path)

    assert ("cannot provide" in output, f"{path} is assumed to be" in output) == (False, True), output


@pytest.mark.slow
@has_debians_python
def test_check_describes_the_release_as_a_deploy_does(tmp_path):
    # Only the release description reads the tasks' signatures.
    unreadable = "class Run:\n    __call__ = print\n    __signature__ = property(lambda _: {}['unreadable'])\nmail.run = Run()\n"
    files = {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION + unreadable}

    output = init(write(tmp_path, files), *LAB, "--worker=celery -A shop worker")[1]

    assert "unreadable" in output.partition("The deploy's check fails:")[2], output
