"""Loads an application with different environments, to learn which variables control what.

Each variable of interest gets a value that contains its name. The setting in which that value appears is the one that it controls.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path

from ...module_utils.builds.requirements_file import without_logins
from . import database, env_file
from .entry_points import SETTINGS, has_own_settings, settings_modules
from .installation import RUNTIME, Installation
from .search import PRODUCTION, Candidate

PROBE = Path(__file__).with_name("probe.py")
#: Seconds that one attempt to load the application may take.
TIMEOUT = 180
MAX_ATTEMPTS = 30
#: Runs a command without network access, so that the application reaches no database or broker on this machine.
ISOLATE = ("unshare", "--map-root-user", "--net")
REDIS_VARIABLE = re.compile(
    r"(?!(USE|ENABLE|DISABLE|NO)_)(\w+_)?(BROKER|CELERY_BACKEND|RESULT_BACKEND|REDIS|CACHE|\w*AMQP)(_URL|_URI|_DSN|_LOCATION)?|REDIS_\w+_URL"
)
DIRECTORY_VARIABLE = re.compile(r"(\w+_)?(?P<kind>DATA|MEDIA|STATIC|LOGS?)(_DIR|_ROOT|_PATH)?")
#: A variable that selects one of several configurations.
SELECTOR = re.compile(r"(\w+_)?(ENV|ENVIRONMENT|CONFIG|CONFIGURATION|SETTINGS|MODE|STAGE)")
SECRET_VARIABLE = re.compile(r"(\w+_)?SECRET(_KEY)?")
PASSWORD = "only-for-the-inspection"  # noqa: S105
#: Tried in turn for a variable whose value the application rejects.
PLACEHOLDERS = ("1", "1f" * 32, "https://placeholder.invalid", "placeholder@example.com", "[]", "UTC", "INFO")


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
    #: The paths in the source that it writes to, and the defaults of its pydantic settings.
    written: list[str] = field(default_factory=list)
    defaults: dict[str, str] = field(default_factory=dict)
    scheduler: str = ""
    is_debug: bool = False
    static_storage: str = ""
    compresses_offline: bool = False
    is_eager: bool = False
    broker_url: str = ""
    result_backend: str = ""
    is_django: bool = False
    paths: dict[str, str] = field(default_factory=dict)
    database: str = ""
    database_host: str = ""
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

    @property
    def read(self) -> list[str]:
        """The variables that the application reads while it loads, and those that it was given."""
        return list(dict.fromkeys((*self.variables, *self.plain.unset)))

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
    if "DEBUG" in name or "EAGER" in name:
        return "0"
    if value := installation.database.value(name, PASSWORD, str(work)):
        return value
    sample = evidence.samples.get(name) or next(iter(evidence.variables.get(name, ())), "")
    if sample and not SECRET_VARIABLE.fullmatch(name):
        return sample
    if database.role(name) == "url":
        return f"sqlite:///{work / _marker(name)}"
    if database.role(name) == "engine":
        return "django.db.backends.sqlite3"
    return "1" if re.search("PORT|TIMEOUT", name) else _marker(name) * 3


@cache
def _isolation() -> tuple[str, ...]:
    works = shutil.which(ISOLATE[0]) and not subprocess.run([*ISOLATE, "true"], capture_output=True, check=False).returncode  # noqa: S603
    return ISOLATE if works else ()


def run(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> str:
    """Run a command of the application. Return the last line of its error, or an empty string."""
    status, output = execute(installation, candidate, variables, *command)
    return f"it exited with status {status}: {''.join(output.splitlines()[-1:])}" if status else ""


def execute(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> tuple[int, str]:
    """Run a command of the application without network access, if possible. Return its exit status and its masked output."""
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
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=TIMEOUT,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return 1, f"it did not finish within {TIMEOUT} seconds"
    except FileNotFoundError:
        return 1, f"{command[0]} is not installed"
    return done.returncode, _masked(done.stdout.decode(errors="replace"), installation).strip()


def _masked(text: str, installation: Installation) -> str:
    for name, value in installation.answers.variables.items():
        if env_file.is_secret(name, value) or name in installation.answers.secrets:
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
    installation.written += report.written
    installation.database.examples.update(report.defaults | installation.database.examples)
    return replace(report, error=_masked(report.error, installation))


def _guesses(installation: Installation, report: Report, values: dict[str, str]) -> Iterator[dict[str, str]]:
    """Yield the variables that may cure an error, the most likely first."""
    unset = [name for name in report.unset if name not in (*values, SETTINGS)]
    unset = [name for name in unset if REDIS_VARIABLE.fullmatch(name) or not env_file.RESERVED.fullmatch(name)]
    words = set(re.findall(r"\w+", report.error))
    rejected = [name for name, value in values.items() if name in words or _marker(name) in report.error or f"'{value}'" in report.error]
    rejected = rejected or [*values][-1:] * report.error.startswith("ValueError")
    yield {name: _value(name, installation) for name in unset if name in words}
    for placeholder in PLACEHOLDERS:
        yield {name: placeholder for name in rejected if values[name] not in PLACEHOLDERS[PLACEHOLDERS.index(placeholder) :]}
    # An error such as None.split() names no variable, but usually concerns the last one that was read. Sentry is always optional.
    unset = [name for name in unset if "SENTRY" not in name]
    for names in (unset[:1], filter(database.role, unset), [name for name in unset if name in installation.evidence.samples]):
        yield {name: _value(name, installation) for name in names}


def _required(
    installation: Installation, probe: Callable[[dict[str, str]], Report], values: dict[str, str]
) -> tuple[dict[str, str], Report]:
    """Add to the variables until the application loads. Return them and the last report."""
    report = probe(values)
    for _ in range(MAX_ATTEMPTS):
        attempts = ((values | guess, probe(values | guess)) for guess in _guesses(installation, report, values) if guess and report.error)
        if not (progress := next((attempt for attempt in attempts if attempt[1].error != report.error), None)):
            break
        values, report = progress
    return values, report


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
    if installation.failure:
        return Loaded(candidate, Report(error=installation.failure.text), Report(), settings_modules=modules, production=production)

    def probe(values: dict[str, str]) -> Report:
        return _probe(installation, candidate, values | given | production)

    required, plain = _required(installation, probe, {})
    switches = "|".join([r"([A-Z]+_)?DEBUG"] * plain.is_debug + [r"\w*EAGER"] * plain.is_eager)
    if off := {name: "0" for name in plain.unset if re.fullmatch(switches, name)}:
        production |= off
        required, plain = _required(installation, probe, required)
    # The database's variables are often optional, and setting one makes the application read the next.
    servers: dict[str, str] = {}
    while not plain.error and not any(database.role(name) in ("url", "host") for name in given):
        more = {name: _value(name, installation) for name in plain.unset if installation.database.value(name, PASSWORD, "")}
        if more.keys() <= servers.keys() or (attempt := _required(installation, probe, required | servers | more))[1].error:
            break
        servers |= more
        required, plain = {name: value for name, value in attempt[0].items() if name not in servers}, attempt[1]
    kinds = (REDIS_VARIABLE, DIRECTORY_VARIABLE, SECRET_VARIABLE)
    optional = {name: _value(name, installation) for name in plain.unset if any(kind.fullmatch(name) for kind in kinds)}
    marked = probe(required | servers | optional) if optional and not plain.error else plain
    if marked.error:
        marked, optional = plain, {}
    variables = required | servers | optional | given | production
    return Loaded(candidate, plain, marked, [*required], [*required, *optional], modules, production, variables)
