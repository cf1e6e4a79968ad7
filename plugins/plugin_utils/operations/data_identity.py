"""Decides whether a broker has lost its data, from the results of the module `_data_identity` by host.

The hosts' record has the `deployment`, the `time` of its last change, and for each of the `brokers` the `id` of its data and its `hosts`.
After the loss of all hosts, a broker also has the ID in their last backup as its `predecessor`.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Mapping, Sequence
from typing import Any

from ..commands import command

Facts = Mapping[str, Any]
Answers = Mapping[str, Facts]

TITLES = {"redis": "Redis", "rabbitmq": "RabbitMQ"}


def _record(answers: Answers, deployment: Facts) -> Facts:
    """Return the newest record. A host that was down has an outdated record, and a host that was moved here has a foreign record."""
    ids = (deployment.get("id", ""), *deployment.get("former", ()))
    records = [record for answer in answers.values() if (record := answer.get("record")) and record.get("deployment") in ids]
    return max(records, key=lambda record: record["time"], default={})


def live_ids(answers: Answers, broker: str) -> list[str]:
    """Return the ID of each server that has answered, or '' for a server without one. A former master may still claim its role."""
    return [answer["live"][broker] for answer in answers.values() if broker in answer.get("live", {})]


def _lost(answers: Answers, expected: Facts) -> list[str]:
    return [broker for broker, entry in expected.items() if (live := live_ids(answers, broker)) and entry["id"] not in live]


def expected_data(answers: Answers, deployment: Facts) -> Facts:
    """Return the entry of each broker in the hosts' record."""
    return dict(_record(answers, deployment).get("brokers", {}))


def lost_brokers(answers: Answers, deployment: Facts) -> list[str]:
    """Return the brokers that answer, but lack the data that the hosts expect."""
    return _lost(answers, expected_data(answers, deployment))


def loss_text(broker: str) -> str:
    """Describe a loss, with the next commands."""
    return (
        f"{TITLES[broker]} has lost its data. Run `{command('restore')}`, or continue without the data with "
        f"`{command('deploy --keep-release --accept-data-loss')}`. Until then, no backup is taken."
    )


def plan(
    _: Facts,
    *,
    answers: Answers,
    deployment: Facts,
    groups: Mapping[str, Sequence[str]],
    backed_up: Mapping[str, str],
    restored: Mapping[str, str],
    accept: bool,
    moves: bool,
) -> dict[str, Any]:
    """Return the IDs to `assign` by broker, the `brokers` for the record, and a text for each of the `losses`.

    Args:
        answers: the results of `_data_identity`.
        deployment: the deployment's record.
        groups: the hosts of each broker.
        backed_up: the IDs in the newest backup, if hosts that no longer exist took it.
        restored: the IDs in a backup that this run has restored. An ID is empty if the backup does not have it.
        accept: whether the operator accepts any loss.
        moves: whether the run moves the tasks to another broker.
    """
    expected = dict(_record(answers, deployment).get("brokers", {}))
    # The backups may reach this controller only after the new hosts were deployed.
    for broker, id_ in backed_up.items():
        if expected.get(broker, {}).get("predecessor") != id_:
            expected[broker] = {"id": id_, "hosts": [], "predecessor": id_}
    brokers = {broker: dict(entry) for broker, entry in expected.items() if groups[broker]}
    lost, assign, losses = _lost(answers, brokers), {}, []
    for broker, hosts in groups.items():
        if not (live := live_ids(answers, broker)):
            continue
        entry = brokers.setdefault(broker, {"id": max(live) or secrets.token_hex(8), "hosts": []})
        if broker in lost:
            is_replaced = moves and entry["hosts"] and set(entry["hosts"]).isdisjoint(hosts)
            if not (accept or is_replaced or broker in restored):
                losses.append(loss_text(broker))
                continue
            entry["id"] = max(live) or secrets.token_hex(8)
        entry["id"], entry["hosts"] = restored.get(broker) or entry["id"], list(hosts)
        if entry["id"] not in live:
            assign[broker] = entry["id"]
    return {"assign": assign, "brokers": brokers, "losses": losses}


def confirm(_: Facts, *, answers: Answers, assigned: Answers, deployment: Facts, planned: Facts) -> dict[str, Any]:
    """Return the `record` for the hosts, with the `ids` in it. It expects no ID that a broker has failed to store."""
    before, brokers, warnings = _record(answers, deployment), dict(planned["brokers"]), []
    for broker, id_ in planned["assign"].items():
        if id_ not in live_ids(assigned, broker):
            warnings.append(f"{TITLES[broker]} did not store the ID of its data. Repeat the command when it accepts writes.")
            del brokers[broker]
            if broker in before.get("brokers", {}):
                brokers[broker] = before["brokers"][broker]
    record = before
    if brokers != before.get("brokers", {}):
        record = {"deployment": deployment.get("id", ""), "time": max(time.time(), before.get("time", 0) + 1), "brokers": brokers}
    return {"record": record, "ids": {broker: entry["id"] for broker, entry in brokers.items()}, "warnings": warnings}
