"""Derives the command that migrates an application's database. A lab gets it only for the lab's own database."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence

from ..inventories.addresses import PLACEHOLDERS, is_real
from . import connections
from .connections import Connection
from .database import LOOPBACK, OTHER_ENGINE
from .installation import Installation
from .loading import PROBE, Loaded, execute, failure_of
from .questions import Obstacle, listed
from .result import PLAIN_NAME, Proposal

COMMANDS = "celery_app_deploy_commands"
#: The line with which `alembic heads` lists a revision.
ALEMBIC_HEAD = re.compile(r"(?m)^\S+ .*\((effective )?head\)")


def propose(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    """Add the command to a proposal that already has its database, or the reason why there is none."""
    report = loaded.marked
    if loaded.plain.error:
        # Do not guess a command: a lab could then migrate a real database whose address is fixed in the settings.
        problem = "no command is derived until the application loads, and its queues may be incomplete"
        proposal.unchecked.append(f"Migrations: {problem}. To deploy anyway, set {COMMANDS} and celery_app_queues.")
    elif report.is_django and report.database in ("", "dummy"):
        proposal.undecided.append(f"Migrations: Django has no database. If it has one in production, set {COMMANDS}.")
    elif report.has_migrations:
        command = f"{management_command(installation, loaded)} migrate --noinput"
        _add(proposal, installation, command, report.main_databases or [Connection("unknown")])
    elif programs := list(_alembic_programs(installation, loaded)):
        _alembic(proposal, installation, loaded, programs)
    else:
        proposal.undecided.append(f"Migrations: none were found. If the application has a database, set {COMMANDS}.")


def management_command(installation: Installation, loaded: Loaded) -> str:
    """Return the program that runs Django's management commands."""
    modules, directory = installation.findings.management_modules, installation.directory
    scripts = sorted(directory.glob("**/manage.py"), key=lambda file: (file.parent != loaded.candidate.root, len(file.parts)))
    programs = [f"python {name}" for script in scripts if PLAIN_NAME.fullmatch(name := str(script.relative_to(directory)))]
    programs += [f"python -m {module.removesuffix('.__main__')}" for module in modules if module.endswith(".__main__")]
    programs += [script for script, module in installation.scripts.items() if module in modules and PLAIN_NAME.fullmatch(script)]
    return [*programs, "python -m django"][0]


def _alembic_programs(installation: Installation, loaded: Loaded) -> Iterator[str]:
    """Yield the commands that may run Alembic for the application."""
    for file in sorted(installation.directory.glob("**/alembic.ini"), key=lambda file: len(file.parts))[:1]:
        if "flask-migrate" in installation.packages:
            module = loaded.candidate.module
            names = [installation.database.examples.get("FLASK_APP", ""), module, module.partition(".")[0], "run", "main", "manage"]
            yield "flask db"
            yield from (f"env FLASK_APP={name} flask db" for name in dict.fromkeys(names) if PLAIN_NAME.fullmatch(name))
        if file.parent == installation.directory:
            yield "alembic"
        elif PLAIN_NAME.fullmatch(folder := str(file.parent.relative_to(installation.directory))):
            yield from (f"alembic -c {folder}/alembic.ini", f"env -C {folder} alembic")


def _alembic(proposal: Proposal, installation: Installation, loaded: Loaded, programs: list[str]) -> None:
    failures: dict[str, str] = {}
    for program in programs:
        # `heads` loads the application and the revisions, and needs no database.
        status, output = execute(installation, loaded.candidate, loaded.variables, *program.split(), "heads")
        if status:
            failures.setdefault(failure_of(status, output), program)
            continue
        if heads := ALEMBIC_HEAD.findall(output):
            # Use `heads` if there are several, because Alembic then refuses `head`.
            _add_alembic(proposal, installation, loaded, program, f"{program} upgrade {'heads' if len(heads) > 1 else 'head'}")
        else:
            proposal.unchecked.append(f"Migrations: `{program} heads` lists no revision, so no deploy command creates the tables.")
        return
    proposal.unchecked.append(f"Migrations: none run, because no trial command worked. Correct the error, or set {COMMANDS}.")
    proposal.unchecked += [f"Migrations: `{program} heads` failed, because {failure}" for failure, program in failures.items()]


def _add_alembic(proposal: Proposal, installation: Installation, loaded: Loaded, program: str, command: str) -> None:
    """Add Alembic's command.

    A lab first traces which database it connects to, because the address may come from alembic.ini or env.py instead of the application.
    """
    if not installation.answers.is_lab:
        proposal.settings[COMMANDS] = [command]
        return
    report = installation.work / "engines.json"
    report.unlink(missing_ok=True)
    words = program.split()
    # Find the tool's last occurrence, because `env` or a directory with the same name may precede it.
    place = max(number for number, word in enumerate(words) if word in ("alembic", "flask"))
    words[place : place + 1] = ["python", "-P", str(PROBE), "engines", str(report), str(installation.venv / "bin" / words[place])]
    status, output = execute(installation, loaded.candidate, loaded.variables, *words, "current")
    engines = json.loads(report.read_text()) if report.exists() else {}
    used, created = ([Connection(**parts) for parts in engines.get(kind, ())] for kind in ("used", "created"))
    if status and not used:
        problem = f"`{command}` is not in {COMMANDS}, because its database is unknown. `{program} current` failed"
        proposal.unchecked.append(f"Migrations: {problem}, because {failure_of(status, output)}")
        return
    # Include engines for real hosts that were created but not used, because the trace ends at the first refused connection.
    _add(proposal, installation, command, [*used, *(one for one in created if is_real(one.host))])


def _add(proposal: Proposal, installation: Installation, command: str, databases: Sequence[Connection]) -> None:
    """Add a command that migrates these databases, unless a lab does not supply them all."""
    answers = installation.answers
    has_server = "lab_postgresql_password" in proposal.settings | answers.inventory

    def is_supplied(one: Connection) -> bool:
        return has_server and one.host in LOOPBACK and not OTHER_ENGINE.search(one.engine)

    others = [one for one in databases if not one.is_file and not is_supplied(one)]
    if not answers.is_lab or not others:
        proposal.settings[COMMANDS] = [command]
        return
    if COMMANDS in answers.inventory:
        return
    hosts = {one.host or "a local socket" for one in others}
    problem = f"`{command}` is not in {COMMANDS}, because the lab does not supply its database at {listed(hosts)}."
    if names := [name for one in others if is_real(one.host) for name in connections.holders(one.host, answers.variables)]:
        advice = f"That address is in {listed(set(names))}. If the lab may change that database, add the command in main.yml."
        proposal.unchecked.append(f"Migrations: {problem} {advice}")
    elif proposal.obstacles:
        proposal.unchecked.append(f"Migrations: {problem}")
    else:
        meaning = " That name stands for a withheld address." if any(host in hosts for host in PLACEHOLDERS) else ""
        advice = f"Make the migrations read their address from a variable such as DATABASE_URL, or set {COMMANDS} in main.yml, even to []."
        proposal.obstacles.append(Obstacle(f"{problem}{meaning} {advice}"))
