"""What `make status` makes of what hosts and broker tell."""

from __future__ import annotations

import json
from typing import Any

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.health.units import describe, judge, plain
from ansible_collections.celery_platform.stack.plugins.module_utils.host.systemctl import parse_properties
from ansible_collections.celery_platform.stack.plugins.plugin_utils.commands import command
from ansible_collections.celery_platform.stack.plugins.plugin_utils.filters.status import (
    aligned,
    queue_readers,
    running_tasks,
    site_status,
    status_table,
)
from ansible_collections.celery_platform.stack.plugins.plugin_utils.status.applications import beats_first


def unit(**properties: str) -> dict[str, str]:
    """Return a worker that runs, with some properties changed."""
    running = {
        "Id": "celery-orders-worker@batch.service",
        "LoadState": "loaded",
        "ActiveState": "active",
        "SubState": "running",
        "UnitFileState": "enabled",
        "NRestarts": "0",
        "ActiveEnterTimestampMonotonic": "10000000",
        "Result": "success",
        "StatusText": "Consuming batch",
    }
    return running | properties


@pytest.mark.parametrize(
    ("changed", "judgement"),
    [
        ({}, ("running", False)),
        ({"NRestarts": "1", "ActiveEnterTimestampMonotonic": "995000000"}, ("running", False)),
        ({"NRestarts": "3", "ActiveEnterTimestampMonotonic": "995000000"}, ("restarting", True)),
        ({"NRestarts": "3"}, ("running", False)),
        ({"SubState": "exited"}, ("exited", False)),
        ({"ActiveState": "activating", "SubState": "start"}, ("starting", True)),
        # A worker that cannot start, in its second try and in the pause between two.
        ({"ActiveState": "activating", "SubState": "start", "NRestarts": "1"}, ("failed", True)),
        ({"ActiveState": "activating", "SubState": "auto-restart"}, ("failed", True)),
        ({"ActiveState": "failed", "SubState": "failed"}, ("failed", True)),
        ({"ActiveState": "failed", "SubState": "failed", "UnitFileState": "static"}, ("failed", True)),
        ({"ActiveState": "inactive", "SubState": "dead"}, ("stopped", True)),
        ({"ActiveState": "inactive", "SubState": "dead", "UnitFileState": "disabled"}, None),
        ({"ActiveState": "inactive", "SubState": "dead", "UnitFileState": "static"}, None),
        ({"LoadState": "not-found"}, None),
        ({"Transient": "yes"}, None),
    ],
)
def test_a_service_is_judged_by_its_unit(changed: dict[str, str], judgement: tuple[str, bool] | None) -> None:
    assert judge(unit(**changed), uptime=1000) == judgement


def test_a_drained_host_runs_no_worker_and_that_is_right() -> None:
    stopped = {"ActiveState": "inactive", "SubState": "dead"}
    assert judge(unit(**stopped), 1000, drained=True) == ("drained", False)
    assert judge(unit(**stopped, UnitFileState="generated"), 1000) == ("stopped", True)
    assert judge(unit(ActiveState="deactivating"), 1000, drained=True) == ("draining", False)
    assert judge(unit(**stopped, Id="redis-server.service"), 1000, drained=True) == ("stopped", True)
    assert judge(unit(ActiveState="failed"), 1000, drained=True) == ("failed", True)


def test_what_is_wrong_is_told_by_the_last_line_of_the_log() -> None:
    assert describe(unit(), "running", "") == "Consuming batch"
    assert describe(unit(NRestarts="7"), "failed", "KeyError: 'X'") == "restarted 7 times; KeyError: 'X'"
    assert describe(unit(Result="exit-code"), "failed", "no money") == "exit-code; no money"
    assert describe(unit(NRestarts="1"), "failed", "") == "restarted once"


def test_a_log_is_no_command_to_a_terminal() -> None:
    assert plain("first\n\x1b]0;owned\x07\n\n") == "\N{REPLACEMENT CHARACTER}]0;owned\N{REPLACEMENT CHARACTER}"
    assert len(plain("x" * 1000)) == 300


