"""The plan of a dry run is true: for generated changes, it names exactly the units that systemd then starts, restarts or stops.

Each case keeps the previous one's settings, changes some, and may disturb the host. TEST_SEED and TEST_CASES choose other cases.
"""

from __future__ import annotations

import json
import os
import random
import re
from collections.abc import Iterator
from typing import Any

import pytest

from support.nodes import Node
from support.targets import only_in_test_all

testinfra_hosts = ["ansible://celery_worker"]

SEED, CASES = int(os.environ.get("TEST_SEED", 1)), int(os.environ.get("TEST_CASES", 6))
SECRETS = ["Nn7kR8vN2xLq7TfB9wYc3Old", "Zq4mT6wB1yHs8KdP5xJv\nLEAKED=2New"]
COMMANDS_RUN = "/var/lib/celery/orders/tmp/commands-run"
DROP_IN = "/etc/systemd/system/celery-orders-beat.service.d/team.conf"


def workers(**concurrency: int) -> list[dict[str, Any]]:
    """Return workers, of which `default` takes the queues that no other is named after."""
    rest = [queue for queue in ("critical", "default", "batch") if queue == "default" or queue not in concurrency]
    return [{"name": name, "queues": rest if name == "default" else [name], "concurrency": count} for name, count in concurrency.items()]


def command(word: str) -> str:
    return f"sh -c 'echo {word} >> {COMMANDS_RUN}'"


#: The values of each setting. None leaves it to the inventory.
SETTINGS: dict[str, list[Any]] = {
    "celery_app_secret_environment": [None, *({"DB_PASSWORD": secret} for secret in SECRETS)],
    "celery_app_environment": [None, {"REGION": "north"}],
    "celery_app_build_id": [None, "another"],
    "celery_app_deploy_commands": [None, [command("one")], [command("one"), command("two")]],
    "celery_worker_list": [None, workers(default=1, batch=1), workers(default=2, batch=1), workers(default=1, critical=1)],
    "celery_beat_max_interval": [None, 7],
    "celery_app_companions": [
        None,
        [{"name": "idle", "command": "sleep infinity"}],
        [{"name": "yearly", "command": "true", "schedule": "yearly"}],
    ],
    "redis_maxmemory": [None, "300mb"],
    # Redis changes the first while it runs, and needs a restart for the second.
    "redis_settings": [None, {"slowlog-max-len": 200}, {"tcp-backlog": 256}],
    "redis_cache_maxmemory": [None, "32mb", "48mb"],
}
DISTURBANCES = [
    "systemctl stop celery-orders-worker@default",
    "systemctl stop redis-server-disk-guard",
    "systemctl stop host-checks.timer",
    "echo '# Edited.' >> /etc/celery/orders/next/celery.env",
    f"if [ -e {DROP_IN} ]; then rm {DROP_IN}; else printf '[Service]\\nNice=1\\n' > {DROP_IN}; fi",
]
#: The words of the plan and of the summary for what systemd shows.
ACTIONS = {"start": "start(?:ed)?", "restart": "restart(?:ed)?", "stop": "stop(?:ped)?(?: and removed?)?"}


def cases() -> Iterator[tuple[dict[str, Any], str]]:
    """Yield extra variables and a shell command. Every setting changes before any changes twice."""
    chance, values, names = random.Random(SEED), dict.fromkeys(SETTINGS), list[str]()
    for _ in range(CASES):
        for _ in range(chance.randint(1, 3)):
            names = names or chance.sample(list(SETTINGS), len(SETTINGS))
            name = names.pop()
            values[name] = chance.choice([value for value in SETTINGS[name] if value != values[name]])
        yield {name: value for name, value in values.items() if value is not None}, chance.choice([*DISTURBANCES, "true"])


def running(node: Node) -> dict[str, str]:
    """Return the invocation ID of each active service and timer of the deployment."""
    patterns = "'celery-orders-*' 'redis*' host-checks.timer"
    shown = node.host.check_output(f"systemctl show {patterns} --property=Id,InvocationID,ActiveState")
    units = [dict(line.split("=", 1) for line in block.splitlines()) for block in shown.split("\n\n")]
    lasting = [unit for unit in units if not re.search(r"exec.*@|timer@.*service|\.slice", unit["Id"])]
    return {unit["Id"]: unit["InvocationID"] for unit in lasting if unit["ActiveState"] == "active"}


def files(node: Node) -> str:
    return node.host.check_output("find /etc/celery /etc/redis /etc/systemd/system /opt/celery -maxdepth 4 -printf '%p %C@\\n' | sort")


def happened(before: dict[str, str], after: dict[str, str]) -> dict[str, str]:
    started = {unit: "restart" if unit in before else "start" for unit in after if after[unit] != before.get(unit)}
    return started | dict.fromkeys(before.keys() - after.keys(), "stop")


def ending(node: Node, heading: str, *arguments: str) -> str:
    """Run site.yml, and return its output from a heading onwards."""
    run = node.run_playbook(*arguments)
    assert run.returncode == 0, run.stdout[-3000:] + run.stderr[-1000:]
    assert not [part for secret in SECRETS for part in re.split("[\n=]", secret) if len(part) > 5 and part in run.stdout + run.stderr]
    assert heading in run.stdout
    return run.stdout[run.stdout.index(heading) :]


def named(text: str) -> dict[str, str]:
    return {unit: action for action, words in ACTIONS.items() for unit in re.findall(rf"(?m)^  {words}  +(\S+)", text)}


def commands(text: str) -> list[str]:
    return re.findall(r"(?m)^  r[ua]n +sh -c 'echo (\w+)", text)


@pytest.fixture(scope="module")
def deployed(node: Node) -> Iterator[Node]:
    """Return the host, and give it the inventory's settings back afterwards."""
    yield node
    node.host.check_output("rm -f %s %s", DROP_IN, COMMANDS_RUN)
    node.converge()


@only_in_test_all
@pytest.mark.promise("A dry run ends with a plan")
@pytest.mark.parametrize(("settings", "disturbance"), [pytest.param(*case, id=f"{SEED}-{number}") for number, case in enumerate(cases())])
def test_plan_and_summary_name_what_the_deploy_does(deployed: Node, settings: dict[str, Any], disturbance: str) -> None:
    node, variables = deployed, f"--extra-vars={json.dumps(settings)}"
    node.host.check_output("rm -f %s && sh -c %s", COMMANDS_RUN, disturbance)
    before, written = running(node), files(node)

    plan = ending(node, "Plan of the deploy", variables, "--check", "--diff")
    assert (running(node), files(node), node.host.file(COMMANDS_RUN).exists) == (before, written, False)
    summary = ending(node, "Summary of the deploy", variables)

    print(settings, disturbance, plan, summary, sep="\n")
    assert named(plan) == named(summary) == happened(before, running(node))
    assert commands(plan) == commands(summary) == node.host.run("cat %s", COMMANDS_RUN).stdout.split()
    assert not re.search(r"(?m)^  may ", plan)
