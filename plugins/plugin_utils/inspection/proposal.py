"""Derives inventory settings, obstacles and remarks from what is known about an application."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from ...module_utils.builds.build_system import pyproject
from ..inventories.application_environment import PLAIN, escaped
from . import native, variables, verdict, workers
from .installation import DEBIAN_PYTHONS, Installation
from .loading import Loaded, run
from .questions import INIT, Obstacle, listed, printable
from .result import Proposal
from .search import DEVELOPMENT, Findings

#: Names that an application supplies are written to the inventory only if they cannot be mistaken for a template.
PLAIN_NAME = re.compile(r"[\w.:@/-]+")


def propose(installation: Installation, *, has_cache: bool = True) -> tuple[Proposal, Loaded]:
    """Search and load an application. `has_cache` is whether the deployment can run a cache instance.

    Raises:
        InspectionError: if it has no Celery application.
    """
    findings = installation.findings
    loaded, doubts = verdict.choose(installation)
    questions = [question for question in doubts if not getattr(installation.answers, question.option)]
    remarks = [str(question) if question in questions else question.problem for question in doubts]
    proposal = Proposal(pins=installation.pins, questions=questions, undecided=[*remarks, *installation.undecided])
    _source(proposal, installation, findings, loaded)
    _python(proposal, installation)
    proposal.obstacles += installation.obstacles
    for name, value in loaded.production.items():
        proposal.put(PLAIN, name, escaped(value))
    _beat(proposal, installation, loaded)
    _queues(proposal, installation, loaded)
    if findings.remote_control:
        proposal.settings["celery_app_producer_control"] = True
    if not installation.failure:
        _migration(proposal, installation, findings, loaded)
        variables.propose(proposal, installation, loaded, has_cache=has_cache)
    if error := loaded.plain.error:
        proposal.obstacles.append(installation.failure or _load_failure(error + variables.reads(loaded, "CONFIG|(?<!DJANGO_)SETTINGS")))
    else:
        _missing_tasks(proposal, installation, loaded)
        _build_commands(proposal, installation, loaded)
        _open_questions(proposal, installation, loaded)
    proposal.undecided = list(map(printable, proposal.undecided))
    proposal.summary = [f"{label:<13}{printable(text)}" for label, text in _summary(proposal, installation, loaded).items() if text]
    return proposal, loaded


def _summary(proposal: Proposal, installation: Installation, loaded: Loaded) -> dict[str, str]:
    report, unknown = loaded.marked, "unknown, because the application did not load" if loaded.plain.error else ""
    chosen = "--requirements" if installation.answers.requirements else "nearest to the entry point or its start script"
    scheduler = proposal.settings.get("celery_beat_scheduler") or report.scheduler
    return {
        "Entry point": f"{loaded.candidate} ({loaded.candidate.origin})",
        "Settings": loaded.settings_module and f"{loaded.settings_module} ({loaded.settings_modules[loaded.settings_module]})",
        "Pins": f"resolved from {installation.pins_origin}"
        if installation.pins
        else f"{Path(installation.source if '://' not in installation.source else '', installation.requirements_file)} ({chosen})",
        "Python": f"{installation.python} ({f'from {installation.debian}' if installation.debian else 'a standalone build'})",
        "Tasks": unknown or f"{len(report.tasks)}{f', such as {min(report.tasks)}' if report.tasks else ''} (the loaded application)",
        "Queues": "; ".join(f"{listed(names)} ({origin})" for origin, names in _queues_by_origin(installation, loaded).items()),
        "Schedule": unknown or f"{len(report.schedule)} in beat_schedule (the loaded application){scheduler and f'; {scheduler}'}",
    }


def _source(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    name = installation.answers.name or re.sub(r"^[^a-z]+", "", re.sub(r"[^a-z0-9_-]+", "-", installation.name.lower()))[:25] or "app"
    settings = proposal.settings
    settings |= {"celery_app_name": name, "celery_app_source": installation.source}
    if not installation.is_package:
        settings["celery_app_requirements"] = installation.requirements_file or f"{{{{ inventory_dir }}}}/{name}-pins.txt"
    # Wheels from an index are tagged manylinux.
    wheels = (one.read_text("WHEEL") or "" for one in installation.distributions() if one.name.lower() in installation.packages)
    compiles = any(re.search(r"(?m)^Tag: .*-linux_", text) for text in wheels)
    settings |= installation.lock_settings | native.debian_packages(installation.packages, compiles=compiles)
    if not installation.is_installed_as_package and "project" in pyproject(installation.directory):
        settings["celery_app_install"] = False
    settings["celery_app_application"] = str(loaded.candidate)
    if roots := installation.import_path(loaded.candidate):
        settings["celery_app_python_path"] = [str(root.relative_to(installation.directory)) for root in roots]
    if findings.setup:
        proposal.put("celery_app_settings", "setup", findings.setup)
    if extras := [name for name in installation.extras if PLAIN_NAME.fullmatch(name) and not DEVELOPMENT.search(name)]:
        proposal.undecided.append(f"Extras: these are not installed, although one may hold a database driver: {listed(extras)}.")


def _load_failure(error: str) -> Obstacle:
    if re.search(r"Network is unreachable|Connection refused|name resolution|OperationalError|ConnectionError", error):
        problem = "The application connects to a server while it loads, so only a deploy can check it, and its queues are unknown"
        return Obstacle(f"{problem}:\n{error}", "celery-stack deploy")
    if re.match("ModuleNotFoundError|ImportError|SyntaxError|AttributeError.*: module ", error):
        return Obstacle(f"The application could not be loaded. Correct its code or its dependencies:\n{error}")
    return Obstacle(f"The application could not be loaded, perhaps for lack of a variable:\n{error}", f"{INIT} --env-file FILE")


def _python(proposal: Proposal, installation: Installation) -> None:
    if not installation.debian:
        proposal.settings["celery_app_python"] = installation.python
    elif installation.python == min(DEBIAN_PYTHONS):
        proposal.settings["lab_release"] = "bookworm"
    elif not installation.answers.is_lab:
        others = f'For Debian 12, use --python 3.11. For Ubuntu, set celery_app_python: "{installation.python}".'
        proposal.undecided.append(f"Python: the hosts are assumed to run {installation.debian}. {others}")
    if (named := installation.evidence.python) and not installation.python.startswith(named[0]):
        proposal.undecided.append(f"Python: {named[1]} names {named[0]}, but the hosts will run {installation.python}.")


def _beat(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    if schedulers := [command.scheduler for command in installation.evidence.commands if PLAIN_NAME.fullmatch(command.scheduler)]:
        aliases = {"django": "django_celery_beat.schedulers:DatabaseScheduler", "redbeat": "redbeat.RedBeatScheduler"}
        proposal.settings["celery_beat_scheduler"] = aliases.get(schedulers[0], schedulers[0])
    elif loaded.marked.has_beat_app and not loaded.marked.scheduler:
        proposal.undecided.append("Schedule: django-celery-beat is installed, but its entries run only if you set celery_beat_scheduler.")


def _queues_by_origin(installation: Installation, loaded: Loaded) -> dict[str, list[str]]:
    sources = [("the loaded application", loaded.marked.queues) if loaded.marked.queues else ("Celery's default", ["celery"])]
    sources += [(worker.file, list(worker.queues)) for worker in installation.evidence.workers]
    sources.append(("queue= in the source", sorted(installation.findings.queues)))
    found: dict[str, list[str]] = {}
    for origin, names in sources:
        for name in names:
            if PLAIN_NAME.fullmatch(name) and not any(name in known for known in found.values()):
                found.setdefault(origin, []).append(name)
    return found


def _queues(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    queues = [name for names in _queues_by_origin(installation, loaded).values() for name in names]
    proposal.settings["celery_app_queues"] = queues
    if loaded.marked.queues[:1] == queues[:1]:
        proposal.settings["celery_app_default_queue"] = queues[0]
    proposal.settings["celery_worker_list"], remarks = workers.propose(installation.evidence.workers, queues)
    proposal.undecided += remarks
    if loaded.marked.has_router:
        proposal.undecided.append("Queues: a function routes the tasks. Add the queues that it returns to celery_app_queues and a worker.")


def _management_command(installation: Installation, loaded: Loaded) -> str:
    modules, directory = installation.findings.management_modules, installation.directory
    scripts = sorted(directory.glob("**/manage.py"), key=lambda file: (file.parent != loaded.candidate.root, len(file.parts)))
    programs = [f"python {name}" for script in scripts if PLAIN_NAME.fullmatch(name := str(script.relative_to(directory)))]
    programs += [f"python -m {module.removesuffix('.__main__')}" for module in modules if module.endswith(".__main__")]
    programs += [script for script, module in installation.scripts.items() if module in modules and PLAIN_NAME.fullmatch(script)]
    return [*programs, "python -m django"][0]


def _build_commands(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    report, manage = loaded.marked, _management_command(installation, loaded)
    if not report.is_django or installation.is_package:
        return
    commands = []
    root = Path(report.paths.get("STATIC_ROOT", "/")).resolve()
    is_writable = root.is_relative_to(installation.work) and not root.is_relative_to(installation.work / "venv")
    if is_writable and report.static_storage and not report.static_storage.startswith("storages."):
        for command in (f"{manage} collectstatic --noinput", *[f"{manage} compress"] * report.compresses_offline):
            if error := run(installation, loaded.candidate, loaded.variables, *command.split()):
                proposal.undecided.append(f"Static files: `{command}` is not in celery_app_build_commands, because {error}")
                break
            commands.append(command)
    elif report.static_storage:
        proposal.undecided.append(
            "Static files: they are not collected, because STATIC_ROOT is not in the source or the storage is remote. A web server may "
            "need collectstatic in celery_app_build_commands."
        )
    if any(not file.with_suffix(".mo").exists() for file in installation.directory.glob("**/LC_MESSAGES/*.po")):
        commands.append(f"{manage} compilemessages")
        proposal.settings.setdefault("celery_app_packages", []).append("gettext")
    if commands:
        proposal.settings["celery_app_build_commands"] = commands


def _missing_tasks(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    if unknown := verdict.unknown_tasks(installation, loaded):
        proposal.undecided.append(f"Tasks: the source sends or schedules these, but the workers would not know them: {listed(unknown)}.")
    root = loaded.candidate.root
    paths = [file.relative_to(root).with_suffix("") for file in installation.findings.task_files if file.is_relative_to(root)]
    if unused := {".".join(path.parts).removesuffix(".__init__") for path in paths} - set(loaded.marked.modules):
        proposal.undecided.append(f"Tasks: these modules define tasks, but loading the application did not import them: {listed(unused)}.")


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


def _migration(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    if loaded.marked.is_django and loaded.marked.database in ("", "dummy"):
        proposal.undecided.append("Migrations: Django has no database. If it has one in production, set celery_app_deploy_commands.")
    elif findings.settings_modules or loaded.settings_module or loaded.plain.is_django:
        proposal.settings["celery_app_deploy_commands"] = [f"{_management_command(installation, loaded)} migrate --noinput"]
    elif programs := list(_alembic_programs(installation, loaded)):
        # `heads` loads the application and the revisions, and needs no database.
        errors = ((one, run(installation, loaded.candidate, loaded.variables, *one.split(), "heads")) for one in programs)
        if program := next((one for one, error in errors if not error), ""):
            proposal.settings["celery_app_deploy_commands"] = [f"{program} upgrade head"]
        else:
            proposal.undecided.append(f"Migrations: `{programs[0]} heads` failed, so none run. Set celery_app_deploy_commands.")
    else:
        proposal.undecided.append("Migrations: none were found. If the application has a database, set celery_app_deploy_commands.")


def _open_questions(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    report, ask = loaded.marked, proposal.undecided.append
    if names := variables.reads(loaded, "(^|_)(E?MAIL|SMTP)_|SITE_URL|ALLOWED_HOSTS"):
        ask(f"Mail and the site's address: their defaults apply.{names}")
    if report.wsgi:
        wsgi = installation.evidence.wsgi or ":".join(report.wsgi.rsplit(".", 1))
        companion = f'{{name: web, command: "gunicorn {wsgi} --bind 127.0.0.1:8000"}}'
        missing = "" if "gunicorn" in installation.packages else "gunicorn to the dependencies, and "
        ask(f"Web server: none is configured. To run one, add {missing}{companion} to celery_app_companions.")
    if report.commands:
        ask(f"Management commands: some may belong in celery_app_deploy_commands or celery_app_companions: {listed(report.commands)}.")