def test_units_are_read_as_systemctl_prints_them() -> None:
    shown = "Id=a.service\nDescription=x=y\n\nId=b.service\nDescription=\n"
    assert parse_properties(shown) == [{"Id": "a.service", "Description": "x=y"}, {"Id": "b.service", "Description": ""}]
    assert parse_properties("") == []


def told(services: list[dict[str, Any]], **more: Any) -> dict[str, Any]:
    return {"__status_services": {"services": services}, "__pki_certificate": {"skipped": True}} | more


def queues(*rows: tuple[str, int, int], dead: int = 0, application: str = "orders") -> dict[str, Any]:
    named = [dict(zip(("name", "waiting", "consumers"), row, strict=True)) | {"scheduled": 7} for row in rows]
    return {"rc": 0, "stdout": json.dumps({"queues": named, "dead_letters": dead}), "item": {"application": application, "host": "app1"}}


GOOD = {"name": "celery-orders-beat", "state": "running", "what": "Next task in 10 s", "wrong": False}


def test_a_site_in_order_is_a_table_without_problems() -> None:
    certificate = {"problems": {}, "days_left": 12, "client": {"problems": {}, "days_left": 9}}
    hostvars = {
        "app1": told([GOOD], __pki_certificate=certificate),
        "data1": told(
            [GOOD | {"name": "redis-server", "what": "Ready to accept connections"}],
            __status_brokers={"redis": "8.0.2, master of 2 replicas, 3 MB"},
        ),
    }
    status = site_status(hostvars, ["app1", "data1"], ["app1", "data1"], [queues(("default", 3, 2), ("batch", 0, 0))])
    assert status["problems"] == []
    assert [line.split() for line in status_table(status).splitlines()] == [
        ["HOST", "SERVICE", "STATE", "DETAILS"],
        ["app1", "celery-orders-beat", "running", "Next", "task", "in", "10", "s"],
        ["app1", "certificate", "valid", "9", "days", "left"],
        ["data1", "redis-server", "running", "8.0.2,", "master", "of", "2", "replicas,", "3", "MB"],
        [],
        ["QUEUE", "WAITING", "SCHEDULED", "CONSUMERS"],
        ["default", "3", "7", "2"],
        ["batch", "0", "7", "0"],
        ["dead", "letters", "0"],
    ]


@pytest.mark.parametrize(("consumers", "suffix"), [(0, ""), (1, " (its consumers ignore the pause)")])
def test_paused_queue_is_shown_but_is_not_a_problem(consumers: int, suffix: str) -> None:
    pause = {"since": "2026-12-26T19:58:03+00:00", "by": "admin", "reason": "restore\x1b[2J"}
    queue = {"name": "batch", "waiting": 3, "scheduled": 0, "consumers": consumers, "paused": pause}
    reading = queues() | {"stdout": json.dumps({"queues": [queue], "dead_letters": 0})}
    status = site_status({"app1": told([GOOD])}, ["app1"], ["app1"], [reading])
    assert status["problems"] == status["nonblocking_problems"] == []
    shown = f"paused since 2026-12-26T19:58:03+00:00 by admin: restore\N{REPLACEMENT CHARACTER}[2J{suffix}"
    assert status_table(status, coloured=True).splitlines()[-2].endswith(shown)


@pytest.mark.parametrize(
    ("stalled", "remark"), [([], ""), (None, "delivery not checked"), (["celery_delayed_2"], "STALLED in celery_delayed_2")]
)
def test_delayed_tasks_are_counted_and_a_stall_does_not_block_an_upgrade(stalled, remark):
    reading = queues(("default", 0, 2))
    reading["stdout"] = json.dumps(json.loads(reading["stdout"]) | {"delays": {"tasks": 5, "stalled": stalled}})
    status = site_status({"app1": told([GOOD])}, ["app1"], ["app1"], [reading])
    assert status_table(status).splitlines()[-2].split() == f"delayed tasks 0 5 {remark}".split()
    assert (status["problems"], bool(status["nonblocking_problems"])) == ([], bool(stalled))


def test_node_with_stalled_tasks_is_a_nonblocking_problem():
    brokers = {"rabbitmq": "3.10.8, 3 of 3 nodes running, leads 9 of 40 queues, 7 delayed tasks STALLED"}
    status = site_status({"data1": told([], __status_brokers=brokers)}, ["data1"], ["data1"])
    assert status["problems"] == []
    assert status["nonblocking_problems"][0].startswith("RabbitMQ on data1 does not forward its due tasks.")


