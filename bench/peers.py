"""Compares Celery Platform with plain Celery, Taskiq, Dramatiq and RQ: `make bench`.

docs/peers.md describes the method, and a run rewrites its tables and its plot.
"""

from __future__ import annotations

import argparse
import sys
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

from checkout import REPOSITORY, SOURCE
from comparison import report
from comparison.contenders import CONTENDERS
from comparison.deployment import install_peers
from comparison.fairness import UnfairComparison
from comparison.measurement import Bench, Options
from comparison.results import Results, Sample
from comparison.scenarios import SCENARIOS

STATE = REPOSITORY / ".lab/bench"
#: The results that the manual shows.
PUBLISHED = STATE / "peers.json"
PAGE = REPOSITORY / "docs/peers.md"


def parse_arguments() -> argparse.Namespace:
    """Parse the command line. `selected` maps each scenario to its contenders."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("--scenarios", nargs="+", choices=SCENARIOS, metavar="NAME", help=f"run only these: {', '.join(SCENARIOS)}")
    add("--contenders", nargs="+", choices=CONTENDERS, metavar="NAME", help=f"run only these: {', '.join(CONTENDERS)}")
    add("--extras", action="store_true", help="also measure large arguments and the effect of settings")
    add("--turns", type=int, metavar="N", help="number of rounds in every scenario")
    add("--report", action="store_true", help="write the report from saved results, without measuring")
    experiments = parser.add_argument_group("experiments", "With any of these options, the manual and its results stay unchanged.")
    add = experiments.add_argument
    add("--source", type=Path, metavar="DIRECTORY", help="measure the runtime/src of another checkout")
    add("--seconds", type=float, help="measure throughput for this long, even if no process is recycled")
    add("--attach", metavar="COMMAND", help="run a profiler while throughput is measured; {pid} is the worker's main process")
    add("--results", type=Path, metavar="FILE", help="JSON file for raw results (default: .lab/bench/experiment.json)")
    arguments = parser.parse_args()
    if arguments.source and not (arguments.source / "celery_platform").is_dir():
        parser.error(f"--source: {arguments.source} does not contain celery_platform. Name the runtime/src of a checkout.")
    if any(value is not None and value <= 0 for value in (arguments.turns, arguments.seconds)):
        parser.error("--turns and --seconds must be greater than 0.")
    is_experiment = arguments.source or arguments.seconds or arguments.attach
    arguments.results = arguments.results or (STATE / "experiment.json" if is_experiment else PUBLISHED)
    if arguments.report and not arguments.results.exists():
        parser.error(f"--report: {arguments.results} does not exist. Run `make bench` first.")
    names = arguments.scenarios or [name for name, scenario in SCENARIOS.items() if arguments.extras or not scenario.extra]
    wanted = arguments.contenders or CONTENDERS
    arguments.selected = {name: [item for item in SCENARIOS[name].contenders if item in wanted] for name in names}
    if not any(arguments.selected.values()):
        parser.error("None of these contenders runs in the selected scenarios. See bench/comparison/scenarios.py.")
    return arguments


def measure(selected: dict[str, list[str]], turns: int | None, options: Options, results: Results) -> None:
    """Measure the selected contenders of each scenario, and print each sample."""
    if any(CONTENDERS[name].library != "celery" for names in selected.values() for name in names):
        install_peers(options.peers)
    run = datetime.now(UTC).isoformat()
    with ExitStack() as stack:
        bench = Bench(stack, options)
        for scenario, contenders in selected.items():
            for number in range(turns or SCENARIOS[scenario].rounds):
                # Alternating the order cancels a steady drift in the machine's speed.
                for contender in reversed(contenders) if number % 2 else contenders:
                    start = time.monotonic()
                    values = bench.measure(SCENARIOS[scenario], CONTENDERS[contender])
                    results.add(Sample(run, number, scenario, contender, values))
                    shown = " ".join(f"{name}={round(value, 2):g}" for name, value in values.items())
                    print(f"{scenario} {contender} ({time.monotonic() - start:.0f} s): {shown}", flush=True)


def main() -> None:
    """Measure, print the tables and update the manual."""
    arguments = parse_arguments()
    results = Results(arguments.results)
    if not arguments.report:
        options = Options((arguments.source or SOURCE).resolve(), STATE / "peers", arguments.seconds, arguments.attach)
        try:
            measure(arguments.selected, arguments.turns, options, results)
        except UnfairComparison as error:
            sys.exit(f"The comparison is not fair. {error}")
    tables = report.tables(results)
    print("", *(table for table in tables.values() if table.startswith("|")), sep="\n\n")
    if arguments.results == PUBLISHED:
        # matplotlib is in requirements-drill.txt, which the tests do not install.
        from comparison import plots

        plots.draw(results, PAGE.with_suffix(".svg"))
        image = "![Throughput and memory of each contender](peers.svg)"
        PAGE.write_text(report.replace_blocks(PAGE.read_text(), tables | {"plot": image}))


if __name__ == "__main__":
    main()
