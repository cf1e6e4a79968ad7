"""Preflight accepts concurrency limits only where there is a Redis for their slots."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from support.preflight import ONE_HOST, SECRET, site
from support.targets import only_in_test_all

pytestmark = only_in_test_all

RABBITMQ: dict[str, Any] = {
    "celery_broker": "rabbitmq",
    "celery_app_settings": {"concurrency_limits": {"x": 1}},
    **{f"celery_{part}_{broker}_password": SECRET for part in ("app", "producer") for broker in ("rabbitmq", "redis")},
}


def about_limits(problems: list[str]) -> list[str]:
    return [problem for problem in problems if "concurrency_limits" in problem]


def test_limits_without_redis_are_refused_with_the_fix(tmp_path: Path) -> None:
    (problem,) = about_limits(site(tmp_path, {"rabbitmq": ["one"], "celery_worker": ["one"]}, **RABBITMQ).judge())
    assert problem.startswith("celery_app_settings.concurrency_limits is {'x': 1}, but the deployment has no Redis")
    assert "celery_app_result_backend is Redis (add a host to the group redis)" in problem
    assert f"File: {tmp_path}/group_vars/all/main.yml" in problem


def test_limits_with_redis_for_results_are_accepted_for_workers_and_producers(tmp_path: Path) -> None:
    inventory = site(tmp_path, ONE_HOST | {"rabbitmq": ["one"], "celery_producer": ["one"]}, **RABBITMQ)
    assert about_limits(inventory.judge() + inventory.judge("celery_producer")) == []


def test_producer_without_a_result_backend_can_clear_the_limits(tmp_path: Path) -> None:
    producer = {"celery_producer_result_backend": "", "celery_producer_settings": {"concurrency_limits": {}}}
    inventory = site(tmp_path, ONE_HOST | {"rabbitmq": ["one"], "celery_producer": ["one"]}, **RABBITMQ, **producer)
    assert about_limits(inventory.judge("celery_producer")) == []
