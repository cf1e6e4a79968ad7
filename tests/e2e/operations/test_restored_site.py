"""A site that is gone with its hosts and its controller comes back from the repository and a backup, and runs the tasks that waited."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from support.controller import Controller


def test_a_lost_site_is_restored_from_the_repository_and_a_backup(tmp_path: Path) -> None:
    identity, settings, backups = tmp_path / "key", tmp_path / "settings.json", tmp_path / "backups"
    subprocess.run(["age-keygen", "-o", identity], check=True, capture_output=True)
    recipient = subprocess.run(["age-keygen", "-y", identity], check=True, capture_output=True, text=True).stdout.strip()
    given = {"redis_backup_recipients": [recipient], "redis_backup_identity": str(identity), "redis_backup_directory": str(backups)}
    settings.write_text(json.dumps(given))
    lost, new = Controller(tmp_path / "lost"), None
    try:
        lost.type("deploy")
        lost.type("drain HOST=quickstart")
        ids = lost.send_tasks()
        lost.type(f"backup ARGS=-e@{settings}")
        lost.type("destroy")
        shutil.rmtree(lost.folder)

        new = Controller(tmp_path / "new")
        new.type("deploy")
        # The cron job saves the new, empty site before anybody restores it.
        (earlier,) = backups.glob("redis-*")
        new.type(f"backup ARGS=-e@{settings}")
        assert str(earlier) in new.type(f"restore ARGS=-e@{settings}").partition("no tasks and no dead letters")[2]

        new.type("drain HOST=quickstart")
        new_ids = new.send_tasks()
        settings.write_text(json.dumps(given | {"redis_restore_file": str(earlier), "redis_restore_merge": True}))
        assert "quickstart stays drained" in new.type(f"restore ARGS=-e@{settings}")
        new.type("undrain HOST=quickstart")
        new.see_their_results(ids)
        new.see_their_results(new_ids)
    finally:
        for controller in (new, lost):
            if controller and controller.folder.exists():
                controller.type("destroy")
