"""The tests' RabbitMQ node, as the collection's modules reach it."""

import os
import subprocess
from collections.abc import Callable
from types import SimpleNamespace

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import Rabbit


@pytest.fixture
def rabbit(rabbitmq_node: tuple[str, Callable[..., str]], monkeypatch: pytest.MonkeyPatch) -> Rabbit:
    """Return the tests' node, as the modules reach it."""
    control = rabbitmq_node[1]
    monkeypatch.setenv("HOME", control("eval", 'os:getenv("HOME").').strip('"'))
    monkeypatch.setenv("PATH", f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}")

    def run_command(command: list[str], environ_update: dict[str, str]) -> tuple[int, str, str]:
        done = subprocess.run(command, env=os.environ | environ_update, capture_output=True, text=True)
        return done.returncode, done.stdout, done.stderr

    return Rabbit(SimpleNamespace(run_command=run_command), control("eval", "node().").strip("'"))
