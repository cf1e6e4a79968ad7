"""The wheel of `celery-stack` starts a project in an empty directory, with its own copy of the collection."""

import json
import os
import subprocess
import sys
import zipfile

from support import REPOSITORY


def test_wheel_creates_a_project_whose_settings_resolve(tmp_path):
    subprocess.run([sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", tmp_path, REPOSITORY], check=True)
    with zipfile.ZipFile(next(tmp_path.glob("celery_stack-*.whl"))) as wheel:
        wheel.extractall(installed := tmp_path / "site-packages")
    (project := tmp_path / "shop").mkdir()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ANSIBLE_")}
    environment |= {"PYTHONPATH": str(installed), "HOME": str(tmp_path)}

    def run(*words):
        command = [sys.executable, "-m", "celery_stack", *words]
        done = subprocess.run(command, cwd=project, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    (metadata,) = installed.glob("*.dist-info/METADATA")
    assert "Requires-Dist: ansible" in metadata.read_text()
    assert str(installed) in run("init", "--host", "192.0.2.10")
    assert json.loads(run("config", "celery_app.etc", "--json"))["app1"]["celery_app.etc"]["value"] == "/etc/celery/orders"
