"""Derives inventory settings, and a list of open questions, from what is known about an application."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ...module_utils.builds.build_system import pyproject
from . import env_file, native, verdict
from .installation import DEBIAN_PYTHONS, Installation
from .loading import DIRECTORY_VARIABLE, SECRET_VARIABLE, SELECTOR, Loaded, run
from .questions import Question, listed, printable
from .search import DEVELOPMENT, Findings

#: Names that an application supplies are written to the inventory only if they cannot be mistaken for a template.
PLAIN_NAME = re.compile(r"[\w.:@/-]+")


@dataclass
class Proposal:
    """The result of an inspection."""

    #: Inventory variables, in the order in which they are written.
    settings: dict[str, Any] = field(default_factory=dict)
    #: The names of new vault variables.
    secrets: list[str] = field(default_factory=list)
    #: The content of the pins file, if the inventory needs one.
    pins: str = ""
    #: The vault variable for each secret of --env-file. The values stay out of the proposal, which is a task's result.
    imported: dict[str, str] = field(default_factory=dict)
    #: The main results, each with its source.
    summary: list[str] = field(default_factory=list)
    #: The failed guesses that no option has settled. `undecided` repeats them as text.
    questions: list[Question] = field(default_factory=list)
    undecided: list[str] = field(default_factory=list)

    def put(self, variable: str, key: str, value: object) -> None:
        """Set a key of a mapping."""
        self.settings.setdefault(variable, {})[key] = value

    def secret(self, name: str) -> str:
        """Add a generated secret, and return a reference to it."""
        self.secrets.append(f"vault_{self.settings['celery_app_name']}_{name}".lower().replace("-", "_"))
        return f"{{{{ {self.secrets[-1]} }}}}"


def _variables(loaded: Loaded, pattern: str) -> str:
    # Some libraries also look up NAME_FILE for each variable.
    twins = {f"{name}_FILE" for name in (*loaded.plain.unset, *loaded.variables)}
    names = listed(name for name in loaded.plain.unset if re.search(pattern, name) and name not in twins)
    return f" The application reads {names}." if names else ""


def propose(installation: Installation, *, single_host: bool) -> Proposal:
    """Search and load an application. A cache is configured only for a `single_host`, where its URL is known.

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
    _imported(proposal, installation, loaded)
    _beat(proposal, installation, loaded)
    _queues(proposal, installation, loaded)
    _migration(proposal, installation, findings, loaded)
    if findings.remote_control:
        proposal.settings["celery_app_producer_control"] = True
    if error := loaded.plain.error:
        proposal.undecided.append(
            f"The application could not be loaded, so its tasks, queues and schedule are unchecked: {error[:400]}."
            + ("" if installation.obstacle else " If it needs variables, give them with --env-file.")
            + _variables(loaded, "CONFIG|(?<!DJANGO_)SETTINGS")
        )
    else:
        _environment(proposal, loaded)
        _directories(proposal, installation, loaded)
        _cache(proposal, loaded, single_host=single_host)
        _missing_variables(proposal, installation, loaded)
        _missing_tasks(proposal, installation, loaded)
        _build_commands(proposal, installation, loaded)
        _open_questions(proposal, installation, loaded)
    proposal.undecided = list(map(printable, proposal.undecided))
    proposal.summary = [f"{label:<13}{printable(text)}" for label, text in _summary(proposal, installation, loaded).items() if text]
    return proposal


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
        "Tasks": unknown or f"{len(report.tasks)}{f', such as {min(report.tasks)}' if report.tasks else ''} (the loaded application)",
        "Queues": "; ".join(f"{listed(names)} ({origin})" for origin, names in _queues_by_origin(installation, loaded).items()),
        "Schedule": unknown or f"{len(report.schedule)} in beat_schedule (the loaded application){scheduler and f'; {scheduler}'}",
    }


