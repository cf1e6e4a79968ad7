"""Translates the command lines of a team's workers into `celery_worker_list`."""

from __future__ import annotations

import re
from typing import Any

from .evidence import Command
from .questions import listed

SHORT = {"-c": "--concurrency", "-P": "--pool", "-O": "--optimization", "-I": "--include"}
NUMBERS = ("--concurrency", "--time-limit", "--soft-time-limit", "--max-memory-per-child")
PASSED_ON = ("--include", "--max-tasks-per-child", "--optimization", "--prefetch-multiplier")
#: Options that are read elsewhere, or that a systemd unit replaces.
COVERED = re.compile(r"-[AQBEnfD]|--(app|queues|beat|scheduler|workdir|hostname|(task-)?events|logfile|pidfile|detach|[ug]id)")
OPTION = re.compile(r"(?:^|\s)(--[\w-]+|-[A-Za-z])[= ]? *([^\s-]\S*)?")


def _options(command: Command) -> tuple[dict[str, Any], list[str]]:
    """Return a worker's settings, and its options that have none."""
    found: dict[str, Any] = {}
    unused = []
    for written, value in OPTION.findall(command.arguments):
        option = SHORT.get(written, written)
        if option in NUMBERS and re.fullmatch(r"[1-9]\d*", value):
            found[option[2:].replace("-", "_")] = int(value)
        elif option == "--autoscale" and (bounds := re.fullmatch(r"(\d+)(?:,(\d+))?", value)):
            found |= {"concurrency": max(int(bounds[2] or 0), 1), "concurrency_max": int(bounds[1])}
        elif option == "--pool" and value in ("prefork", "threads", "solo", "gevent"):
            found["pool"] = value
        elif option in PASSED_ON and re.fullmatch(r"[\w.,]+", value):
            found.setdefault("arguments", []).append(f"{option}={value}")
        elif not COVERED.fullmatch(option) and value.lower() != "info":
            # Another value may be a broker's URL.
            unused.append(f"{option} {value}" if re.fullmatch(r"[\w${}]+", value) else option)
    # A thousand green threads must not become a thousand processes.
    if any(option.startswith("--pool") for option in unused) and found.pop("concurrency", None):
        unused.append("--concurrency")
    return found, unused


def propose(commands: list[Command], queues: list[str]) -> tuple[list[dict[str, Any]], list[str]]:
    """Return workers that consume all queues, and remarks on the differences from the commands. The default queue comes first."""
    claimed = {name for command in commands for name in command.queues}
    rest = [name for name in queues if name not in claimed or name == queues[0]]
    workers: list[dict[str, Any]] = []
    remarks, files = [], dict[frozenset[str], str]()
    for command in dict.fromkeys(commands):
        own = [name for name in command.queues if name in queues] or list(rest)
        options, unused = _options(command)
        # A Procfile and a Compose file often describe the same worker.
        if (first := files.setdefault(frozenset(own), command.file)) == command.file and {"queues": own, **options} not in workers:
            workers.append({"queues": own, **options})
        elif options and {"queues": own, **options} not in workers:
            remarks.append(f"Workers: the options for {listed(own)} come from {first}. {command.file} has others.")
        if unused:
            remarks.append(f"Workers: these options in {command.file} were not copied: {listed(unused)}. See celery_worker_list.")
    workers = workers or [{"queues": list(queues)}]
    if orphans := [name for name in queues if not any(name in worker["queues"] for worker in workers)]:
        workers[0]["queues"] += orphans
        remarks.append(f"Workers: no command line consumes {listed(orphans)}, so the first worker does.")
    if unread := claimed - set(queues):
        remarks.append(f"Queues: a worker's command also lists {listed(unread)}. Add them to celery_app_queues and a worker.")
    named: dict[str, dict[str, Any]] = {}
    for number, worker in enumerate(workers, 1):
        name = "default" if queues[0] in worker["queues"] else re.sub(r"(?a)\W", "_", worker["queues"][0])
        named[f"{name}{number}" if name in named else name] = worker
    return [{"name": name, **worker} for name, worker in named.items()], remarks
