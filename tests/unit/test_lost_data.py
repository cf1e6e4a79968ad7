"""The detection of lost data by a deploy, the status and a host's own checks."""

import json
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.backups.data_identity import RECORD_SUFFIX, read_record
from ansible_collections.celery_platform.stack.plugins.module_utils.health import lost_data as host_check
from ansible_collections.celery_platform.stack.plugins.modules._data_identity import write_record
from ansible_collections.celery_platform.stack.plugins.plugin_utils.operations import data_identity, lost_data, status

DEPLOYMENT = {"id": "abc"}
PLACES = {"redis": ["0", "1"], "rabbitmq": []}
#: A record in the format of version 0.10.0.
RECORD = {"deployment": "abc", "time": 1, "brokers": {"redis": {"id": "old", "hosts": ["a"]}}}
WITH_PLACES = RECORD | {"brokers": {"redis": {"id": "old", "hosts": ["a"], "places": ["0", "1"]}}}
BOTH = {"0": "old", "1": "old"}


def identity(live, record=RECORD, hosts=("a",), **given):
    """Return the plan for one server per item of `live`. An item is the data IDs by database, or the ID in database 0."""
    servers = [ids if isinstance(ids, dict) else {"0": ids} if ids else {} for ids in live]
    answers = {str(number): {"live": {"redis": ids}, "record": record} for number, ids in enumerate(servers)}
    facts = {"places": PLACES, "backed_up": {}, "restored": {}, "accept": False, "moves": False} | given
    return data_identity.plan({}, answers=answers, deployment=DEPLOYMENT, groups={"redis": hosts, "rabbitmq": []}, **facts)


@pytest.mark.parametrize(
    ("live", "given", "is_lost"),
    [
        pytest.param([""], {}, True, id="empty broker"),
        pytest.param([""], {"record": {}, "backed_up": {"redis": "old"}}, True, id="all hosts lost"),
        pytest.param(["old"], {"backed_up": {"redis": "older"}}, True, id="backups copied after the deploy"),
        pytest.param([""], {"moves": True}, True, id="move-broker after a loss"),
        pytest.param([{"0": "old"}], {"record": WITH_PLACES}, True, id="results emptied"),
        pytest.param([{"1": "old"}], {"record": WITH_PLACES}, True, id="tasks emptied"),
        pytest.param([BOTH], {"record": WITH_PLACES}, False, id="intact"),
        pytest.param(["old"], {}, False, id="upgrade from 0.10.0"),
        pytest.param([BOTH], {"record": WITH_PLACES, "places": {"redis": ["0", "1", "2"]}}, False, id="new database"),
        pytest.param(["", "old"], {}, False, id="failover"),
        pytest.param([], {}, False, id="broker down"),
        pytest.param([""], {"record": {}}, False, id="upgrade from 0.9.0"),
        pytest.param([""], {"record": RECORD | {"deployment": "other"}}, False, id="moved host"),
        pytest.param([""], {"moves": True, "hosts": ["b"]}, False, id="planned move"),
        pytest.param([""], {"accept": True}, False, id="accepted"),
        pytest.param([""], {"restored": {"redis": "old"}}, False, id="restored"),
    ],
)
def test_data_loss_is_detected(live, given, is_lost):
    assert bool(identity(live, **given)["losses"]) == is_lost


def test_newest_record_decides_when_a_host_has_missed_an_accepted_loss():
    accepted = RECORD | {"time": 2, "brokers": {"redis": {"id": "new", "hosts": ["a"]}}}
    answers = {"missed": {"record": RECORD}, "a": {"live": {"redis": {"0": "new"}}, "record": accepted}}
    facts = {"places": PLACES, "backed_up": {}, "restored": {}, "accept": False, "moves": False}

    planned = data_identity.plan({}, answers=answers, deployment=DEPLOYMENT, groups={"redis": ["a"], "rabbitmq": []}, **facts)

    assert planned["losses"] == []


def test_status_queries_a_broker_outside_the_limit():
    fleet = SimpleNamespace(
        deployment={"record": DEPLOYMENT},
        selected=lambda group: [],
        members=lambda *groups: ["a"] if "redis" in groups else [],
        call=lambda hosts, request: {host: {"live": {"redis": {}}} for host in hosts},
    )

    assert status._lost_brokers(fleet, {"worker": {"health": {}, "data identity": {"record": RECORD}}}) == ["redis"]


def test_accepted_data_loss_on_all_hosts_is_not_reported_again():
    accepted = identity([""], record={}, backed_up={"redis": "old"}, accept=True)
    record = RECORD | {"brokers": accepted["brokers"]}

    assert not identity([dict.fromkeys("01", accepted["assign"]["redis"])], record=record, backed_up={"redis": "old"})["losses"]


def test_data_id_is_not_recorded_unless_the_broker_stored_it():
    assert data_identity.confirm({}, answers={}, assigned={}, deployment=DEPLOYMENT, planned=identity([""], record={}))["record"] == {}


def test_upgrade_keeps_the_id_and_stores_it_in_each_database():
    planned = identity(["old"])

    confirmed = data_identity.confirm({}, answers={}, assigned={"a": {"live": {"redis": BOTH}}}, deployment=DEPLOYMENT, planned=planned)

    assert planned["assign"] == {"redis": "old"}
    assert confirmed["record"]["brokers"] == WITH_PLACES["brokers"]


