"""Renders the results as the Markdown tables of docs/explanation/peers.md and of the README."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from .contenders import CONTENDERS
from .results import Results, Spread
from .scenarios import SCENARIOS, Scenario

MISSING = "not measured"
#: A description; the scenario, the contender, the baseline and the value of a ratio; and the baseline's scenario if it differs.
_SUMMARY = (
    ("Tasks/s on Redis, against plain Celery", "redis", "platform", "celery", "rate", ""),
    ("The same, with tasks of 50 ms", "redis-50ms", "platform", "celery", "rate", ""),
    ("Tasks/s on Redis, against Dramatiq", "redis", "platform", "dramatiq", "rate", ""),
    ("Tasks/s on RabbitMQ, against plain Celery without events", "rabbitmq", "platform", "celery", "rate", ""),
    ("CPU time of the main process in the same comparison", "rabbitmq", "platform", "celery", "main_cpu_us", ""),
    ("Worker CPU per task with 100 queues, against 10", "redis-100-queues", "platform", "platform", "worker_cpu_us", "redis-10-queues"),
    ("Worker CPU per task with four workers, against one", "redis-4-workers", "platform", "platform", "worker_cpu_us", "redis-1-worker"),
    ("Redis CPU per task with a 1 MB argument, against plain Celery", "redis-1mb", "platform", "celery", "broker_cpu_us", ""),
    ("Memory of 16 processes after their replacement, against plain Celery", "redis", "platform", "celery", "pss_mib", ""),
)


def tables(results: Results) -> dict[str, str]:
    """Return each table of docs/explanation/peers.md by the name of its markers."""
    throughput = _scenarios_of("throughput")
    settings = [name for name in throughput if SCENARIOS[name].baseline == "platform"]
    calls, latency, publish = map(_scenarios_of, ("calls", "latency", "publish"))
    load = {"rate": ("Tasks/s", 0), "pss_mib": ("PSS, MiB", 0), "worker_cpu_us": ("Worker CPU", 0)}
    load |= {"main_cpu_us": ("Main process CPU", 0), "broker_cpu_us": ("Broker CPU", 0)}
    compared = [name for name in throughput if SCENARIOS[name].baseline == "celery"]
    summary = [(title, _ratio(ratio)) for title, *operands in _SUMMARY if (ratio := results.ratio(*operands))]
    return {
        "summary": table(("Celery Platform with a deployment's defaults", "Ratio"), summary),
        "throughput": _comparison(results, compared, load),
        "calls": table(("Broker", "Contender", "Main process", "Pool process"), _call_rows(results, calls)),
        "latency": _comparison(results, latency, {"p50_ms": ("p50, ms", 1), "p99_ms": ("p99, ms", 1)}),
        "publish": _comparison(results, publish, {"publish_ms": ("`.delay()`, ms", 1)}),
        "settings": table(("Scenario", "Setting", "Throughput ratio"), _setting_rows(results, settings)),
    }


def _scenarios_of(kind: str) -> list[str]:
    return [name for name, scenario in SCENARIOS.items() if scenario.kind == kind]


def headline(results: Results) -> str:
    """Return the README's table."""
    rows = []
    for title, scenario, value, unit in (
        ("Memory, with Redis", "redis", "pss_mib", "MiB"),
        ("Tasks of 50 ms, with Redis 1 ms away", "redis-50ms", "rate", "tasks/s"),
        ("Nearly empty tasks, with Redis 1 ms away", "redis", "rate", "tasks/s"),
        ("Nearly empty tasks, with RabbitMQ 2 ms away", "rabbitmq", "rate", "tasks/s"),
    ):
        if ratio := results.ratio(scenario, "platform", "celery", value):
            medians = (f"{median(results.value(scenario, name, value), 0)} {unit}" for name in ("platform", "celery"))
            rows.append((title, *medians, _ratio(ratio)))
    return table(("A worker with 16 processes", "Celery Platform", "Plain Celery", "Ratio in each round"), rows)


def replace_blocks(page: str, blocks: Mapping[str, str]) -> str:
    """Replace the text between `<!-- BEGIN name -->` and `<!-- END name -->`. Raises ValueError if a pair of markers is missing."""
    for name, text in blocks.items():
        begin, end = f"<!-- BEGIN {name} -->", f"<!-- END {name} -->"
        if not (found := re.search(f"{begin}.*?{end}", page, re.DOTALL)):
            raise ValueError(f"The page has no place for the block {name}. Add the lines {begin} and {end}.")
        page = f"{page[: found.start()]}{begin}\n\n{text}\n\n{end}{page[found.end() :]}"
    return page


def _setting_rows(results: Results, scenarios: Iterable[str]) -> Iterator[Sequence[str]]:
    """Yield only ratios, because the throughput table already gives the baseline's rate."""
    for name in scenarios:
        scenario = SCENARIOS[name]
        title = _title(scenario)
        for contender in (*scenario.contenders, *scenario.once):
            if contender != "platform" and (ratio := results.ratio(name, contender, "platform", "rate")):
                yield title, CONTENDERS[contender].label, _ratio(ratio)
                title = ""


def _call_rows(results: Results, scenarios: Iterable[str]) -> Iterator[Sequence[str]]:
    for name in scenarios:
        scenario = SCENARIOS[name]
        for contender in (*scenario.contenders, *scenario.once):
            counts = [results.value(name, contender, value) for value in ("main_calls", "pool_calls")]
            if all(counts):
                yield scenario.broker, CONTENDERS[contender].label, *(median(count, 0) for count in counts)


def _title(scenario: Scenario) -> str:
    parts: list[str] = ["Sentinel with TLS" if scenario.broker == "Sentinel" else scenario.broker]
    parts += [f"{scenario.delay} ms" if scenario.delay else "loopback"]
    parts += [f"{scenario.processes} processes"] if scenario.processes else []
    parts += [f"{scenario.payload // 10**6} MB argument"] if scenario.payload >= 10**6 else []
    parts += [f"task of {scenario.duration} ms"] if scenario.duration else []
    return ", ".join(parts)


def _comparison(results: Results, scenarios: Iterable[str], columns: Mapping[str, tuple[str, int]]) -> str:
    """Return a table of values, given by name with heading and decimals. The ratio refers to the first value."""
    compared, rows = next(iter(columns)), []
    for name in scenarios:
        scenario = SCENARIOS[name]
        title = _title(scenario)
        for contender in (*scenario.contenders, *scenario.once):
            if results.value(name, contender, compared):
                first, *rest = (median(results.value(name, contender, value), decimals) for value, (_, decimals) in columns.items())
                ratio = "1" if contender == "celery" else _ratio(results.ratio(name, contender, "celery", compared))
                rows.append((title, CONTENDERS[contender].label, first, ratio, *rest))
                title = ""
    first, *rest = (heading for heading, _ in columns.values())
    return table(("Scenario", "Contender", first, "Ratio", *rest), rows)


def median(spread: Spread | None, decimals: int) -> str:
    """Return a value's median as a table cell."""
    return MISSING if spread is None else f"{spread.median:,.{decimals}f}"


def _ratio(spread: Spread | None) -> str:
    if spread is None:
        return MISSING
    return f"{spread.median:.2f} ({spread.low:.2f} to {spread.high:.2f})" if spread.rounds > 1 else f"{spread.median:.2f} (one round)"


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table, or a note if it has no rows."""
    if not (lines := [f"| {' | '.join(row)} |" for row in rows]):
        return f"{MISSING.capitalize()}."
    return "\n".join([f"| {' | '.join(headings)} |", "|---" * len(headings) + "|", *lines])
