"""The tutorial's sections that restart no service. tests/e2e/test_tutorial.py runs all of them."""

from __future__ import annotations

import shlex
import sys

import pytest

from support import REPOSITORY
from support.nodes import Node
from support.targets import slow_cases
from support.tutorial import Tutorial

testinfra_hosts = ["ansible://celery_worker"]


@pytest.mark.parametrize("heading", ["Run a task", *slow_cases("Replay a failed task")])
def test_commands_print_the_quoted_output(node: Node, heading: str) -> None:
    node.host.check_output("rm -f /srv/prices.csv")
    command = shlex.join([sys.executable, "scripts/celery_stack.py", "-i", str(node.inventory)])

    Tutorial(REPOSITORY, {"celery-stack": command}).follow(heading)
