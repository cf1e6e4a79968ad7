"""Which of a team's own RabbitMQ objects the role adds, keeps and removes. test_rabbitmq_definitions.py applies them to a real node."""

import json
from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import RabbitError
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.definitions.applying import converge
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.definitions.difference import Difference, Request
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.definitions.objects import KEYS
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.rabbitmq_definitions import MARK, custom_definitions

EMPTY = {kind: [] for kind in KEYS}
POLICY = {"name": "limit", "vhost": "billing", "pattern": "^a$", "definition": {"max-length": 5}}
CUSTOM = custom_definitions(["billing", "unused"], [], [POLICY])


def empty_cluster():
    return Mock(export=lambda: EMPTY, queues=lambda *_: {}, declared_by=lambda *_: set())


def difference(custom, **found):
    return Difference(Request(EMPTY, custom, {}, MARK), EMPTY | found, empty_cluster())


def test_permissions_default_to_the_root_vhost_and_no_access():
    custom = custom_definitions([], [{"name": "shop", "read_priv": ".*"}], [])

    assert custom["permissions"] == [{"user": "shop", "vhost": "/", "configure": "^$", "write": "^$", "read": ".*"}]
    assert difference(custom).changes == ["add vhost /", "add permission //shop"]


@pytest.mark.parametrize("record", [CUSTOM, list(CUSTOM.items())], ids=["4.0", "3.10"])
def test_recorded_objects_are_removed_except_vhosts(record):
    found = CUSTOM | {"queues": [{"vhost": "billing", "name": "a"}], "global_parameters": [{"name": MARK, "value": record}]}

    assert difference(CUSTOM, **found).changes == []
    assert difference({}, **found).changes == ["remove policy billing/limit"]


def test_unrecorded_objects_are_neither_removed_nor_replaced():
    assert difference({}, **CUSTOM).changes == []
    assert difference(CUSTOM, **CUSTOM).clashes == ["policy billing/limit, which Celery Platform did not create"]


def test_only_a_vhost_that_the_role_created_is_reported():
    existing = difference(CUSTOM, vhosts=[{"name": "billing"}]).record
    record = [{"name": MARK, "value": {"vhosts": [{"name": name} for kind, name, *_ in existing.owned if kind == "vhosts"]}}]

    later = difference({}, vhosts=CUSTOM["vhosts"], global_parameters=record)

    assert (later.changes, later.record.unlisted_vhosts) == ([], ["unused"])


def test_new_objects_are_recorded_before_an_import_that_fails():
    cluster = empty_cluster()
    cluster.start_import.side_effect = RabbitError

    with pytest.raises(RabbitError):
        converge(Request(EMPTY, CUSTOM, {}, MARK), cluster, print)

    command, name, value = cluster.rabbit.call_args.args
    assert (command, name, json.loads(value)["policies"]) == ("set_global_parameter", MARK, [{"vhost": "billing", "name": "limit"}])


def test_priority_of_a_policy_is_applied():
    preferred = custom_definitions(["billing", "unused"], [], [POLICY | {"priority": "7"}])

    found = difference(preferred, **CUSTOM, global_parameters=[{"name": MARK, "value": CUSTOM}])

    assert [policy["priority"] for policy in found.imported["policies"]] == [7]
