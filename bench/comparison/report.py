"""Renders the results as the Markdown tables of docs/peers.md."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from .contenders import CONTENDERS
from .results import Results, Spread
from .scenarios import PEERS, SCENARIOS

_MISSING = "not measured"


class Target(NamedTuple):
    """A limit for the ratio of Celery Platform to each of some other contenders."""

    label: str
    scenario: str
    others: tuple[str, ...]
    value: str
    limit: float


TARGETS = (
    Target("Throughput: Redis, 1 ms, 16 processes", "redis-1ms-16", ("celery",), "rate", 4),
    Target("Throughput: Redis, 1 ms, 16 processes", "redis-1ms-16", PEERS, "rate", 1),
    Target("Throughput: Redis, loopback, 2 processes", "redis-0ms-2", ("celery",), "rate", 1.4),
    Target("Throughput: RabbitMQ, 2 ms, 16 processes", "rabbitmq-2ms-16", ("celery",), "rate", 0.75),
    Target("Throughput: RabbitMQ, 2 ms, 16 processes", "rabbitmq-2ms-16", ("celery-events",), "rate", 1),
    Target("Memory (PSS): Redis, 16 processes", "redis-1ms-16", ("celery",), "pss_mib", 0.5),
    Target("Duration of `.delay()`: Redis, 20 ms", "redis-publish", ("celery",), "publish_ms", 1.1),
    Target("Duration of `.delay()`: RabbitMQ, 20 ms", "rabbitmq-publish", ("celery",), "publish_ms", 1.1),
)


def tables(results: Results) -> dict[str, str]:
    """Return each table by the name of its markers."""
    throughput = [name for name, scenario in SCENARIOS.items() if scenario.kind == "throughput"]
    settings = [name for name in throughput if SCENARIOS[name].baseline == "platform"]
    latency, publish = ([name for name, scenario in SCENARIOS.items() if scenario.kind == kind] for kind in ("latency", "publish"))
    rate = {"rate": ("Tasks/s", 0)}
    resources = {"pss_mib": ("PSS, MiB", 0), "worker_cpu_us": ("Worker CPU, µs/task", 0), "proxy_cpu_us": ("Proxy CPU, µs/task", 0)}
    return {
        "targets": _table(("Measurement", "Compared with", "Ratio", "Target", "Met"), _target_rows(results)),
        "throughput": _comparison(results, [name for name in throughput if name not in settings], rate | resources),
        "latency": _comparison(results, latency, {"p50_ms": ("p50, ms", 1), "p99_ms": ("p99, ms", 1)}),
        "publish": _comparison(results, publish, {"publish_ms": ("`.delay()`, ms", 1)}),
        "settings": _comparison(results, settings, rate),
    }


def replace_blocks(page: str, blocks: Mapping[str, str]) -> str:
    """Replace the text between `<!-- BEGIN name -->` and `<!-- END name -->`. Raises ValueError if a pair of markers is missing."""
    for name, text in blocks.items():
        begin, end = f"<!-- BEGIN {name} -->", f"<!-- END {name} -->"
        if not (found := re.search(f"{begin}.*?{end}", page, re.DOTALL)):
            raise ValueError(f"The page has no place for the block {name}. Add the lines {begin} and {end}.")
        page = f"{page[: found.start()]}{begin}\n\n{text}\n\n{end}{page[found.end() :]}"
    return page


def _target_rows(results: Results) -> Iterator[Sequence[str]]:
    for target in TARGETS:
        higher_is_better = target.value == "rate"
        for other in target.others:
            ratio = results.ratio(target.scenario, "platform", other, target.value)
            is_met = ratio and (ratio.median >= target.limit if higher_is_better else ratio.median <= target.limit)
            goal = f"{target.limit:g} or {'more' if higher_is_better else 'less'}"
            yield target.label, CONTENDERS[other].label, _ratio(ratio), goal, "" if ratio is None else "yes" if is_met else "no"


def _comparison(results: Results, scenarios: Iterable[str], columns: Mapping[str, tuple[str, int]]) -> str:
    """Return a table of values, given by name with heading and decimals. The ratio refers to the first value."""
    compared, rows = next(iter(columns)), []
    for name in scenarios:
        scenario = SCENARIOS[name]
        title = [scenario.broker, f"{scenario.delay} ms" if scenario.delay else "loopback"]
        title += [f"{scenario.processes} processes"] if scenario.processes else []
        title += [f"{scenario.payload // 1024} KiB"] if scenario.payload > 1024 else []
        for contender in scenario.contenders:
            if round_trip := results.value(name, contender, "round_trip_ms"):
                first, *rest = (_median(results.value(name, contender, value), decimals) for value, (_, decimals) in columns.items())
                ratio = "1" if contender == scenario.baseline else _ratio(results.ratio(name, contender, scenario.baseline, compared))
                rows.append((", ".join(title), CONTENDERS[contender].label, first, ratio, *rest, _median(round_trip, 2)))
                title = []
    first, *rest = (heading for heading, _ in columns.values())
    return _table(("Scenario", "Contender", first, "Ratio", *rest, "Round trip, ms"), rows) if rows else f"{_MISSING.capitalize()}."


def _median(spread: Spread | None, decimals: int) -> str:
    return _MISSING if spread is None else f"{spread.median:,.{decimals}f}"


def _ratio(spread: Spread | None) -> str:
    if spread is None:
        return _MISSING
    return f"{spread.median:.2f} ({spread.low:.2f} to {spread.high:.2f})" if spread.rounds > 1 else f"{spread.median:.2f} (one round)"


def _table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "\n".join([f"| {' | '.join(headings)} |", "|---" * len(headings) + "|", *(f"| {' | '.join(row)} |" for row in rows)])
