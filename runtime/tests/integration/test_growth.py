"""Every reading command needs about the same memory, and gets replies of about the same size, with ten times as many stored items."""

from __future__ import annotations

import json

import pytest

from support.shop import shop
from support.sites import Site, cli
from support.targets import on_redis_first

__all__ = ["shop"]

#: Adds dead letters, and on Redis also set-aside, queued and scheduled tasks. Arguments: the range of numbers, and the size.
FILL = """
import json, sys, time
from celery_platform._dead_letters.model import DeadLetter, Original
from celery_platform._dead_letters.rabbitmq_store import windowed
from celery_platform.cli.console import open_deployment, read_settings

start, stop, size = map(int, sys.argv[1:])
route = dict.fromkeys(("queue", "exchange", "routing_key"), "default")
content = {"body": json.dumps([["x" * size], {}, {}]).encode(), "content_type": "application/json", "content_encoding": "utf-8"}

def add(number):
    def task(kind, name="echo"):
        return Original(headers={"id": f"{kind}-{number}", "task": name}, properties={}, **route, **content)

    error = {"reason": "failed", "exception": "ValueError", "message": "x" * size, "traceback": None, "hostname": ""}
    times = {"runs": 1, "retries": 0, "received": time.time(), "failed": time.time()}
    store.add(DeadLetter(id=f"letter-{number}", task="echo", original=task("letter"), **error, **times))
    if read_settings().uses_redis_broker:
        store.send(task("queued"))
        store.send(task("aside", "flood"))
        store.send(task("later"), delay=100_000)

with open_deployment() as (app, store):
    list(windowed(store, range(start, stop), add))
"""
#: Runs each command in a process of its own. Prints the peak of Python's allocations, and the most that Redis sent for one request.
MEASURE = """
import json, os, sys, tracemalloc
from redis.connection import Connection
import celery_platform.worker, celery_platform._operations.recovery
from celery_platform.cli import main

replies, send, read = [0, 0], Connection.send_packed_command, Connection.read_response

def sending(*arguments, **options):
    replies[:] = max(replies), 0
    return send(*arguments, **options)

def reading(*arguments, **options):
    reply = read(*arguments, **options)
    replies[1] += len(repr(reply))
    return reply

Connection.send_packed_command, Connection.read_response = sending, reading
for command in sys.argv[1:]:
    main.get_command(None, command.split()[0])
    if os.fork():
        assert os.wait()[1] == 0, command
        continue
    sys.stdout, sys.stdin = open("output", "w"), open("backup" if command == "recovery load" else os.devnull)
    tracemalloc.start()
    assert not main(command.split(), standalone_mode=False)
    print(json.dumps([command, tracemalloc.get_traced_memory()[1], max(replies)]), file=sys.__stdout__, flush=True)
    os._exit(0)
"""
COMMANDS = [
    *("dead-letters list", "dead-letters list --json --arguments", "dead-letters groups --json", "dead-letters show letter-0"),
    *("backlog count", "backlog totals", "backlog list", "recovery save", "recovery load"),
]
ON_REDIS = ["backlog delete flood --dry-run", "scheduled list --json", "scheduled show later-0", "task later-0", "revoke --dry-run later-0"]
#: These commands wait for the replies of workers, of which there are none.
WAITING = ["check --waiting", "task letter-0"]


def fill(site: Site, start: int, stop: int, size: int) -> None:
    site.run("python", "-c", FILL, str(start), str(stop), str(size))
    if site.environment["CELERY_PLATFORM_BROKER_URL"].startswith("redis"):
        cli(site, "backlog", "set-aside", "flood", "--yes")
    (site.folder / "backup").write_text('{"situation": {}, "present": []}' + cli(site, "recovery", "save").stdout)


def measure(site: Site, commands: list[str]) -> dict[tuple[str, str], int]:
    """Return the bytes of each command's memory and of its largest reply."""
    figures = {}
    for line in site.run("python", "-c", MEASURE, *commands).stdout.splitlines():
        command, figures[command, "memory"], figures[command, "reply"] = json.loads(line)
    assert len(figures) == 2 * len(commands)
    return figures


# The figures may grow by `slack` bytes, because `count` items need not fill two pages, nor Python's free lists.
@on_redis_first("shop")
@pytest.mark.parametrize(("count", "size", "slack"), [(20, 30_000, 1_500_000), pytest.param(600, 300, 800_000, marks=pytest.mark.slow)])
def test_reading_commands_do_not_grow_with_the_stored_items(shop: Site, count: int, size: int, slack: int) -> None:
    commands = [*COMMANDS]
    if shop.environment["CELERY_PLATFORM_BROKER_URL"].startswith("redis"):
        commands += ON_REDIS
    if count > 20:
        commands += WAITING

    fill(shop, 0, count, size)
    before = measure(shop, commands)
    fill(shop, count, 10 * count, size)
    after = measure(shop, commands)

    assert {key: (before[key], after[key]) for key in before if after[key] > before[key] + slack} == {}


#: Each of these snippets runs before a command. Python ignores the signal of the file size limit, so writes fail as on a full disk.
NO_SPACE = "import resource; resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))"
NO_SQLITE = "import sys; sys.modules['sqlite3'] = None"


@pytest.mark.slow
def test_listing_names_the_problem_with_its_temporary_file(shop: Site) -> None:
    shop.run("python", "-c", FILL, "0", "40", "100000")

    for problem, advice in ((NO_SPACE, "TMPDIR"), (NO_SQLITE, "sqlite3 module")):
        program = f"{problem}; from celery_platform.cli import main; main()"
        run = shop.run("python", "-c", program, "dead-letters", "list", "--arguments", check=False)

        assert (run.returncode, run.stdout) == (1, "")
        (line,) = run.stderr.splitlines()
        assert advice in line
    assert cli(shop, "dead-letters", "list").stdout.endswith("40 dead letters\n")