def test_of_several_applications_each_has_its_queues() -> None:
    hostvars = {
        "app1": told([GOOD], celery_app_name="orders"),
        "app1-billing": {"__status_services": {"skipped": True}, "celery_app_name": "billing"},
    }
    readings = [queues(("default", 0, 2)), queues(("default", 3, 0), dead=1, application="billing")]
    status = site_status(hostvars, list(hostvars), list(hostvars), readings)
    assert status["problems"] == ["billing: queue default has 3 tasks and no consumer"]
    assert [line.split() for line in status_table(status).splitlines()[3:]] == [
        ["QUEUE", "WAITING", "SCHEDULED", "CONSUMERS"],
        ["orders:", "default", "0", "7", "2"],
        ["orders:", "dead", "letters", "0"],
        ["billing:", "default", "3", "7", "0", "NO", "CONSUMER"],
        ["billing:", "dead", "letters", "1", "celery-exec", "--application", "billing", "celery-platform", "dead-letters", "list"],
    ]


def test_each_thing_that_is_wrong_stands_out() -> None:
    refused = {"problems": {"certificate": "has expired"}, "days_left": None}
    lost = {"problems": {}, "days_left": 9, "client": {"problems": {"key": "is not there"}, "days_left": None}}
    hostvars = {
        "app1": told([GOOD | {"state": "failed", "wrong": True, "what": "exit-code; no money"}], __pki_certificate=refused),
        "app2": told([GOOD], __pki_certificate=lost),
    }
    status = site_status(hostvars, ["app1", "app2", "data1"], ["app1", "app2"], [queues(("default", 3, 0), dead=2)])
    assert status["problems"] == [
        "celery-orders-beat on app1 is failed",
        "certificate on app1 is refused",
        "certificate on app2 is refused",
        "data1 is unreachable",
        "queue default has 3 tasks and no consumer",
    ]
    for row in (r"FAILED     exit-code; no money", "REFUSED    has expired", "NO CONSUMER", "UNREACHABLE", "dead-letters list"):
        assert row in status_table(status)
    red = [line for line in status_table(status, coloured=True).splitlines() if line.startswith("\x1b[31m") and line.endswith("\x1b[0m")]
    assert len(red) == 5


def test_hosts_with_different_releases_are_told() -> None:
    def runs(name: str) -> dict[str, Any]:
        release = {
            "name": name,
            "id": name.partition("-")[0],
            "built": "2026-12-19 18:00:00",
            "state": "current",
            "source": "examples/orders",
        }
        return told([GOOD], celery_app_name="orders", __status_releases={"releases": [release]})

    hosts = ["app1", "app2"]
    assert site_status({"app1": runs("new-py3.13"), "app2": runs("old-py3.13")}, hosts, hosts)["problems"] == [
        "hosts run different releases of orders: new on app1; old on app2"
    ]
    # The same one, for the Python of each.
    assert site_status({"app1": runs("new-py3.13"), "app2": runs("new-py3.11")}, hosts, hosts)["problems"] == []


@pytest.mark.parametrize(
    ("result", "reason"),
    [
        ({"rc": 78, "stdout": "", "stderr": "Settings are wrong:\nCELERY_PLATFORM_\x1bX"}, "CELERY_PLATFORM_X"),
        ({"rc": 124, "stdout": "", "stderr": ""}, "no response"),
        ({"rc": 2, "failed": True, "msg": "No such file: timeout"}, "No such file: timeout"),
    ],
)
def test_queues_that_cannot_be_read_are_wrong(result: dict[str, Any], reason: str) -> None:
    assert site_status({"app1": told([GOOD])}, ["app1"], ["app1"], [queues() | {"stdout": ""} | result])["problems"] == [
        f"the queues cannot be read: {reason}"
    ]


def test_columns_stand_below_each_other_whatever_hosts_are_called() -> None:
    name = "web-01.shop.internal"
    first, *rows = status_table(site_status({}, [name, "b"], [])).splitlines()

    assert {row.index("UNREACHABLE") for row in rows} == {first.index("STATE")}


