"""The variables that the role site offers to a user's playbook: their released values, and their response to changes."""

import json
import re
import subprocess

import pytest
import yaml

from support import REPOSITORY
from support.collection import Project
from support.preflight import FACTS, MAIN, PROBE, SECRET, VAULT

PLAY = {"hosts": "all", "gather_facts": False, "roles": ["celery_platform.stack.site"]}
ALIASES = yaml.safe_load((REPOSITORY / "roles/site/defaults/main/aliases.yml").read_text())
#: The results of the tasks that some aliases need.
RESULTS = {
    "ansible_facts": FACTS | {"python": {"version": {"major": 3, "minor": 13, "micro": 5}}},
    "__common_probe": PROBE,
    "__celery_app_pack": {"id": "0123456789ab"},
    "__image_pulls": {"results": []},
    "role_path": "{{ tree }}/roles/site",
}


def run(project, plays, groups, variables, tree=REPOSITORY):
    """Run plays on the hosts `app` and `broker`, and return the JSON documents that their `show` tasks print."""
    hosts = {"app": {"ansible_host": "127.0.0.2"}, "broker": {"ansible_host": "127.0.0.3"}}
    children = {"celery_worker": {"hosts": {"app": {}}}} | {group: {"hosts": {"broker": {}}} for group in groups}
    common = MAIN | VAULT | {"ansible_connection": "local", "tree": str(tree)} | variables
    inventory = {"all": {"hosts": hosts, "vars": common, "children": children}}
    project.write({"inventory/hosts.yml": json.dumps(inventory), "own.yml": json.dumps(plays)})
    output = project.run("ansible-playbook", "-i", "inventory", "own.yml", ANSIBLE_COLLECTIONS_PATH=str(tree / "collections"))
    return [json.loads(json.loads(text).removeprefix("shown=")) for text in re.findall(r'"msg": ("shown=.*")', output)]


def show(expression):
    return {"debug": {"msg": f"shown={{{{ {expression} | to_json }}}}"}, "when": "inventory_hostname == 'app'"}


@pytest.mark.slow
@pytest.mark.parametrize(("broker", "groups"), [("rabbitmq", "redis redis_sentinel rabbitmq monitoring"), ("redis", "redis")])
def test_aliases_have_the_values_of_0_3_0(tmp_path, broker, groups):
    project = Project(tmp_path)
    (released := tmp_path / "released").mkdir()
    archive = subprocess.check_output(["git", "archive", "601b4d3"], cwd=REPOSITORY)
    subprocess.run(["tar", "-x", "-C", released], input=archive, check=True)
    users = ("celery_app_rabbitmq", "celery_monitor_redis", "celery_monitor_rabbitmq", "redis_sentinel")
    variables = RESULTS | {f"{user}_password": SECRET + user for user in users} | {"celery_broker": broker}
    variables |= {"celery_app_credentials": {"token": SECRET}, "celery_app_state_folders": ["media"], "redis_backup_directory": "/none"}
    plays = [PLAY | {"vars": RESULTS, "tasks": [show(f"dict({', '.join(f'{name}={name}' for name in ALIASES)})")]}]

    (before,), (now,) = (run(project, plays, groups.split(), variables, tree) for tree in (released, REPOSITORY))

    # Later versions declare more queues and permissions, and none for the clients of 0.1.0.
    assert now.pop("site_rabbitmq_definitions").keys() >= before.pop("site_rabbitmq_definitions").keys() - {"earlier"}
    assert now == before


def test_values_follow_changes_within_and_between_plays(tmp_path):
    def move(address):
        return {"set_fact": {"redis_address": address}, "when": "inventory_hostname == 'broker'"}

    read = show("[celery_app_broker_url | urlsplit('hostname'), site_redis_server, site_release]")
    # With this variable, a play counts as one that the user has imported from the collection.
    imported = PLAY | {"vars": {"__site_playbook": True}, "tasks": [read]}
    plays = [imported, PLAY | {"tasks": [read, move("127.0.0.9"), read, {"raw": f"touch {tmp_path}/valkey"}, read]}, imported]
    variables = {"redis_implementation": f"{{{{ 'valkey' if '{tmp_path}/valkey' is file else 'redis' }}}}", "site_release": "the user's"}

    addresses, servers, own = zip(*run(Project(tmp_path), plays, ["redis"], variables), strict=True)

    assert addresses == ("127.0.0.3",) * 2 + ("127.0.0.9",) * 3
    assert servers == ("redis-server",) * 3 + ("valkey-server",) * 2
    assert set(own) == {"the user's"}
