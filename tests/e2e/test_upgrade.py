"""A site that a released commit deployed is upgraded with its unchanged inventory, and loses nothing."""

from __future__ import annotations

import json
import shlex
import subprocess

import pytest

from helpers import REPOSITORY
from helpers.controller import Controller
from helpers.targets import only_in_test_all
from helpers.waiting import wait_for

RELEASES = {"33998d3": "celery-worker@batch", "ce70bec": "celery-orders-worker@batch"}
#: Longer than the upgrade takes on an idle machine, much shorter than the visibility timeout.
COUNTDOWN = 240
STORE = f"""
import json
from celery_platform.worker import app
import orders.tasks as tasks
done, failed = tasks.update_stock.delay("done", 1), tasks.decline_payment.delay(1)
done.get(60), failed.get(60, propagate=False)
queued = [tasks.batch_report.delay("monday").id for _ in range(20)]
countdowns = [tasks.update_stock.apply_async(("later", number), countdown={COUNTDOWN}).id for number in range(5)]
print(json.dumps({{"tasks": [done.id, *queued, *countdowns], "dead_letter": failed.id}}))
"""
STATES = "from celery_platform.worker import app; import sys; print(*{app.AsyncResult(id).state for id in sys.argv[1:]})"
FOREIGN_UNIT = r"printf '[Service]\nExecStart=/bin/sleep infinity\n' > /etc/systemd/system/celery-orders-report.service"


@only_in_test_all
@pytest.mark.parametrize(("release", "batch_worker"), RELEASES.items())
def test_released_deployment_upgrades(tmp_path, release, batch_worker):
    controller = Controller(tmp_path / "site")

    def git(*arguments):
        subprocess.run(["git", *arguments], cwd=controller.folder, check=True)

    def on_host(command):
        ssh = ["ssh", "-n", "-F", controller.folder / ".lab/inventories-quickstart/ssh_config", "quickstart", command]
        return subprocess.run(ssh, check=True, text=True, stdout=subprocess.PIPE).stdout.strip()

    def site(*arguments):
        command = [".venv/bin/ansible-playbook", "site.yml", *arguments]
        run = subprocess.run(command, cwd=controller.folder, stdin=subprocess.DEVNULL, text=True, capture_output=True)
        assert run.returncode == 0, run.stdout + run.stderr
        return run.stdout

    head = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=REPOSITORY, text=True).strip()
    git("checkout", "--quiet", release)
    try:
        controller.type("deploy")
        on_host(f"systemctl stop {batch_worker}; {FOREIGN_UNIT}; systemctl daemon-reload")
        stored = json.loads(on_host(f"celery-exec python -c {shlex.quote(STORE)}").splitlines()[-1])
        schedule = on_host("stat -c %i $(find /var/lib/celery-beat -name 'schedule' -o -name schedule.db)")

        git("checkout", "--quiet", head)
        git("checkout", "--quiet", release, "--", "inventories/quickstart")
        controller.type(".venv/controller")
        site("--check", "--diff")
        site()

        assert "changed=0" in site()
        assert stored["dead_letter"] in on_host("celery-exec celery-platform dead-letters list")
        assert on_host("stat -c %i $(find /var/lib/celery-beat/orders -name 'schedule' -o -name schedule.db)") == schedule
        assert on_host("systemctl show --property=DropInPaths --value celery-orders-report") == ""
        states = f"celery-exec python -c {shlex.quote(STATES)} {' '.join(stored['tasks'])}"
        wait_for("all stored tasks", lambda: on_host(states) == "SUCCESS", seconds=COUNTDOWN + 60)
        controller.type("status")
    finally:
        controller.type("destroy")