def ending(planned, excluded=(), runs=(), accept=False):
    return lost_data.plan(
        {},
        planned=planned,
        excluded=excluded,
        histories={"a": {"runs": runs}},
        applications=[{"name": "shop", "queues": ["mail", "batch", "default"]}],
        broker_places={"shop": ("redis", "0")},
        backup={"time": 1_798_761_600, "pauses": {"shop": {"mail": {"reason": "outage"}, "removed": {}}}},
        accept=accept,
    )


def test_deploy_keeps_the_pauses_and_ends_with_the_restore_command():
    found = ending(identity([""]))

    assert found["pauses"] == {"shop": {"mail": {"reason": "outage"}}}
    assert found["ending"].splitlines()[-1].endswith(" restore")


def test_pauses_reflect_commands_run_since_the_backup():
    run = {"started": "2027-01-02T00:00:00Z", "application": "shop"}
    runs = [run | {"resumed": ["mail"]}, run | {"paused": {"batch": {"reason": "import", "by": "admin"}}}]

    assert ending(identity([""]), runs=runs)["pauses"] == {"shop": {"batch": {"reason": "import", "by": "admin"}}}


def test_accepted_loss_keeps_the_pauses_but_does_not_fail():
    found = ending(identity([""], accept=True), accept=True)

    assert (list(found["pauses"]["shop"]), found["ending"]) == (["mail"], "")


def test_loss_of_the_results_pauses_no_queue():
    found = ending(identity([{"0": "old"}], record=WITH_PLACES))

    assert found["pauses"] == {}
    assert "Redis has lost its data" in found["ending"]


@pytest.mark.parametrize(("answer", "is_lost"), [({"live": {"redis": {}}}, True), ({"live": {"redis": BOTH}}, False), ({}, False)])
def test_deploy_queries_a_broker_outside_the_limit(answer, is_lost):
    planned = {"brokers": WITH_PLACES["brokers"], "lost": {}, "silent": {"redis": ["a"]}}

    assert bool(ending(planned, excluded=[answer])["ending"]) == is_lost


@pytest.mark.parametrize(
    ("entry", "view", "names"),
    [
        pytest.param({"places": ["shop"]}, {"ids": {"*": "old"}, "members": 1}, ["DataLost"], id="vhost deleted"),
        pytest.param({"places": ["shop"]}, {"ids": {"shop": "new"}, "members": 1}, [], id="restored while the host was down"),
        pytest.param({}, {"ids": {"*": "old"}, "members": 1}, [], id="record of 0.10.0"),
        pytest.param({"hosts": ["a", "b", "c"]}, {"ids": {}, "members": 1}, [], id="node has not rejoined"),
        pytest.param({"hosts": ["a", "b", "c"]}, {"ids": {}, "members": 3}, ["DataLost"], id="empty cluster"),
        pytest.param({}, {}, [], id="stopped"),
        pytest.param({}, "timeout", ["CheckFailed"], id="no answer"),
    ],
)
def test_host_checks_the_data_of_rabbitmq(tmp_path, entry, view, names):
    (record := tmp_path / "record").write_text(json.dumps(RECORD | {"brokers": {"rabbitmq": {"id": "old", "hosts": ["a"]} | entry}}))
    (answer := tmp_path / "answer").write_text(json.dumps(view))

    outcome = host_check.check_rabbitmq(SimpleNamespace(host="a"), str(record), str(answer))

    assert [finding.name for finding in outcome.findings] == names


def after(live, record, **given):
    """Return the hosts' answers after a run that has found these IDs, and has stored new ones."""
    planned = identity([live], record=record, **given)
    stored = dict.fromkeys("01", planned["brokers"]["redis"]["id"])
    return {"a": {"live": {"redis": stored}, "record": RECORD | {"brokers": planned["brokers"]}}}


def intact(answers, id_):
    return [place for place in "01" if data_identity.is_intact(answers, "redis", id_, place)]


def test_accepted_loss_of_one_database_does_not_mark_the_other_as_lost():
    first = after({"0": "old"}, WITH_PLACES, accept=True)
    renewed, record = first["a"]["live"]["redis"]["0"], first["a"]["record"]

    assert (intact(first, "old"), intact(first, renewed)) == (["0"], ["0", "1"])
    assert intact(after({"0": renewed, "1": renewed}, record), "old") == ["0"]
    assert intact(after({"0": renewed}, record, accept=True), "old") == ["0"]
    assert intact(after({"1": renewed}, record, accept=True), "old") == []
    assert intact({"a": {"live": {"redis": {"1": renewed}}, "record": record}}, "old") == []


def test_restoring_an_older_backup_does_not_mark_data_as_lost_for_a_newer_backup():
    assert intact(after(BOTH, WITH_PLACES, restored={"redis": "older"}), "old") == ["0", "1"]


def test_former_id_is_dropped_when_no_database_has_it():
    first = after({"0": "old"}, WITH_PLACES, accept=True)

    assert "former" not in after({}, first["a"]["record"], accept=True)["a"]["record"]["brokers"]["redis"]


def test_aliases_of_a_machine_can_write_its_record_together(tmp_path):
    marker = str(tmp_path / "deployment")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: write_record(marker, RECORD | {"time": number}), range(40)))

    assert read_record(marker + RECORD_SUFFIX)["brokers"] == RECORD["brokers"]
