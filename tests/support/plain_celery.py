"""A plain Celery deployment of migration_application.py, in local processes that never import the runtime package."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from support.waiting import wait_for


class PlainCelery:
    """The application `shop` in a directory, with these Celery settings."""

    def __init__(self, folder: Path, **settings: Any) -> None:
        self.folder = folder
        shutil.copy(Path(__file__).with_name("migration_application.py"), folder / "shop.py")
        (folder / "old.json").write_text(json.dumps(settings))
        self.environment = os.environ | {"OLD": str(folder / "old.json"), "RECORDS": str(folder)}

    def run(self, code: str) -> Any:
        """Run a producer's code with the application's names, and return its variable `value`."""
        command = [sys.executable, "-c", f"from shop import *\nvalue = None\n{code}\nprint(json.dumps(value))"]
        done = subprocess.run(command, cwd=self.folder, env=self.environment, text=True, capture_output=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    @contextmanager
    def worker(self, queues: str = "celery") -> Iterator[subprocess.Popen[bytes]]:
        """Run a worker, and kill it when the block ends. Its unacknowledged tasks then stay in Redis."""
        command = [sys.executable, "-m", "celery", "-A", "shop", "worker", "--pool=threads", "--without-mingle", "--without-gossip"]
        with (self.folder / "old.log").open("wb") as log:
            options = {"cwd": self.folder, "env": self.environment, "stdout": log, "stderr": log}
            with subprocess.Popen([*command, "--loglevel=INFO", f"--queues={queues}"], **options) as worker:
                try:
                    wait_for("the plain worker", lambda: " ready." in self.log(), why=self.log)
                    yield worker
                finally:
                    worker.kill()

    def log(self) -> str:
        """Return the latest worker's output."""
        return (self.folder / "old.log").read_text()

    def records(self, name: str) -> Counter[str]:
        """Return how often each task ID was `accepted` or `ran`."""
        path = self.folder / name
        return Counter(path.read_text().split() if path.exists() else ())

    def wait_for_all_tasks(self) -> None:
        """Wait until each accepted task has run exactly once."""
        accepted = self.records("accepted")
        wait_for("all tasks", lambda: self.records("ran") == accepted, why=lambda: (accepted - self.records("ran"), self.records("ran")))
