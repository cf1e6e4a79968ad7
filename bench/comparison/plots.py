"""Draws the plots of docs/peers.md."""

from __future__ import annotations

from pathlib import Path

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from .contenders import CONTENDERS
from .results import Results, Spread
from .scenarios import SCENARIOS

_PLATFORM, _EQUAL, _SHIPPED = "#2b6cb0", "#718096", "#cbd5e0"


def draw(results: Results, file: Path) -> None:
    """Draw throughput and memory of all contenders, and throughput by round trip. The file's suffix selects the format."""
    figure = Figure(figsize=(12, 7), layout="constrained")
    (rates, memory), (redis, rabbitmq) = figure.subplots(2, 2, height_ratios=(3, 2))
    _bars(rates, results, "redis-1ms-16", "rate", "Throughput: Redis, 1 ms, 16 processes", "tasks/s")
    _bars(memory, results, "redis-1ms-16", "pss_mib", "Memory: Redis, 1 ms, 16 processes", "PSS of the worker, MiB")
    _by_round_trip(redis, results, ("redis-0ms-16", "redis-1ms-16", "redis-2ms-16"), "Throughput by round trip: Redis, 16 processes")
    _bars(rabbitmq, results, "rabbitmq-2ms-16", "rate", "Throughput: RabbitMQ, 2 ms, 16 processes", "tasks/s")
    # Fixed ids and no date, so that the same results give the same file.
    with matplotlib.rc_context({"svg.hashsalt": "peers"}):
        figure.savefig(file, metadata={"Date": None})


def _errors(spreads: list[Spread]) -> list[list[float]]:
    return [[spread.median - spread.low for spread in spreads], [spread.high - spread.median for spread in spreads]]


def _bars(axes: Axes, results: Results, scenario: str, value: str, title: str, unit: str) -> None:
    measured = {name: spread for name in SCENARIOS[scenario].contenders if (spread := results.value(scenario, name, value))}
    axes.set(title=title, xlabel=unit)
    if not measured:
        return
    colours = [_PLATFORM if name == "platform" else _EQUAL if CONTENDERS[name].equal else _SHIPPED for name in measured]
    medians = [spread.median for spread in measured.values()]
    bars = axes.barh([CONTENDERS[name].label for name in measured], medians, xerr=_errors([*measured.values()]), color=colours)
    axes.bar_label(bars, [f"{median:,.0f}" for median in medians], padding=4)
    axes.margins(x=0.2)
    axes.invert_yaxis()


def _by_round_trip(axes: Axes, results: Results, scenarios: tuple[str, ...], title: str) -> None:
    for name, colour in (("platform", _PLATFORM), ("celery", _EQUAL)):
        measured = {SCENARIOS[scenario].delay: spread for scenario in scenarios if (spread := results.value(scenario, name, "rate"))}
        medians = [spread.median for spread in measured.values()]
        axes.errorbar([*measured], medians, _errors([*measured.values()]), marker="o", color=colour, label=CONTENDERS[name].label)
    axes.set(title=title, xlabel="added round trip, ms", ylabel="tasks/s", xticks=[SCENARIOS[name].delay for name in scenarios], ylim=0)
    axes.legend()
