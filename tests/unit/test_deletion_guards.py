"""Decisions that precede the deletion of data. The lab scenarios run these operations, but CI meets few of their refusals."""

import os
import re
import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.formats import layout
from ansible_collections.celery_platform.stack.plugins.module_utils.host import cache_expiry
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq import survey
from ansible_collections.celery_platform.stack.plugins.module_utils.rabbitmq.cli import RabbitError
from ansible_collections.celery_platform.stack.plugins.module_utils.redis.repair import Replication
from ansible_collections.celery_platform.stack.plugins.module_utils.releases import python_pruning, uninstall
from ansible_collections.celery_platform.stack.plugins.module_utils.storage import stored_items
from ansible_collections.celery_platform.stack.plugins.modules import (
    _uninstall,
    rabbitmq_join,
    rabbitmq_retire,
    redis_restart,
    redis_seed,
    stored_data,
)

ONE, TWO, THREE = "rabbit@one", "rabbit@two", "rabbit@three"
CLUSTER = {name: {"running": True, "nodes": [ONE, TWO]} for name in (ONE, TWO)}


@pytest.mark.parametrize(
    ("change", "is_removed"),
    [
        ({}, True),
        ({"is_managed": False}, False),
        ({"is_adopted": True}, False),
        ({"cookie": "of another cluster"}, False),
        ({"cluster": [ONE, TWO, THREE]}, False),
        ({"stored": [THREE]}, False),
    ],
    ids=str,
)
def test_node_is_retired_only_if_managed_and_removed_from_the_cluster(tmp_path, monkeypatch, change, is_removed):
    state = {"is_managed": True, "is_adopted": False, "cookie": "cookie", "cluster": [ONE, TWO], "stored": [ONE, TWO, THREE]} | change
    (tmp_path / "cookie").write_text(state["cookie"])
    host = SimpleNamespace(node=THREE, directory="/data", is_adopted=lambda: state["is_adopted"], stored_cluster=lambda: state["stored"])
    monkeypatch.setattr(rabbitmq_retire, "Installation", lambda _: host)
    monkeypatch.setattr(rabbitmq_retire, "is_managed", lambda _: state["is_managed"])
    options, systemd = {"cluster": state["cluster"], "cookie": "cookie", "cookie_file": str(tmp_path / "cookie"), "files": []}, Mock()

    rabbitmq_retire.retire(Mock(params=options), systemd)

    assert systemd.remove.called is is_removed


def test_node_with_data_does_not_join_a_cluster():
    known = CLUSTER | {THREE: {"running": True, "nodes": [THREE]}}

    assert rabbitmq_join.target_of(Mock(node=THREE, holds_anything=lambda: False), list(known), known) == ONE
    with pytest.raises(RabbitError, match="would lose its users, vhosts or queues"):
        rabbitmq_join.target_of(Mock(node=THREE, holds_anything=lambda: True), list(known), known)


@pytest.mark.parametrize(
    ("error", "former_cluster", "is_reset"),
    [("inconsistent_cluster", ONE, True), ("inconsistent_cluster", "rabbit@elsewhere", False), ("timeout", ONE, False)],
)
def test_node_is_reset_only_if_the_inventorys_cluster_has_forgotten_it(error, former_cluster, is_reset):
    rabbit = Mock(node=THREE, side_effect=[RabbitError(error), f"{{[{former_cluster},{THREE}]}}", "", RabbitError("the second start")])

    with pytest.raises(RabbitError):
        rabbitmq_join.resume(rabbit, CLUSTER)

    assert (("force_reset",) in [call.args for call in rabbit.call_args_list]) is is_reset


@pytest.mark.parametrize(("roles", "reason"), [({}, "no Redis server responds"), ({"a:1": "master", "b:1": "master"}, "ambiguous")])
def test_new_redis_does_not_replicate_from_a_guessed_master(monkeypatch, roles, reason):
    """A new replica replaces its own data with the master's data."""
    monkeypatch.setattr(redis_seed, "roles", lambda *_: roles)

    with pytest.raises(LookupError, match=reason):
        redis_seed.find_master({"sentinels": [], "master_name": "", "server": {}, "nodes": ["a:1", "b:1"], "first": "", "itself": "c:1"})


def test_repair_does_not_promote_a_replica_that_the_sentinels_report_as_master(tmp_path, monkeypatch):
    """The replica's disk may have been replaced, and the other servers would copy its empty data set."""
    (state := tmp_path / "state.conf").write_text("replicaof b 1\n")
    monkeypatch.setattr(Replication, "_views", lambda _: [{"ip": "a", "port": "1"}])

    assert Replication({}, str(state), "a:1", ["a:1", "b:1"], ["a:2"], "celery").master() == "b:1"


