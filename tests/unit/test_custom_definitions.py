"""Which of a team's own RabbitMQ objects the role adds, keeps and removes. test_rabbitmq_definitions.py applies them to a real node."""

from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.modules.rabbitmq_definitions import KEYS, Difference
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.rabbitmq_definitions import MARK, custom_definitions

EMPTY = {kind: [] for kind in KEYS}
POLICY = {"name": "limit", "vhost": "billing", "pattern": "^a$", "definition": {"max-length": 5}}
CUSTOM = custom_definitions(["billing", "unused"], [], [POLICY])


def difference(custom, **found):
    cluster = Mock(module=Mock(params={"custom": custom}), queues=lambda *_: {}, declared_by=lambda *_: set())
    return Difference(EMPTY | found, EMPTY, {}, MARK, cluster)


def test_permissions_default_to_the_root_vhost_and_no_access():
    custom = custom_definitions([], [{"name": "shop", "read_priv": ".*"}], [])

    assert custom["permissions"] == [{"user": "shop", "vhost": "/", "configure": "^$", "write": "^$", "read": ".*"}]
    assert difference(custom).changes == ["add vhost /", "add permission //shop"]


@pytest.mark.parametrize("record", [CUSTOM, list(CUSTOM.items())], ids=["4.0", "3.10"])
def test_recorded_objects_are_removed_except_a_vhost_with_a_queue(record):
    found = CUSTOM | {"queues": [{"vhost": "billing", "name": "a"}], "global_parameters": [{"name": MARK, "value": record}]}

    assert difference(CUSTOM, **found).changes == []
    assert difference({}, **found).changes == ["remove policy billing/limit", "remove vhost unused"]


def test_unrecorded_objects_are_neither_removed_nor_replaced():
    assert difference({}, **CUSTOM).changes == []
    assert difference(CUSTOM, **CUSTOM).clashes == ["policy billing/limit, which Celery Platform did not create"]
