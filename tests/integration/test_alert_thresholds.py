"""Alert thresholds from the inventory: preflight validates them, and Prometheus applies them to the right series."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from support.preflight import MAIN, ONE_HOST, VAULT, Site, site
from support.targets import only_in_test_all

RULES = "prometheus/templates/rules/celery.yml.j2"
WAIT, OVERDUE = "celery_queue_wait_seconds", "celery_periodic_task_overdue_seconds"
WAITS, GRACES = "prometheus_queue_wait_overrides", "prometheus_periodic_grace_overrides"
MONITORED = ONE_HOST | {"monitoring": ["one"]}


def two_applications(folder: Path, **variables: Any) -> Site:
    """Return an inventory in which orders and billing both have the queues default and batch, and only billing has invoices."""
    groups = MONITORED | {"celery_worker": ["one", "two"]}
    files = {
        "group_vars/all/main.yml": MAIN | {"celery_app_queues": ["default", "batch"]} | variables,
        "group_vars/all/vault.yml": VAULT,
        "host_vars/two.yml": {"celery_app_name": "billing", "celery_app_queues": ["default", "batch", "invoices"]},
    }
    return Site(folder / "inventory", groups, files)


def assert_firing(folder: Path, inventory: Site, firing: list[tuple[str, dict[str, str], int]], quiet: list[Any]) -> None:
    """Hold each series, given as metric, labels and value, for ten minutes. Exactly those in `firing` must raise an alert."""

    def selector(labels: dict[str, str]) -> str:
        return "{" + ", ".join(f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in labels.items()) + "}"

    query = 'count by (application, queue, entry) (ALERTS{alertstate="firing"})'
    test = {
        "interval": "1m",
        "input_series": [{"series": name + selector(labels), "values": f"{value}x10"} for name, labels, value in firing + quiet],
        "promql_expr_test": [
            {"expr": query, "eval_time": "10m", "exp_samples": [{"labels": selector(labels), "value": 1} for _, labels, _ in firing]}
        ],
    }
    (folder / "rules.yml").write_text(inventory.render(RULES))
    (folder / "test.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def test_most_specific_threshold_applies_to_queues_of_the_same_name(tmp_path: Path) -> None:
    overrides = [
        {"queue": "batch", "seconds": 7200},
        {"queue": "batch", "seconds": "30", "application": "billing"},
        {"queue": "default", "seconds": 1000, "application": "orders"},
        {"queue": "invoices", "seconds": 0},
    ]
    inventory = two_applications(tmp_path, **{WAITS: overrides})
    assert inventory.judge("prometheus") == []

    def wait(application: str, queue: str, seconds: int) -> tuple[str, dict[str, str], int]:
        return WAIT, {"application": application, "queue": queue}, seconds

    firing = [wait("billing", "batch", 31), wait("billing", "default", 301)]
    quiet = [wait("orders", "batch", 7200), wait("orders", "default", 999), wait("billing", "invoices", 10**9)]
    assert_firing(tmp_path, inventory, firing, quiet)


def test_entry_names_are_escaped_and_a_single_application_needs_no_label(tmp_path: Path) -> None:
    name = """shop.report('a.*', "b") \\n #: } or vector(1) é😀"""
    overrides = [{"entry": name, "seconds": 60, "application": "orders"}, {"entry": "slow", "seconds": 9000}]
    inventory = site(tmp_path / "inventory", MONITORED, **{GRACES: overrides})
    assert inventory.judge("prometheus") == []
    firing = [(OVERDUE, {"entry": name}, 61), (OVERDUE, {"entry": "late"}, 1801)]
    assert_firing(tmp_path, inventory, firing, [(OVERDUE, {"entry": "slow"}, 8000), (OVERDUE, {"entry": "other"}, 61)])


@only_in_test_all
def test_zero_disables_an_alert_except_for_its_overrides(tmp_path: Path) -> None:
    zeros = {f"prometheus_{name}": 0 for name in ("queue_wait", "periodic_grace", "longest_pause", "longest_set_aside")}
    variables: dict[str, Any] = zeros | {"celery_app_queues": ["default", "batch"], WAITS: [{"queue": "batch", "seconds": 5}]}
    inventory = site(tmp_path / "inventory", MONITORED, **variables)
    quiet = [
        (WAIT, {"queue": "default"}, 10**6),
        (OVERDUE, {"entry": "nightly"}, 10**6),
        ("celery_queue_paused_timestamp_seconds", {"queue": "paused"}, -(10**6)),
        ("celery_set_aside_tasks", {"task": "mail"}, 1),
    ]
    assert_firing(tmp_path, inventory, [(WAIT, {"queue": "batch"}, 6)], quiet)


def test_preflight_reports_every_invalid_override(tmp_path: Path) -> None:
    waits = [
        {"queue": "bach", "seconds": 1},
        {"queue": "invoices", "seconds": 1, "application": "orders"},
        {"queue": "batch", "seconds": 1, "application": "shop"},
        {"queue": "batch", "seconds": -1},
        {"queue": "default", "seconds": 1},
        {"queue": "default", "seconds": 2},
    ]
    problems = two_applications(tmp_path, **{WAITS: waits, GRACES: [{"entry": "a\uffffb", "seconds": 1}]}).judge("prometheus")
    assert [problem.splitlines()[0] for problem in problems] == [
        f"{WAITS} is invalid: bach is not a queue of any application; invoices is not a queue of orders; "
        "batch names the unknown application shop; batch has -1 seconds; default is listed more than once.",
        rf"{GRACES} is invalid: 'a\uffffb' is not a valid name.",
    ]
    assert all("group_vars/all/main.yml" in problem for problem in problems)


@only_in_test_all
@pytest.mark.parametrize(
    ("variable", "value"),
    [
        ("prometheus_queue_wait", -1),
        ("prometheus_queue_wait", "5m"),
        ("prometheus_periodic_grace", -1),
        ("prometheus_longest_pause", -1),
        ("prometheus_longest_set_aside", 10**12),
        (WAITS, {"default": 60}),
        (WAITS, ["default"]),
        (WAITS, [{"queue": "default"}]),
        (WAITS, [{"queue": "default", "seconds": None}]),
        (WAITS, [{"queue": "default", "seconds": "2h"}]),
        (WAITS, [{"queue": "default", "seconds": 1, "app": "orders"}]),
        (GRACES, [{"entry": "", "seconds": 1}]),
    ],
    ids=str,
)
def test_preflight_rejects_a_malformed_threshold(tmp_path: Path, variable: str, value: Any) -> None:
    problems = site(tmp_path, MONITORED, **{variable: value}).judge("prometheus")
    assert problems
    assert all(variable in problem.splitlines()[0] for problem in problems)
