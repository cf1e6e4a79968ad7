"""A lab that was broken is restored from its snapshot, without a converge."""

from __future__ import annotations

import re
from pathlib import Path

from support.controller import Controller


def test_a_broken_lab_is_restored_with_the_tasks_that_waited(tmp_path: Path) -> None:
    controller = Controller(tmp_path / "clone")
    try:
        controller.type("deploy")
        controller.type("drain HOST=quickstart")
        ids = controller.send_tasks()
        controller.type("lab-snapshot")
        controller.type("ssh", "systemctl stop redis-server && rm -r /var/lib/redis /etc/celery /opt/celery\n")

        controller.type("lab-restore")

        controller.type("undrain HOST=quickstart")
        controller.see_their_results(ids)
        assert not re.search(r"[1-9]\d* changed", controller.type("deploy"))
    finally:
        controller.type("destroy")
