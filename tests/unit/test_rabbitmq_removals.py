"""Which objects of an application's vhost the role removes. The slow tests of test_rabbitmq_definitions.py show this on a real node."""

from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.formats.layout import lane_name
from ansible_collections.celery_platform.stack.plugins.modules import rabbitmq_definitions
from ansible_collections.celery_platform.stack.plugins.plugin_utils.model.rabbitmq_definitions import MARK, Limits, Vhost, definitions

IDLE = {"consumers": 0, "state": "running", "empty": True}
LANE = lane_name("old", "shop.mail")


def document(*queues):
    found = definitions([Vhost("shop", queues)], [{"name": "shop"}], Limits(1, 1, 1, 1, 1, 1), earlier_clients=False)
    password = {"password_hash": rabbitmq_definitions.hashed("secret", b"salt"), "hashing_algorithm": rabbitmq_definitions.HASHING}
    return found | {"users": [user | password for user in found["users"]]}


def queue(name):
    return {"vhost": "shop", "name": name, "durable": True, "arguments": {}}


def difference(found, states=(), creators=()):
    """Compare a node with an inventory that has only the queue `default`. Queues are idle, and no user has declared them, unless given."""
    cluster = Mock(module=Mock(params={"custom": {}}))
    cluster.queues = lambda _, keys: {key: IDLE | dict(states).get(key[1], {}) for key in keys}
    cluster.declared_by = lambda users, _, keys: {key for key in keys if dict(creators).get(key[1]) in users}
    return rabbitmq_definitions.Difference(found, document("default"), {"shop": "secret"}, MARK, cluster)


@pytest.mark.parametrize(
    ("states", "is_removed"),
    [
        ({}, True),
        ({"old": {"empty": False}}, False),
        ({"old": {"state": "minority"}}, False),
        ({"old": {"consumers": 1}}, False),
        ({"celery_delayed_5": {"empty": False}}, False),
        ({LANE: {"empty": False}}, False),
    ],
    ids=str,
)
def test_obsolete_queue_is_removed_only_if_no_task_is_or_can_get_there(states, is_removed):
    found = document("default", "old")
    found["queues"].append(queue(LANE))

    assert ("remove queue shop/old" in difference(found, states, {LANE: "shop"}).changes) is is_removed


def test_objects_of_others_are_kept():
    found = document("default")
    found["users"] += [{"name": "team", "tags": []}, {"name": "former", "tags": [MARK]}]
    found["permissions"].append({"vhost": "shop", "user": "team"})
    found["policies"] += [{"vhost": "shop", "name": name} for name in ("team", f"{MARK}-former")]
    found["queues"] += [queue("reports"), queue("leftover")]

    changes = difference(found, creators={"reports": "team", "leftover": "shop"}).changes

    assert changes == ["remove user former", f"remove policy shop/{MARK}-former", "remove queue shop/leftover"]


def test_user_of_others_with_a_required_name_stops_the_module(monkeypatch):
    found = document("default")
    found["users"][0]["tags"] = []
    module, cluster = Mock(check_mode=False, fail_json=Mock(side_effect=SystemExit)), Mock(difference=lambda: difference(found))
    monkeypatch.setattr(rabbitmq_definitions, "AnsibleModule", lambda **_: module)
    monkeypatch.setattr(rabbitmq_definitions, "Cluster", lambda _: cluster)

    with pytest.raises(SystemExit):
        rabbitmq_definitions.main()

    assert "already in use in RabbitMQ: user shop" in module.fail_json.call_args.kwargs["msg"]
    assert not cluster.follow.called