def _source(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    name = re.sub(r"^[^a-z]+", "", re.sub(r"[^a-z0-9_-]+", "-", installation.name.lower()))[:25] or "app"
    settings = proposal.settings
    settings |= {"celery_app_name": name, "celery_app_source": installation.source}
    if not installation.is_package:
        settings["celery_app_requirements"] = installation.requirements_file or f"{{{{ inventory_dir }}}}/{name}-pins.txt"
    settings |= installation.lock_settings | native.debian_packages(installation.packages)
    if not installation.is_installed_as_package and "project" in pyproject(installation.directory):
        settings["celery_app_install"] = False
    settings["celery_app_application"] = str(loaded.candidate)
    if roots := installation.import_path(loaded.candidate):
        settings["celery_app_python_path"] = [str(root.relative_to(installation.directory)) for root in roots]
    if findings.setup:
        proposal.put("celery_app_settings", "setup", findings.setup)
    if extras := [name for name in installation.extras if PLAIN_NAME.fullmatch(name) and not DEVELOPMENT.search(name)]:
        proposal.undecided.append(f"Extras: these are not installed, although one may hold a database driver: {listed(extras)}.")


def _python(proposal: Proposal, installation: Installation) -> None:
    supported, required = installation.debian_pythons(), f"Python: the application requires {installation.requires_python}"
    if version := installation.standalone_python():
        proposal.settings["celery_app_python"] = version
    elif not supported:
        proposal.undecided.append(f"{required}, but workers need {min(DEBIAN_PYTHONS)} or later.")
    elif len(supported) < len(DEBIAN_PYTHONS):
        proposal.undecided.append(f'{required}. Use {DEBIAN_PYTHONS[supported[0]]} hosts, or set celery_app_python: "{supported[0]}".')
    elif installation.evidence.python:
        version, file = installation.evidence.python
        proposal.undecided.append(f"Python: {file} names {version}. Hosts use Debian's version, unless you set celery_app_python.")


def _imported(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    variables = installation.answers.variables | loaded.production
    if reserved := list(filter(env_file.RESERVED.fullmatch, variables)):
        proposal.undecided.append(f"Environment: these were not imported, because the deployment sets them: {listed(reserved)}.")
    for name, value in variables.items():
        if name in reserved:
            continue
        if name not in loaded.production and env_file.is_secret(name, value):
            proposal.imported[name] = f"vault_env_{name.lower() if name.isupper() else f'{name}_'}"
            proposal.put("celery_app_secret_environment", name, f"{{{{ {proposal.imported[name]} }}}}")
        else:
            # Ansible would evaluate a value that looks like a template.
            proposal.put("celery_app_environment", name, re.sub(r"\{[{%#]", r"{{ '\g<0>' }}", value))
    if servers := [name for name, value in variables.items() if name not in reserved and re.match("(rediss?|amqps?)://", value)]:
        proposal.undecided.append(f"Environment: Celery uses the deployment's broker, but other code may still use {listed(servers)}.")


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
    workers = installation.evidence.workers
    if len({worker.queues for worker in workers}) > 1 or {worker.pool for worker in workers} - {"", "prefork"}:
        files = listed({worker.file for worker in workers})
        proposal.undecided.append(f"Workers: one prefork worker consumes all queues, unlike in {files}. See celery_worker_list.")
    if unread := {name for worker in workers for name in worker.queues} - set(queues):
        proposal.undecided.append(f"Queues: a worker's command also lists {listed(unread)}. Add them to celery_app_queues and a worker.")
    proposal.settings["celery_app_queues"] = queues
    if loaded.marked.queues[:1] == queues[:1]:
        proposal.settings["celery_app_default_queue"] = queues[0]
    proposal.settings["celery_worker_list"] = [{"name": "default", "queues": list(queues)}]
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


def _migration(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    if loaded.marked.is_django and loaded.marked.database in ("", "dummy"):
        proposal.undecided.append("Migrations: Django has no database. If it has one in production, set celery_app_deploy_commands.")
    elif findings.settings_modules or loaded.settings_module or loaded.plain.is_django:
        proposal.settings["celery_app_deploy_commands"] = [f"{_management_command(installation, loaded)} migrate --noinput"]
    elif (installation.directory / "alembic.ini").exists():
        proposal.settings["celery_app_deploy_commands"] = ["alembic upgrade head"]
    else:
        proposal.undecided.append("Migrations: none were found. If the application has a database, set celery_app_deploy_commands.")


def _environment(proposal: Proposal, loaded: Loaded) -> None:
    # One variable, such as REDIS_URL, may name all three servers. It gets the cache, because the deployment sets the other two anyway.
    caches = loaded.variables_in(" ".join(loaded.marked.caches))
    brokers = [name for name in loaded.variables_in(loaded.marked.broker_url) if name not in caches]
    if brokers := [name for name in brokers if loaded.plain.is_eager or name in loaded.required]:
        proposal.settings["celery_app_broker_url_variables"] = brokers
    for name in loaded.variables_in(loaded.marked.result_backend):
        # The application's own checks may insist on a backend. The services still use the deployment's, with its password.
        is_needed = name in loaded.required or not (loaded.plain.result_backend or name == "CELERY_RESULT_BACKEND")
        if is_needed and name not in (*caches, *brokers):
            proposal.put("celery_app_environment", name, "{{ celery_app_result_backend }}")
    if loaded.marked.is_eager:
        proposal.undecided.append(f"Broker: task_always_eager is on, so no task would reach a worker.{_variables(loaded, 'EAGER|BROKER')}")
    secrets = [name for name in loaded.variables_in(loaded.marked.secret_key) if SECRET_VARIABLE.fullmatch(name)]
    for name in secrets[:1]:
        proposal.put("celery_app_secret_environment", name, proposal.secret("secret_key"))


def _missing_variables(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    holders = ("celery_app_environment", "celery_app_secret_environment", "celery_app_broker_url_variables")
    given = {name for variable in holders for name in proposal.settings.get(variable, ())}
    if missing := [name for name in loaded.required if name not in given]:
        proposal.undecided.append(
            f"Environment: the application does not start without {listed(missing)}. Use celery_app_environment or "
            "celery_app_secret_environment."
        )
    if selectors := [name for name in loaded.plain.unset if SELECTOR.fullmatch(name)]:
        proposal.undecided.append(f"Environment: {listed(selectors)} is not set, so the application may use its development configuration.")
    evidence = installation.evidence
    if others := [name for name in evidence.samples if name not in (*given, *missing) and not env_file.RESERVED.fullmatch(name)]:
        proposal.undecided.append(f"Environment: these variables in {listed(evidence.sample_files)} are not set: {listed(others)}.")


def _directories(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    """Move the paths that Django would write to out of the release, which is read-only."""
    code = (installation.directory, installation.work / "venv")
    for setting, path in loaded.plain.paths.items():
        if not any(Path(path).is_relative_to(directory) for directory in code):
            continue
        if variables := loaded.variables_in(loaded.marked.paths.get(setting, "")):
            kind = DIRECTORY_VARIABLE.fullmatch(variables[0])
            suffix = f"/{kind['kind'].lower()}" if kind and kind["kind"] != "DATA" else ""
            proposal.put("celery_app_environment", variables[0], f"/var/lib/celery/{proposal.settings['celery_app_name']}{suffix}")
        elif setting in ("MEDIA_ROOT", "the database") and installation.directory in Path(path).parents:
            variable = "celery_app_state_folders" if setting == "MEDIA_ROOT" else "celery_app_state_files"
            proposal.settings[variable] = [str(Path(path).relative_to(installation.directory))]
        elif setting in ("MEDIA_ROOT", "the database"):
            proposal.undecided.append(f"Files: {setting} is inside the release, which is read-only. Move it to /var/lib/celery.")


def _cache(proposal: Proposal, loaded: Loaded, *, single_host: bool) -> None:
    variables = loaded.variables_in(" ".join(loaded.marked.caches))
    if variables and single_host:
        user, password = f"{proposal.settings['celery_app_name']}-cache", proposal.secret("cache_password")
        for name in variables:
            proposal.put("celery_app_secret_environment", name, f"redis://{user}:{password}@127.0.0.1:6380/0")
        proposal.settings["redis_cache_maxmemory"] = "256mb"
        proposal.settings["redis_users"] = [{"name": user, "purpose": "cache", "prefix": "", "password": password}]
    elif variables or "redis" in " ".join(loaded.marked.caches).lower():
        proposal.undecided.append(f'Cache: it uses Redis. See "A cache" in roles/redis/README.md.{_variables(loaded, "REDIS|CACHE")}')


def _open_questions(proposal: Proposal, installation: Installation, loaded: Loaded) -> None:
    report, ask = loaded.marked, proposal.undecided.append
    if named := [name for name in loaded.required if "DATABASE" in name]:
        ask(f"Database: provide a server, which the playbooks do not install, and set {listed(named)}.")
    elif report.database == "sqlite3":
        ask(f"Database: the default is SQLite, which works on one host only.{_variables(loaded, '(^|_)(DB|DATABASE)(_|$)')}")
    elif report.database not in ("", "dummy"):
        ask(f"Database: provide a {report.database} server, which the playbooks do not install.{_variables(loaded, '(^|_)(DB|DATABASE)')}")
    if variables := _variables(loaded, "(^|_)(E?MAIL|SMTP)_|SITE_URL|ALLOWED_HOSTS"):
        ask(f"Mail and the site's address: their defaults apply.{variables}")
    if report.wsgi:
        wsgi = installation.evidence.wsgi or ":".join(report.wsgi.rsplit(".", 1))
        companion = f'{{name: web, command: "gunicorn {wsgi} --bind 127.0.0.1:8000"}}'
        missing = "" if "gunicorn" in installation.packages else "gunicorn to the dependencies, and "
        ask(f"Web server: none is configured. To run one, add {missing}{companion} to celery_app_companions.")
    if report.pickled:
        ask(f"Pickle: workers refuse {listed(report.pickled)}. If you send such a task, use JSON, or encryption, which implies JSON.")
    if report.commands:
        ask(f"Management commands: some may belong in celery_app_deploy_commands or celery_app_companions: {listed(report.commands)}.")
    if not report.has_time_limit:
        ask("Time limits: the application sets none, so tasks are stopped after 600 seconds. To change that, set celery_app_time_limit.")
