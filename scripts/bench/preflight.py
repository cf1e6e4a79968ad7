"""Measure the preflight without hosts, for an inventory with one Redis host and a number of applications on a host each.

.venv/bin/python scripts/bench/preflight.py [--against DIRECTORY] [N ...]
"""

from __future__ import annotations

import argparse
import os
import resource
import secrets
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml
from checkout import REPOSITORY


def write_inventory(directory: Path, applications: int) -> None:
    """Write the inventory to a new directory. Each application has its own group, password and worker."""
    names = [f"app{number}" for number in range(applications)]
    groups = {name: {"hosts": {f"{name}-host": {"ansible_host": f"10.0.1.{number}"}}} for number, name in enumerate(names, 1)}
    files: dict[str, object] = {
        "hosts.yml": {
            **groups,
            "redis": {"hosts": {"broker": {"ansible_host": "10.0.0.1"}}},
            "celery_worker": {"children": dict.fromkeys(names)},
            "pki": {"children": {"redis": None, "celery_worker": None}},
        },
        "group_vars/all.yml": {"redis_requirepass": secrets.token_hex(), "pki_ca_passphrase": secrets.token_hex()},
    }
    for name in names:
        files[f"group_vars/{name}.yml"] = {
            "celery_app_name": name,
            "celery_app_source": "examples/orders",
            "celery_app_application": "orders.app:app",
            "celery_app_redis_password": secrets.token_hex(),
            "celery_app_queues": ["critical", "default", "batch"],
            "celery_worker_list": [{"name": "all", "queues": ["critical", "default", "batch"]}],
        }
    (directory / "group_vars").mkdir(parents=True)
    for name, content in files.items():
        (directory / name).write_text(yaml.safe_dump(content))


def command(inventory: Path) -> list[str]:
    """Return the command that runs the preflight in a checkout's directory."""
    program = Path(sys.executable).with_name("ansible-playbook")
    return [str(program), "-i", str(inventory), "playbooks/preflight.yml", "-e", '{"check_settings_without_hosts": true}']


def cpu_seconds(tree: Path, inventory: Path) -> float:
    """Return the CPU time of a checkout's preflight, with all its child processes. Raises SystemExit if it fails."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("ANSIBLE_", "PYTHONDONTWRITEBYTECODE"))}
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command(inventory), cwd=tree, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode:
        sys.exit(f"{done.stdout}{done.stderr}\nThe preflight has failed in {tree}.")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Print the median CPU times as a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("applications", type=int, nargs="*", default=[1, 3, 30], metavar="N")
    parser.add_argument("--against", type=Path, required=True, help="a checkout of the release to compare with")
    parser.add_argument("--runs", type=int, default=3)
    given = parser.parse_args()
    trees = given.against, REPOSITORY
    print("| Applications | Release | This checkout | Ratio |\n|---|---|---|---|")
    for index, applications in enumerate(given.applications):
        with tempfile.TemporaryDirectory() as directory:
            write_inventory(Path(directory), applications)
            if index == 0:
                # Fills the controller's cache.
                for tree in trees:
                    cpu_seconds(tree, Path(directory))
            runs = [cpu_seconds(tree, Path(directory)) for tree in trees * given.runs]
        before, after = statistics.median(runs[::2]), statistics.median(runs[1::2])
        print(f"| {applications} | {before:.1f} s | {after:.1f} s | {after / before:.2f} |", flush=True)


if __name__ == "__main__":
    main()
