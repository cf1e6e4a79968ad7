"""Run a suite of tests/suites.toml. Without an argument, list the suites."""

from __future__ import annotations

import itertools
import os
import shlex
import subprocess
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parents[1]
SUITES: dict[str, dict[str, Any]] = tomllib.loads((CHECKOUT / "tests/suites.toml").read_text())


def resolve(name: str) -> list[str]:
    """Return the suites that a name or an alias stands for."""
    return [found for found, suite in SUITES.items() if name == found or name in suite.get("aliases", ())]


def selection(name: str) -> list[str]:
    """Return the pytest arguments that select a suite's directories, without the subdirectories of other suites."""
    own = SUITES[name].get("directories", [])
    others = [directory for other, suite in SUITES.items() if other != name for directory in suite.get("directories", ())]
    return [*own, *(f"--ignore={other}" for other in others if any(map(Path(other).is_relative_to, own)))]


def commands(name: str) -> list[list[str]]:
    """Return the commands of a suite."""
    suite = SUITES[name]
    found = [["pytest", "-q", *shlex.split(suite.get("options", "")), *selection(name)]] if "directories" in suite else []
    for *variables, scenario in map(str.split, suite.get("scenarios", ())):
        found.append(["env", *variables, "molecule/run", scenario])
    return found


def passes(command: list[str], log: Path) -> bool:
    """Run a command, and print its output when it has ended. Until then, the output is in the log."""
    environment = os.environ | {"TEST_ALL": "yes", "PATH": f"{CHECKOUT / '.venv/bin'}:{os.environ['PATH']}"}
    log.parent.mkdir(parents=True, exist_ok=True)
    print(f"== Running {shlex.join(command)} > {log.relative_to(CHECKOUT)}\n", end="", flush=True)
    with log.open("wb") as output:
        done = subprocess.run(command, cwd=CHECKOUT, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    print(log.read_text(errors="replace"), end="", flush=True)
    return done.returncode == 0


def run(name: str) -> bool:
    """Run all commands of a suite, even after one has failed. Return whether all passed."""
    started, planned = time.monotonic(), commands(name)
    logs = (CHECKOUT / f".lab/suites/{name}-{number}.log" for number in itertools.count(1))
    with ThreadPoolExecutor(SUITES[name].get("jobs", 1)) as pool:
        failed = [command for command, passed in zip(planned, pool.map(passes, planned, logs), strict=True) if not passed]
    print(f"== Suite {name} {'failed' if failed else 'passed'} in {(time.monotonic() - started) / 60:.1f} min")
    for command in failed:
        print(f"== Failed: TEST_ALL=yes {shlex.join(command)}")
    return not failed


def main(arguments: list[str]) -> None:
    """Exit with a failure if the suite is unknown, or if one of its commands fails."""
    if not arguments:
        print(*SUITES, sep="\n")
    elif not (names := resolve(arguments[0])):
        sys.exit(f"There is no suite {arguments[0]!r} in tests/suites.toml. Choose one of: {', '.join(SUITES)}.")
    elif [name for name in names if not run(name)]:
        sys.exit(1)


if __name__ == "__main__":
    main(sys.argv[1:])
