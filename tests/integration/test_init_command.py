"""`celery-stack init` in an application's repository."""

import json
import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support import REPOSITORY
from support.build_site import write

APPLICATION = "from celery import Celery\napp = Celery()\n@app.task\ndef mail(): pass\n"
VARIABLES = {"API_KEY": 'hunter2 {{ x }} "\\ ü', "GREETING": "Hello {{ name }} {#"}


def init(folder, *options, stdin=subprocess.DEVNULL):
    command = [sys.executable, REPOSITORY / "scripts/celery_stack.py", "init", *options]
    done = subprocess.run(command, cwd=folder, stdin=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    return done.returncode, done.stdout


def contents(folder):
    return {path: path.read_text() for path in folder.rglob("*") if path.is_file()}


def test_project_gets_its_own_directory_and_the_imported_variables(tmp_path):
    files = {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION, "Procfile": "worker: celery -A shop worker\n"}
    files["live.env"] = "".join(f"{name}='{value}'\n" for name, value in VARIABLES.items()) + "CELERY_BROKER_URL=redis://old\n"
    write(tmp_path, files)

    status, output = init(tmp_path, "--env-file=live.env", "-vvv")

    assert (status, "shop (Procfile)" in output, "hunter2" in output) == (0, True, False), output
    assert set(os.listdir(tmp_path)) == {*files, "celery-stack"}
    assert [path.name for path, text in contents(tmp_path / "celery-stack").items() if "hunter2" in text] == ["vault.yml"]
    assert "celery_app_exclude: [/live.env]" in (tmp_path / "celery-stack/inventory/group_vars/all/main.yml").read_text()
    shown = [Path(sys.executable).with_name("ansible"), "app1", "-i", tmp_path / "celery-stack/inventory", "-m", "debug", "-a"]
    shown.append("msg={{ celery_app_environment | combine(celery_app_secret_environment) }}")
    output = subprocess.check_output(shown, cwd=tmp_path, env={"LANG": "C.UTF-8"}, stdin=subprocess.DEVNULL, text=True)
    assert json.loads(output.partition("=>")[2])["msg"] == VARIABLES


def test_second_checkout_deploys_its_own_code(tmp_path):
    first = write(tmp_path / "first/shop", {"requirements.txt": "celery==5.7.0\n", "shop.py": APPLICATION})
    status, output = init(first)
    assert status == 0, output
    second = shutil.copytree(first, tmp_path / "second/shop")

    shown = [Path(sys.executable).with_name("ansible"), "app1", "-i", second / "celery-stack/inventory", "-m", "debug", "-a"]
    shown.append("msg={{ celery_app_source | celery_platform.stack.project_path | realpath }}")
    environment = {"LANG": "C.UTF-8", "ANSIBLE_CONFIG": str(REPOSITORY / "ansible.cfg")}
    assert f"{second}\n" in subprocess.check_output(shown, cwd=second, env=environment, stdin=subprocess.DEVNULL, text=True)
    status, output = init(second)
    assert (status, "main.yml: none" in output) == (0, True), output


def test_question_without_a_terminal_exits_with_status_2(tmp_path):
    # This question precedes the installation, which keeps the test quick.
    write(tmp_path, {"requirements.txt": "celery==5.7.0\n", "shop/__init__.py": ""})
    before = set(tmp_path.rglob("*"))

    status, output = init(tmp_path / "shop")

    assert (status, "--application" in output, set(tmp_path.rglob("*"))) == (2, True, before), output


@pytest.mark.slow
def test_question_is_asked_once_and_a_repeat_only_compares(tmp_path):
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
    status, output = init(tmp_path)
    assert (status, 'celery_app_queues: the inventory lacks ["mail"]' in output) == (0, True), output
    assert contents(tmp_path) == before
