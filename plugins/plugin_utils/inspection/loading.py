"""Loads an application with different environments, to learn which variables control what.

Each variable of interest gets a value that contains its name. The setting in which that value appears is the one that it controls.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path

from ...module_utils.builds.requirements_file import without_logins
from . import env_file
from .entry_points import SETTINGS, has_own_settings, settings_modules
from .installation import RUNTIME, Installation
from .search import PRODUCTION, Candidate

PROBE = Path(__file__).with_name("probe.py")
#: Seconds that one attempt to load the application may take.
TIMEOUT = 180
MAX_ATTEMPTS = 30
#: Runs a command without network access, so that the application reaches no database or broker on this machine.
ISOLATE = ("unshare", "--map-root-user", "--net")
REDIS_VARIABLE = re.compile(r"(\w+_)?(BROKER|CELERY_BACKEND|RESULT_BACKEND|REDIS|CACHE|\w*AMQP)(_URL|_URI|_LOCATION)?|REDIS_\w+_URL")
DIRECTORY_VARIABLE = re.compile(r"(\w+_)?(?P<kind>DATA|MEDIA|STATIC|LOGS?)(_DIR|_ROOT|_PATH)?")
#: A variable that selects one of several configurations.
SELECTOR = re.compile(r"(\w+_)?(ENV|ENVIRONMENT|CONFIG|CONFIGURATION|SETTINGS|MODE|STAGE)")
SECRET_VARIABLE = re.compile(r"(\w+_)?SECRET(_KEY)?")


@dataclass
class Report:
    """The result of probe.py."""

    error: str = ""
    #: The missing variables that the application asked for, the last one first.
    unset: list[str] = field(default_factory=list)
    #: The default queue first.
    queues: list[str] = field(default_factory=list)
    has_router: bool = False
    #: Each task's module by name, the task of each periodic entry, and all imported modules.
    tasks: dict[str, str] = field(default_factory=dict)
    schedule: list[str] = field(default_factory=list)
    modules: list[str] = field(default_factory=list)
    #: The tasks that ask for pickle themselves.
    pickled: list[str] = field(default_factory=list)
    scheduler: str = ""
    is_debug: bool = False
    static_storage: str = ""
    compresses_offline: bool = False
    has_time_limit: bool = False
    is_eager: bool = False
    broker_url: str = ""
    result_backend: str = ""
    is_django: bool = False
    paths: dict[str, str] = field(default_factory=dict)
    database: str = ""
    caches: list[str] = field(default_factory=list)
    secret_key: str = ""
    wsgi: str = ""
    has_beat_app: bool = False
    commands: list[str] = field(default_factory=list)


@dataclass
class Loaded:
    """What loading an application has shown."""

    candidate: Candidate
    #: With only the required variables, and with the marked ones too.
    plain: Report
    marked: Report
    #: The variables without which it does not load, and all that were marked.
    required: list[str] = field(default_factory=list)
    markers: list[str] = field(default_factory=list)
    #: Django's possible settings modules, each with its origin. The first was loaded.
    settings_modules: dict[str, str] = field(default_factory=dict)
    #: The variables that select the production configuration, and all variables of the marked report.
    production: dict[str, str] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)

    @property
    def settings_module(self) -> str:
        """The loaded settings module, or an empty string."""
        return next(iter(self.settings_modules), "")

    def variables_in(self, text: str) -> list[str]:
        """Return the variables whose markers are in a value of the marked report."""
        return [name for name in self.markers if _marker(name) in text]


def _marker(name: str) -> str:
    return f"0{name.lower().replace('_', '-')}0"


def _value(name: str, installation: Installation) -> str:
    work, evidence = installation.work, installation.evidence
    if DIRECTORY_VARIABLE.fullmatch(name):
        (work / _marker(name)).mkdir(exist_ok=True)
        return f"{work / _marker(name)}/"
    if REDIS_VARIABLE.fullmatch(name):
        return f"redis://{_marker(name)}.invalid/0"
    if "DEBUG" in name:
        return "0"
    sample = evidence.samples.get(name) or next(iter(evidence.variables.get(name, ())), "")
    if sample and not SECRET_VARIABLE.fullmatch(name):
        return sample
    if "DATABASE" in name and name.endswith(("URL", "URI")):
        return f"sqlite:///{work / _marker(name)}"
    if re.search("(DB|DATABASE|SQL)_ENGINE", name):
        return "django.db.backends.sqlite3"
    return "1" if re.search("PORT|TIMEOUT", name) else _marker(name) * 3


@cache
def _isolation() -> tuple[str, ...]:
    works = shutil.which(ISOLATE[0]) and not subprocess.run([*ISOLATE, "true"], capture_output=True, check=False).returncode  # noqa: S603
    return ISOLATE if works else ()


def run(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> str:
    """Run a command of the application without network access, if possible. Return its error, or an empty string."""
    work = installation.work
    (work / "home").mkdir(exist_ok=True)
    # Of the operator's environment, only the variables that are named after the application.
    prefix = f"{candidate.module.partition('.')[0].upper()}_"
    environment = {name: value for name, value in os.environ.items() if name.startswith(prefix)} | dict(variables)
    environment |= {"HOME": str(work / "home"), "TMPDIR": str(work / "home"), "PATH": f"{work}/venv/bin:{os.defpath}", "LANG": "C.UTF-8"}
    environment["PYTHONPATH"] = os.pathsep.join(map(str, (work / "runtime", installation.directory, *installation.import_path(candidate))))
    # A copy, so that no bytecode is written into the collection.
    if not (work / "runtime").exists():
        shutil.copytree(RUNTIME / "src", work / "runtime")
    try:
        done = subprocess.run(  # noqa: S603
            [*_isolation(), *command],
            cwd=installation.directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            timeout=TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"it did not finish within {TIMEOUT} seconds"
    output = _masked(done.stderr.decode(errors="replace"), installation).strip()
    return f"it exited with status {done.returncode}: {output[-200:]}" if done.returncode else ""


def _masked(text: str, installation: Installation) -> str:
    for name, value in installation.answers.variables.items():
        if env_file.is_secret(name, value):
            text = text.replace(value, "****").replace(repr(value)[1:-1], "****")
    return without_logins(text)


def _probe(installation: Installation, candidate: Candidate, variables: Mapping[str, str]) -> Report:
    path = installation.work / "report.json"
    path.unlink(missing_ok=True)
    names = {file.relative_to(candidate.root).parts[0] for file in installation.files if file.is_relative_to(candidate.root)}
    roots = [candidate.root, *(installation.work.glob("venv/lib/*/site-packages") if installation.is_installed_as_package else ())]
    own = {root / name for root in roots for name in names}
    error = run(installation, candidate, variables, "python", "-P", PROBE, path, str(candidate), installation.findings.setup, *own)
    report = Report(**json.loads(path.read_text())) if path.exists() else Report(error=error or "it exited during the import")
    return replace(report, error=_masked(report.error, installation))


def _required(probe: Callable[[list[str]], Report], samples: Collection[str]) -> tuple[list[str], Report]:
    """Add variables until the application loads. Return their names and the last report."""
    required: list[str] = []
    report = probe(required)
    for _ in range(MAX_ATTEMPTS):
        if not report.error:
            break
        unset = [name for name in report.unset if name not in (*required, SETTINGS)]
        # An error such as None.split() names no variable, but usually concerns the last one that was read.
        named = [name for name in unset if re.search(rf"\b{re.escape(name)}\b", report.error)]
        guesses = filter(None, (named, unset[:1], [name for name in unset if name in samples]))
        progress = next(((names, new) for names in guesses if (new := probe(required + names)).error != report.error), None)
        if not progress:
            break
        required, report = required + progress[0], progress[1]
    return required, report


def load(installation: Installation, candidate: Candidate) -> Loaded:
    """Load a candidate with its production settings. A failure is in the result."""
    evidence, answers = installation.evidence, installation.answers
    modules = settings_modules(candidate, installation.findings, evidence, answers)
    given = {name: value for name, value in answers.variables.items() if not env_file.RESERVED.fullmatch(name)}
    selectors = {name: values for name, values in evidence.variables.items() if SELECTOR.fullmatch(name) and not name.startswith("NODE_")}
    production = {name: value for name, values in selectors.items() for value in values if PRODUCTION.search(value) and name not in given}
    production = {name: value for name, value in production.items() if "/" not in value}
    if modules and not has_own_settings(candidate, installation.findings, next(iter(modules))):
        production[SETTINGS] = next(iter(modules))
    if installation.obstacle:
        return Loaded(candidate, Report(error=installation.obstacle), Report(), settings_modules=modules, production=production)

    def variables(names: list[str]) -> dict[str, str]:
        return {name: _value(name, installation) for name in names} | given | production

    def probe(names: list[str]) -> Report:
        return _probe(installation, candidate, variables(names))

    required, plain = _required(probe, evidence.samples)
    if plain.is_debug and (switches := [name for name in plain.unset if re.fullmatch(r"([A-Z]+_)?DEBUG", name)]):
        production |= dict.fromkeys(switches, "0")
        required, plain = _required(probe, evidence.samples)
    kinds = (REDIS_VARIABLE, DIRECTORY_VARIABLE, SECRET_VARIABLE)
    optional = [] if plain.error else [name for name in plain.unset if any(kind.fullmatch(name) for kind in kinds)]
    marked = probe(required + optional) if optional else plain
    if marked.error:
        marked, optional = plain, []
    return Loaded(candidate, plain, marked, required, required + optional, modules, production, variables(required + optional))
