"""Derives inventory settings, and a list of open questions, from what is known about an application."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from . import native
from .installation import DEBIAN_PYTHONS, InspectionError, Installation
from .loading import DIRECTORY_VARIABLE, SECRET_VARIABLE, Loaded, load
from .search import DEVELOPMENT, Findings, search

#: Names that an application supplies are written to the inventory only if they cannot be mistaken for a template.
PLAIN_NAME = re.compile(r"[\w.:@/-]+")
LISTED = 16


@dataclass
class Proposal:
    """The result of an inspection."""

    #: Inventory variables, in the order in which they are written.
    settings: dict[str, Any] = field(default_factory=dict)
    #: The names of new vault variables.
    secrets: list[str] = field(default_factory=list)
    #: The content of the pins file, if the inventory needs one.
    pins: str = ""
    needs_beat: bool = True
    undecided: list[str] = field(default_factory=list)

    def put(self, variable: str, key: str, value: object) -> None:
        """Set a key of a mapping."""
        self.settings.setdefault(variable, {})[key] = value

    def secret(self, name: str) -> str:
        """Add a generated secret, and return a reference to it."""
        self.secrets.append(f"vault_{self.settings['celery_app_name']}_{name}".lower().replace("-", "_"))
        return f"{{{{ {self.secrets[-1]} }}}}"


def _listed(names: Iterable[str]) -> str:
    found = sorted(names)
    return ", ".join(found[:LISTED]) + (f" and {len(found) - LISTED} more" if len(found) > LISTED else "")


def _variables(loaded: Loaded, pattern: str) -> str:
    names = _listed(name for name in loaded.plain.unset if re.search(pattern, name))
    return f" The application reads {names}." if names else ""


def propose(installation: Installation, *, single_host: bool) -> Proposal:
    """Search and load an application. A cache is configured only for a `single_host`, where its URL is known.

    Raises:
        InspectionError: if it has no Celery application.
    """
    findings = search(installation.files, installation.work)
    if not findings.candidates:
        cause = f", and {installation.obstacle}" if installation.obstacle else ""
        raise InspectionError(f"No Celery application was found in {installation.source}{cause}. Nothing was created.")
    loaded = load(installation, findings)
    proposal = Proposal(pins=installation.pins, undecided=list(installation.undecided))
    _source(proposal, installation, findings, loaded)
    _queues(proposal, findings, loaded)
    _migration(proposal, installation, findings, loaded)
    if findings.remote_control:
        proposal.settings["celery_app_producer_control"] = True
    if error := loaded.plain.error:
        proposal.undecided.append(
            f"The application could not be loaded, so its queues, schedule and cache are unknown: {error[:400]}."
            + _variables(loaded, "CONFIG|SETTINGS")
        )
    else:
        _environment(proposal, loaded)
        _directories(proposal, installation, loaded)
        _cache(proposal, loaded, single_host=single_host)
        _missing_variables(proposal, loaded)
        _open_questions(proposal, loaded)
        proposal.needs_beat = loaded.marked.has_schedule or loaded.marked.has_beat_app
    proposal.undecided = [" ".join("".join(c if c.isprintable() else " " for c in text).split()) for text in proposal.undecided]
    return proposal


def _source(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    name = re.sub(r"^[^a-z]+", "", re.sub(r"[^a-z0-9_-]+", "-", installation.name.lower()))[:25] or "app"
    settings = proposal.settings
    settings |= {"celery_app_name": name, "celery_app_source": installation.source}
    if not installation.is_package:
        settings["celery_app_requirements"] = installation.requirements_file or f"{{{{ inventory_dir }}}}/{name}-pins.txt"
    settings |= native.debian_packages(installation.packages)
    settings["celery_app_application"] = str(loaded.candidate)
    if not installation.is_installed_as_package and loaded.candidate.root != installation.directory:
        settings["celery_app_python_path"] = [str(loaded.candidate.root.relative_to(installation.directory))]
    if findings.setup:
        proposal.put("celery_app_settings", "setup", findings.setup)
    elif findings.settings_module:
        proposal.put("celery_app_environment", "DJANGO_SETTINGS_MODULE", findings.settings_module)
    if others := [str(one) for one in findings.candidates if one.module != loaded.candidate.module]:
        proposal.undecided.append(f"Application: {loaded.candidate} was chosen. Other candidates are {_listed(others)}.")
    if len(findings.settings_modules) > 1 and not findings.setup:
        others = findings.settings_modules[1:]
        proposal.undecided.append(f"Django settings: {findings.settings_module} was chosen. The source also names {_listed(others)}.")
    if extras := [name for name in installation.extras if PLAIN_NAME.fullmatch(name) and not DEVELOPMENT.search(name)]:
        proposal.undecided.append(f"Extras: these are not installed, although one may hold a database driver: {_listed(extras)}.")
    supported = [DEBIAN_PYTHONS[version] for version in installation.debian_pythons()]
    if len(supported) < len(DEBIAN_PYTHONS):
        remedy = f"Use {supported[0]} hosts, or set" if supported else "No supported Debian has it. Install it on the hosts, and set"
        proposal.undecided.append(f"Python: the application requires {installation.requires_python}. {remedy} celery_app_python.")


def _queues(proposal: Proposal, findings: Findings, loaded: Loaded) -> None:
    names = dict.fromkeys([*(loaded.marked.queues or ["celery"]), *sorted(findings.queues)])
    queues = [name for name in names if PLAIN_NAME.fullmatch(name)]
    proposal.settings["celery_app_queues"] = queues
    if loaded.marked.queues[:1] == queues[:1]:
        proposal.settings["celery_app_default_queue"] = queues[0]
    proposal.settings["celery_worker_list"] = [{"name": "default", "queues": list(queues)}]
    if loaded.marked.has_router:
        proposal.undecided.append("Queues: a function routes the tasks. Add the queues that it returns to celery_app_queues and a worker.")


def _migration(proposal: Proposal, installation: Installation, findings: Findings, loaded: Loaded) -> None:
    modules, directory = findings.management_modules, installation.directory
    if findings.settings_module or loaded.plain.is_django:
        scripts = [file.relative_to(directory) for file in sorted(directory.glob("**/manage.py"), key=lambda file: len(file.parts))]
        programs = [f"python {script}" for script in scripts if PLAIN_NAME.fullmatch(str(script))]
        programs += [f"python -m {module.removesuffix('.__main__')}" for module in modules if module.endswith(".__main__")]
        programs += [script for script, module in installation.scripts.items() if module in modules and PLAIN_NAME.fullmatch(script)]
        proposal.settings["celery_app_deploy_commands"] = [f"{[*programs, 'python -m django'][0]} migrate --noinput"]
    elif (directory / "alembic.ini").exists():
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


def _missing_variables(proposal: Proposal, loaded: Loaded) -> None:
    holders = ("celery_app_environment", "celery_app_secret_environment", "celery_app_broker_url_variables")
    given = {name for variable in holders for name in proposal.settings.get(variable, ())}
    if missing := [name for name in loaded.required if name not in given]:
        proposal.undecided.append(
            f"Environment: the application does not start without {_listed(missing)}. Use celery_app_environment or "
            "celery_app_secret_environment."
        )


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


def _open_questions(proposal: Proposal, loaded: Loaded) -> None:
    report, ask = loaded.marked, proposal.undecided.append
    if named := [name for name in loaded.required if "DATABASE" in name]:
        ask(f"Database: provide a server, which the playbooks do not install, and set {_listed(named)}.")
    elif report.database == "sqlite3":
        ask(f"Database: the default is SQLite, which works on one host only.{_variables(loaded, '(^|_)(DB|DATABASE)(_|$)')}")
    elif report.database not in ("", "dummy"):
        ask(f"Database: provide a {report.database} server, which the playbooks do not install.{_variables(loaded, '(^|_)(DB|DATABASE)')}")
    if variables := _variables(loaded, "(^|_)(E?MAIL|SMTP)_|SITE_URL|ALLOWED_HOSTS"):
        ask(f"Mail and the site's address: their defaults apply.{variables}")
    if report.wsgi:
        ask(f"Web server: none is configured. To run one for {report.wsgi} from the release, add it to celery_app_companions.")
    if report.commands:
        ask(f"Management commands: some may belong in celery_app_deploy_commands or celery_app_companions: {_listed(report.commands)}.")
    if not report.has_time_limit:
        ask("Time limits: the application sets none, so tasks are stopped after 600 seconds. To change that, set celery_app_time_limit.")
