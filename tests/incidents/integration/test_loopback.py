"""Incidents in which systemd plays no part, on a local Redis with the roles' users."""

from __future__ import annotations

import shlex
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest
import redis

from support import REPOSITORY, permissions
from support.incidents import runbook
from support.incidents.model import Deployment, Incident
from support.released_site import run
from support.sentinels import Servers
from support.sites import Site
from support.targets import slow_cases

ADMINISTRATOR_PASSWORD = "password-of-the-administrator"


class Loopback(Deployment):
    """Runs `celery-exec` and `rcli` commands. There is no inventory for `make`."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        super().__init__()
        self.folder, self.stack, self.site = folder, stack, Site(folder)
        port = stack.enter_context(Servers(folder)).redis(maxmemory="8mb", requirepass=ADMINISTRATOR_PASSWORD)
        (folder / "celery-platform.conf").write_text(f'bind "127.0.0.1"\nport {port}\n')
        self.server = redis.Redis("127.0.0.1", port, password=ADMINISTRATOR_PASSWORD)
        permissions.add_redis_user(self.server, permissions.APPLICATION)
        url = f"redis://{permissions.APPLICATION}@127.0.0.1:{port}/0"
        self.site.write((REPOSITORY / "tests/support/incidents/application.py").read_text())
        self.site.secret(broker_password=permissions.PASSWORD, result_backend_password=permissions.PASSWORD)
        self.site.set(broker_url=url, result_backend=url, key_prefix="shop:", publish_timeout="1")
        self.site.set(queues='["critical", "batch"]', default_queue="critical")
        self.site.environment |= {"HOME": str(folder), "APP": "celery_platform.worker:app"}

    def start_worker(self) -> None:
        self.stack.enter_context(self.site.worker("--queues=critical"))

    def localize(self, command: str, broker: str) -> str:
        return command if command.startswith(("celery-exec ", "rcli ")) else ""

    def execute(self, command: str) -> tuple[int, str]:
        if command.startswith("celery-exec "):
            done = self.site.run(*shlex.split(command)[1:], check=False, input="y\n")
            return done.returncode, done.stdout + done.stderr
        definition = runbook.rcli_definition().replace("/etc/redis", str(self.folder))
        return 0, run("bash", "-c", definition + command, stdin=f"{ADMINISTRATOR_PASSWORD}\n")

    def in_state_directory(self, command: str, broker: str) -> str:
        return run("sh", "-c", command, cwd=self.folder)


def flood(site: Loopback, queue: str = "critical") -> None:
    assert "maxmemory" in site.send("redis", 1000, queue=queue, size=50_000)
    # Lower the limit, because Redis frees the producer's buffers when it disconnects, which could end the incident.
    site.server.config_set("maxmemory", "6mb")


def flood_with_expendable_tasks(site: Loopback) -> None:
    assert not site.send("redis", 50)
    needed = set(site.accepted["redis"])
    flood(site, "batch")
    site.accepted["redis"] = needed


def purge(site: Loopback) -> None:
    assert "Purged" in site.follow("RedisMemoryFull", "celery purge")
    site.start_worker()


INCIDENTS = [
    Incident("Redis memory full, worker added", "RedisMemoryFull", flood, Loopback.start_worker, brokers=("redis",)),
    Incident("Redis memory full, flood purged", "RedisMemoryFull", flood_with_expendable_tasks, purge, brokers=("redis",)),
]


@pytest.mark.parametrize("incident", [INCIDENTS[0], *slow_cases(*INCIDENTS[1:])], ids=str)
def test_runbook_resolves_incident(incident: Incident, tmp_path: Path, record_property: Callable[[str, object], None]) -> None:
    with ExitStack() as stack:
        incident.run(Loopback(tmp_path, stack), record_property)
