"""Compares the gevent pool under the runtime package with plain Celery, on Redis and on RabbitMQ.

    python scripts/bench/gevent_pool.py [--tasks N] [--concurrency N] [--pairs N] [--broker redis|rabbitmq]

Each turn fills the queue with tasks that sleep for one second, starts one worker, and measures from the start of the first task to the
end of the last one. Each side has its own defaults, and stores its results in Redis. The sides alternate, because the machine's load
changes with time. The result is the median ratio of the durations: below 1, the runtime package is faster.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from checkout import SOURCE

from support.brokers import lasting_redis, running_rabbitmq
from support.sites import free_port, wait_for

SHOP = """
import time
from celery import Celery

app = Celery("shop")

@app.task
def wait(number):
    start = time.monotonic()
    time.sleep(1)
    with open("finished", "a") as file:
        print(number, start, time.monotonic(), file=file)
"""
APPLICATIONS = {"plain": "shop", "runtime": "celery_platform.worker"}


def duration(module: str, tasks: int, concurrency: int, environment: dict[str, str], folder: Path) -> float:
    """Return the seconds that one worker takes for all tasks. Raises AssertionError unless each task runs exactly once."""
    finished, python = folder / "finished", Path(sys.executable)
    finished.write_text("")
    send = f"from {module} import app\nfor n in range({tasks}): app.send_task('shop.wait', (n,))"
    subprocess.run([python, "-c", send], env=environment, cwd=folder, check=True)
    options = ["--pool=gevent", f"--concurrency={concurrency}", "--loglevel=INFO", "--without-mingle", "--without-gossip"]
    command = [str(python.with_name("celery")), "-A", f"{module}:app", "worker", *options]
    with (
        (folder / "worker.log").open("wb") as log,
        subprocess.Popen(command, env=environment, cwd=folder, stdout=log, stderr=log) as worker,
    ):
        try:
            wait_for("all tasks", lambda: finished.read_text().count("\n") >= tasks, 600, 0.5, (folder / "worker.log").read_text)
        finally:
            worker.terminate()
    numbers, starts, ends = zip(*(map(float, line.split()) for line in finished.read_text().splitlines()), strict=True)
    assert sorted(numbers) == list(range(tasks)), "A task ran twice."
    return float(max(ends) - min(starts))


def compare(broker: str, arguments: argparse.Namespace) -> None:
    """Print the durations of each pair of turns on one broker, and the median ratio."""
    with ExitStack() as stack:
        folder, port = Path(stack.enter_context(tempfile.TemporaryDirectory())), free_port()
        (folder / "shop.py").write_text(SHOP)
        stack.enter_context(lasting_redis(port, folder))
        url = results = f"redis://127.0.0.1:{port}/0"
        if broker == "rabbitmq":
            port = free_port()
            stack.enter_context(running_rabbitmq(folder, f"listeners.tcp.1 = 127.0.0.1:{port}\n"))
            url = f"amqp://guest@127.0.0.1:{port}//"
        environment = os.environ | {"PYTHONPATH": f"{folder}:{SOURCE}", "CELERY_PLATFORM_APPLICATION": "shop:app"}
        for prefix in ("CELERY", "CELERY_PLATFORM"):
            environment |= {f"{prefix}_BROKER_URL": url, f"{prefix}_RESULT_BACKEND": results}
        ratios = []
        for turn in range(arguments.pairs):
            seconds = {
                side: duration(APPLICATIONS[side], arguments.tasks, arguments.concurrency, environment, folder)
                for side in sorted(APPLICATIONS, reverse=turn % 2 == 1)
            }
            ratios.append(seconds["runtime"] / seconds["plain"])
            print(f"{broker}: plain {seconds['plain']:.1f} s, runtime {seconds['runtime']:.1f} s", flush=True)
        print(f"{broker}: median ratio {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def main() -> None:
    """Compare on each broker."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--tasks", type=int, default=2000)
    parser.add_argument("--concurrency", type=int, default=500)
    parser.add_argument("--pairs", type=int, default=3)
    parser.add_argument("--broker", choices=("redis", "rabbitmq"), action="append")
    arguments = parser.parse_args()
    for broker in arguments.broker or ("redis", "rabbitmq"):
        compare(broker, arguments)


if __name__ == "__main__":
    main()
