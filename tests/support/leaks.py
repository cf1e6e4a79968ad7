"""Searches a host under test, the process list and the project's directory for secrets."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from support import REPOSITORY
from support.nodes import REDIS_IMPLEMENTATION, Node


def leaks_on_host(node: Node, secrets: list[str], given: list[str]) -> list[str]:
    """Search command lines, environments, units, logs, and every file that `nobody` can read. Return the places that hold a secret.

    The application's own environment may hold the values in `given`.
    """
    found = node.python(
        f"""
import os, pathlib, subprocess
secrets, given = {secrets!r}, {given!r}

def look(where, text, *others):
    for number, secret in enumerate([*secrets, *others]):
        if secret.encode() in text:
            print(where, "holds secret", number)

for process in pathlib.Path("/proc").glob("[0-9]*"):
    for name in ("cmdline", "environ"):
        try:
            ours = name == "environ" and process.stat().st_uid == {node.host.user("celery-orders").uid}
            look(process / name, (process / name).read_bytes(), *([] if ours else given))
        except OSError:
            pass
run = lambda *command: subprocess.run(command, capture_output=True).stdout
look("systemctl show", run("systemctl", "show", "*", "--all"), *given)
look("systemctl cat", run("systemctl", "cat", "*"), *given)
look("the journal", run("journalctl", "--no-pager", "--output=export"), *given)
look("the log files", run("find", "/var/log/celery", "-type", "f", "-exec", "zcat", "-f", "{{}}", "+"), *given)
look("acl file", pathlib.Path("/etc/{REDIS_IMPLEMENTATION}/users.acl").read_bytes())

os.setgroups([]), os.setgid(65534), os.setuid(65534)
read = 0
for top in ("/etc", "/opt", "/var", "/run", "/tmp", "/home", "/root", "/srv", "/usr/local"):
    for folder, _, files in os.walk(top):
        for name in files:
            path = os.path.join(folder, name)
            if os.path.isfile(path) and os.access(path, os.R_OK) and os.path.getsize(path) < 20_000_000:
                with open(path, "rb") as file:
                    look(path, file.read(), *given)
                read += 1
print("read", read)
"""
    )
    report = found.splitlines()
    assert int(report.pop().removeprefix("read ")) > 100
    return report


def leaks_in_project(secrets: list[str]) -> list[str]:
    """Return the files in the project's directory that hold a secret, including the files that Git ignores."""
    command = ["grep", "--recursive", "--files-with-matches", "--fixed-strings", "--file=-", "--exclude-dir=.git", "--exclude-dir=.venv"]
    search = subprocess.run([*command, REPOSITORY], input="\n".join(secrets), text=True, capture_output=True)
    assert search.returncode in (0, 1), search.stderr
    return search.stdout.splitlines()


@contextmanager
def command_lines() -> Iterator[set[str]]:
    """Collect the command lines of this machine's processes, which include those of the lab's containers."""
    seen: set[str] = set()
    stop = threading.Event()

    def watch() -> None:
        while not stop.wait(0.05):
            for file in Path("/proc").glob("[0-9]*"):
                with suppress(OSError):
                    seen.add((file / "cmdline").read_text(errors="replace"))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield seen
    finally:
        stop.set()
        watcher.join()
