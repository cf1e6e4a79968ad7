"""Renders the results as the Markdown tables of docs/peers.md."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from .contenders import CONTENDERS
from .results import Results, Spread
from .scenarios import SCENARIOS, Scenario

_MISSING = "not measured"


def tables(results: Results) -> dict[str, str]:
    """Return each table by the name of its markers."""
    throughput = [name for name, scenario in SCENARIOS.items() if scenario.kind == "throughput"]
    settings = [name for name in throughput if SCENARIOS[name].baseline == "platform"]
    latency, publish = ([name for name, scenario in SCENARIOS.items() if scenario.kind == kind] for kind in ("latency", "publish"))
    rate = {"rate": ("Tasks/s", 0)}
    resources = {"pss_mib": ("PSS, MiB", 0), "worker_cpu_us": ("Worker CPU, µs/task", 0), "proxy_cpu_us": ("Proxy CPU, µs/task", 0)}
    return {
        "throughput": _comparison(results, [name for name in throughput if name not in settings], rate | resources),
        "latency": _comparison(results, latency, {"p50_ms": ("p50, ms", 1), "p99_ms": ("p99, ms", 1)}),
        "publish": _comparison(results, publish, {"publish_ms": ("`.delay()`, ms", 1)}),
        "settings": _table(("Scenario", "Setting", "Throughput ratio"), _setting_rows(results, settings)),
    }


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
        for contender in scenario.contenders:
            if contender != scenario.baseline and (ratio := results.ratio(name, contender, scenario.baseline, "rate")):
                yield title, CONTENDERS[contender].label, _ratio(ratio)
                title = ""


def _title(scenario: Scenario) -> str:
    parts = [scenario.broker, f"{scenario.delay} ms" if scenario.delay else "loopback"]
    parts += [f"{scenario.processes} processes"] if scenario.processes else []
    parts += [f"{scenario.payload // 1024} KiB"] if scenario.payload > 1024 else []
    return ", ".join(parts)


def _comparison(results: Results, scenarios: Iterable[str], columns: Mapping[str, tuple[str, int]]) -> str:
    """Return a table of values, given by name with heading and decimals. The ratio refers to the first value."""
    compared, rows = next(iter(columns)), []
    for name in scenarios:
        scenario = SCENARIOS[name]
        title = _title(scenario)
        for contender in scenario.contenders:
            if round_trip := results.value(name, contender, "round_trip_ms"):
                first, *rest = (_median(results.value(name, contender, value), decimals) for value, (_, decimals) in columns.items())
                ratio = "1" if contender == scenario.baseline else _ratio(results.ratio(name, contender, scenario.baseline, compared))
                rows.append((title, CONTENDERS[contender].label, first, ratio, *rest, _median(round_trip, 2)))
                title = ""
    first, *rest = (heading for heading, _ in columns.values())
    return _table(("Scenario", "Contender", first, "Ratio", *rest, "Round trip, ms"), rows)


def _median(spread: Spread | None, decimals: int) -> str:
    return _MISSING if spread is None else f"{spread.median:,.{decimals}f}"


def _ratio(spread: Spread | None) -> str:
    if spread is None:
        return _MISSING
    return f"{spread.median:.2f} ({spread.low:.2f} to {spread.high:.2f})" if spread.rounds > 1 else f"{spread.median:.2f} (one round)"


def _table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    if not (lines := [f"| {' | '.join(row)} |" for row in rows]):
        return f"{_MISSING.capitalize()}."
    return "\n".join([f"| {' | '.join(headings)} |", "|---" * len(headings) + "|", *lines])