def test_running_tasks_are_told_by_their_time() -> None:
    active = {"celery@a": [{"name": "short", "time_start": 95.2}, {"name": "lo\x1b[2Jng", "time_start": 10}], "celery@b": []}
    assert running_tasks(json.dumps(active), 100) == ["lo\N{REPLACEMENT CHARACTER}[2Jng for 90 s (celery@a)", "short for 5 s (celery@a)"]
    assert running_tasks("Error: No nodes replied within time constraint", 100) == []


def test_columns_are_aligned() -> None:
    assert aligned("Id\tTask\n4711\tmail\n1 dead letters\n") == "Id    Task\n4711  mail\n1 dead letters"
    assert aligned("no table") == "no table"


def test_queues_are_read_on_a_reachable_host_of_each_application():
    names = {"a1": "a", "a2": "a", "a3": "a", "b1": "b", "c1": "c"}
    hostvars = {host: {"celery_app_name": name} for host, name in names.items()}

    readers = queue_readers(hostvars, list(names), hosts=["a2", "a3", "c1"], answering=["a3"])

    assert [(reader["application"], reader["host"]) for reader in readers] == [("a", "a3"), ("b", "b1"), ("c", "")]
    assert site_status({}, [], [], [{"item": readers[2], "skipped": True}])["problems"] == [
        "the queues cannot be read: no worker host is reachable"
    ]


def test_tasks_may_wait_only_for_drained_workers():
    def host(*names, drained):
        return told([], __status_duties={"application": "orders", "queues": names, "drained": drained})

    hostvars = {"app1": host("default", "batch", drained=True), "app2": host("default", drained=False)}

    status = site_status(hostvars, list(hostvars), list(hostvars), [queues(("default", 3, 0), ("batch", 2, 0))])

    assert status["problems"] == ["queue default has 3 tasks and no consumer"]
    assert [queue["what"] for queue in status["queues"][:2]] == ["NO CONSUMER", f"waiting for `{command('undrain')}`"]


@pytest.mark.parametrize("listed", [True, False])
@pytest.mark.parametrize(
    ("kind", "line", "state"),
    [
        ("redis", "not responding: timed out", "not responding"),
        ("redis", "8.0.2, replica of 10.0.0.1, DISCONNECTED, 3 MB", "disconnected"),
        ("rabbitmq", "not responding: rabbitmqctl cluster_status", "not responding"),
        ("rabbitmq", "4.0.5, 1 of 11 nodes running, leads 1 of 3 queues", "degraded"),
        ("rabbitmq", "4.0.5, 3 of 3 nodes running, leads 1 of 3 queues", None),
    ],
)
def test_unhealthy_broker_is_a_problem(kind, line, state, listed):
    hostvars = {"data1": told([GOOD | {"name": f"{kind}-server"}] * listed, __status_brokers={kind: line})}

    assert site_status(hostvars, ["data1"], ["data1"])["problems"] == ([f"{kind}-server on data1 is {state}"] if state else [])


def test_replaced_libraries_and_leftover_drains_do_not_block_an_upgrade():
    outdated = {"celery-orders-beat": ["a.so", "b.so", "c.so"], "epmd": ["a.so"]}
    services = {"services": [GOOD], "outdated": outdated, "drained_for": "for an upgrade, since noon"}

    status = site_status({"app1": {"__status_services": services}}, ["app1"], ["app1"])

    assert status["problems"] == []
    assert status["nonblocking_problems"] == [
        f"Services on app1 use replaced libraries: celery-orders-beat, epmd. Run `{command('upgrade')}` to restart them.",
        "app1 is drained for an upgrade, since noon. If that operation was interrupted, run it again.",
    ]
    assert "OUTDATED   uses replaced a.so, b.so and 1 more" in status_table(status)


def test_schedule_is_read_on_the_host_of_beat_while_it_is_reachable():
    hostvars = {host: {"celery_app_name": name} for host, name in {"worker": "a", "beat": "a", "other": "b"}.items()}

    candidates = beats_first(hostvars, ["worker"], ["other", "beat"])

    for answering, reader in ((list(hostvars), "beat"), (["worker"], "worker")):
        assert queue_readers(hostvars, candidates, list(hostvars), answering) == [{"application": "a", "host": reader}]