def test_master_is_not_handed_over_to_a_replica_that_lacks_writes(monkeypatch):
    client = Mock(role=lambda: "master", info=lambda _: {"connected_slaves": "1"})
    for name, value in {
        "PAUSE": 1,
        "_masters": Mock(),
        "_caught_up": lambda _: False,
        "_failover": Mock(side_effect=AssertionError),
    }.items():
        monkeypatch.setattr(redis_restart, name, value)

    with pytest.raises(TimeoutError, match="a replica to catch up"):
        redis_restart.hand_over(client, {"sentinels": ["a:2"], "state": "restarted", "stay": []})


def test_discard_deletes_nothing_in_check_mode(monkeypatch):
    module = Mock(params={"surveys": [], "discard": [{"broker": "redis"}]}, check_mode=True)
    monkeypatch.setattr(stored_data, "UnloggedModule", lambda *_, **__: module)
    monkeypatch.setattr(stored_data, "discard", discard := Mock())

    stored_data.main()

    assert (discard.called, module.exit_json.call_args.kwargs["changed"]) == (False, True)


@pytest.mark.parametrize(("kind", "purged"), [(stored_items.QUEUED, "old"), (stored_items.DEAD_LETTER, layout.DEAD_LETTERS)])
def test_discard_purges_only_the_selected_kind_of_rabbitmq_queue(monkeypatch, kind, purged):
    monkeypatch.setattr(survey, "script", lambda _, **variables: variables["Pattern"])

    survey.discard(rabbit := Mock(), "shop", "old", kind)

    queues = ["old", "older", layout.DEAD_LETTERS, "celery_delayed_3"]
    assert [name for name in queues if re.match(rabbit.call_args.args[1], name)] == [purged]


@pytest.fixture
def remove(tmp_path, monkeypatch):
    """Return a function that uninstalls a host with one service, its data and a key, and returns which of the two would be deleted."""
    unit, data, key = "redis-server.service", tmp_path / "data", tmp_path / "key"
    for path in (data, key, tmp_path / "installed"):
        path.touch()
    monkeypatch.setattr(uninstall, "DATA", {unit: [str(data)]})
    monkeypatch.setattr(uninstall, "is_managed", lambda *_: True)
    monkeypatch.setattr(uninstall, "units", lambda _: [unit])
    monkeypatch.setattr(uninstall, "installed_record", lambda _: f"{tmp_path}/installed")
    monkeypatch.setattr(uninstall, "takeover_record", lambda _: f"{tmp_path}/taken over")

    def run(purge):
        systemd = Mock(removed=[])
        monkeypatch.setattr(_uninstall, "Systemd", lambda _: systemd)
        _uninstall.Removal(Mock(params={"homes": {}, "certificates": [str(key)], "purge": purge}, check_mode=True)).run()
        return [path.name for path in (data, key) if str(path) in str(systemd.mock_calls)]

    return run


def test_uninstall_deletes_data_only_with_purge(remove):
    assert remove(purge=False) == ["key"]
    assert remove(purge=True) == ["data", "key"]


def test_purge_keeps_the_data_of_a_service_of_unknown_origin(remove, tmp_path):
    (tmp_path / "installed").unlink()

    assert remove(purge=True) == ["key"]


def test_purge_keeps_the_data_and_the_key_of_a_service_that_was_taken_over(remove, tmp_path):
    (tmp_path / "taken over").touch()

    assert remove(purge=True) == []


@pytest.mark.parametrize("suffix", ["", ".tar.gz"], ids=["directory", "archive"])
def test_python_of_a_release_that_is_not_built_yet_is_kept(tmp_path, suffix):
    for name in ("py3.14-uv", "py3.15-uv"):
        (tmp_path / name).mkdir()
        (tmp_path / name / python_pruning.COMPLETE).touch()
    (releases := tmp_path / "releases").mkdir()
    release = releases / f"0123456789ab-py3.15-uv{suffix}"
    if suffix:
        release.touch()
    else:
        release.mkdir()

    assert python_pruning.prune_pythons(str(tmp_path), [str(releases)]) == [str(tmp_path / "py3.14-uv")]


@pytest.mark.parametrize(("days", "is_kept"), [(29, True), (31, False)])
def test_build_cache_expires_by_its_creation_despite_recent_use(tmp_path, monkeypatch, days, is_kept):
    cache = tmp_path / "shop"
    (cache / "uv/archive-v0").mkdir(parents=True)
    (tag := cache / "uv/CACHEDIR.TAG").touch()
    os.utime(tag, (0, time.time() - days * 86400))
    monkeypatch.setattr(cache_expiry, "BUILD_CACHES", str(tmp_path))
    monkeypatch.setattr(cache_expiry, "build_caches", lambda: [str(cache)])

    cache_expiry.remove_old_caches()

    assert cache.exists() is is_kept
