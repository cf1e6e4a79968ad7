"""Loads an application with different environments, to learn which variables control what.

Each variable of interest gets a value that contains its name. The setting in which that value appears is the one that it controls.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path

from ...module_utils.builds.requirements_file import without_logins
from ...module_utils.host.load_errors import MISSING_LIBRARY
from . import database, env_file
from .commands import SETTINGS
from .entry_points import default_settings, has_own_settings, settings_modules
from .installation import Installation
from .search import DEVELOPMENT, PRODUCTION, Candidate
from .workers import shared_variables

PROBE = Path(__file__).with_name("probe.py")
#: Seconds that one attempt to load the application may take.
TIMEOUT = 180
MAX_ATTEMPTS = 30
#: Runs a command without network access, so that the application reaches no database or broker on this machine.
ISOLATE = ("unshare", "--map-root-user", "--net")
REDIS_VARIABLE = re.compile(
    r"(?!(USE|ENABLE|DISABLE|NO)_)(\w+_)?(BROKER|CELERY_+BACKEND|RESULT_BACKEND|REDIS|CACHE|\w*AMQP)(_+(URL|URI|DSN|LOCATION))?|REDIS_\w+_URL"
)
DIRECTORY_VARIABLE = re.compile(r"(\w+_)?(?P<kind>DATA|MEDIA|STATIC|LOGS?)(_+(DIR|ROOT|PATH))?")
#: A variable whose value for production is taken from the launch files.
SELECTOR = re.compile(r"(\w+_)?(ENV|ENVIRONMENT|CONFIG|CONFIGURATION|SETTINGS|MODE|STAGE)")
SECRET_VARIABLE = re.compile(r"(\w+_)?SECRET(_+KEY)?")
CONNECTION_ERROR = re.compile(r"Network is unreachable|Connection refused|name resolution|OperationalError|ConnectionError")
READ_ONLY = "Read-only file system"
PASSWORD = "only-for-the-inspection"  # noqa: S105
#: Tried in turn for a variable whose value the application rejects.
PLACEHOLDERS = ("1", "1f" * 32, "https://placeholder.invalid", "placeholder@example.com", "[]", "UTC", "INFO")
#: Tried in turn for a variable that may control debug mode or eager mode.
OFF = ("0", "false", "False", "")
#: The names of such variables, by the field of the report that shows the mode. Debug mode often implies eager mode.
SWITCHES = {"is_debug": re.compile(r"([A-Z]+_+)?DEBUG"), "is_eager": re.compile(r"\w*EAGER\w*")}


@dataclass
class Report:
    """The result of probe.py."""

    error: str = ""
    #: The last line of the application's own code in the traceback, with its file.
    place: str = ""
    #: The parts that the probe could not read, each with its exception.
    gaps: list[str] = field(default_factory=list)
    #: The missing variables that the application asked for, the last one first.
    unset: list[str] = field(default_factory=list)
    #: Those of them that only a library has read or named.
    library_options: list[str] = field(default_factory=list)
    #: The variables whose samples or placeholders did not make it load. They have no part in this report.
    tried: list[str] = field(default_factory=list)
    #: All queues, the default queue first, and those in `task_queues`.
    queues: list[str] = field(default_factory=list)
    declared: list[str] = field(default_factory=list)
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
    has_beat_app: bool = False

    @property
    def failure(self) -> str:
        """The error and its place, on separate lines."""
        return f"{self.error}\n{self.place}".strip()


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
    #: Why the most likely settings module was replaced with the source's default.
    passed_over: str = ""

    @property
    def settings_module(self) -> str:
        """The loaded settings module, or an empty string."""
        return next(iter(self.settings_modules), "")

    @property
    def settings_origin(self) -> str:
        """The option or the file that named the settings module."""
        return self.settings_modules.get(self.settings_module, "")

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
    # Sentry rejects a placeholder, and a sample's value would send a lab's errors to a real project.
    if re.search("SENTRY.*(DSN|URL)", name):
        return ""
    if value := installation.database.value(name, PASSWORD, str(work)):
        return value
    sample = installation.answers.stand_ins.get(name) or evidence.samples.get(name) or next(iter(evidence.variables.get(name, ())), "")
    if sample and not SECRET_VARIABLE.fullmatch(name):
        return sample
    if database.role(name) == "url":
        return f"sqlite:///{work / _marker(name)}"
    if database.role(name) == "engine":
        return "django.db.backends.sqlite3"
    return "1" if re.search("PORT|TIMEOUT", name) else _marker(name) * 3


@cache
def _isolation() -> tuple[str, ...]:
    if not (program := shutil.which(ISOLATE[0], path=os.defpath)):
        return ()
    command = (program, *ISOLATE[1:])
    return () if subprocess.run([*command, "true"], env={}, capture_output=True, check=False).returncode else command  # noqa: S603


def run(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> str:
    """Run a command of the application. Return the last line of its error, or an empty string."""
    status, output = execute(installation, candidate, variables, *command)
    return f"it exited with status {status}: {''.join(output.splitlines()[-1:])}" if status else ""


def execute(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> tuple[int, str]:
    """Run a command of the application without network access, if possible. Return its exit status and its masked output."""
    work = installation.work
    (work / "home").mkdir(exist_ok=True)
    installation.set_import_path(candidate)
    environment = {**variables, "PATH": f"{installation.venv}/bin:{os.defpath}"}
    environment |= {"HOME": str(work / "home"), "TMPDIR": str(work / "home"), "LANG": "C.UTF-8"}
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
        if value and (env_file.is_secret(name, value) or name in installation.answers.secrets):
            text = text.replace(value, "****").replace(repr(value)[1:-1], "****")
    return without_logins(text)


def examine(installation: Installation, candidate: Candidate, variables: Mapping[str, str]) -> Report:
    """Load the application with exactly these variables. A failure is in the report."""
    path = installation.work / "report.json"
    path.unlink(missing_ok=True)
    names = {file.relative_to(candidate.root).parts[0] for file in installation.files if file.is_relative_to(candidate.root)}
    roots = [candidate.root, *(installation.venv.glob("lib/*/site-packages") if installation.is_installed_as_package else ())]
    own = {root / name for root in roots for name in names}
    include = [module for worker in installation.evidence.workers for module in worker.names("--include")]
    options = {"application": str(candidate), "setup": installation.findings.setup, "include": include, "own": [*map(str, own)]}
    sandbox = {"writable": installation.writable, "jit": installation.allows_jit, "watch": installation.watches_environment}
    error = run(installation, candidate, variables, "python", "-P", PROBE, path, json.dumps(options | sandbox))
    report = Report(**json.loads(path.read_text())) if path.exists() else Report(error=error or "it exited during the import")
    installation.written += report.written
    installation.database.examples.update(report.defaults | installation.database.examples)
    error, place, *gaps = (_masked(text, installation) for text in (report.error, report.place, *report.gaps))
    return replace(report, error=error, place=place, gaps=gaps)


def _mentioned(error: str, names: Collection[str]) -> list[str]:
    """Return the variables that an error may mention. SHOP_LOG_LEVEL may also be spelled shop.log-level, logLevel or "log level"."""
    message = error.partition(": ")[2]

    def is_spelled(words: list[str]) -> bool:
        pattern = r"[\W_]{0,2}".join(map(re.escape, filter(None, words)))
        return bool(pattern and re.search(rf"(?i)\b{pattern}\b", message))

    return (
        [name for name in names if name in re.findall(r"\w+", message)]
        or [name for name in names if is_spelled(name.split("_"))]
        or [name for name in names if len(name.partition("_")[2]) > 4 and is_spelled(name.split("_")[1:])]
    )


def _guesses(installation: Installation, report: Report, values: dict[str, str]) -> Iterator[dict[str, str]]:
    """Yield the variables that may cure an error, the most likely first. Each guess is tried, and none is printed as a cause."""
    unset = [name for name in (*report.unset, *installation.answers.stand_ins) if name not in (*values, SETTINGS)]
    unset = [name for name in unset if REDIS_VARIABLE.fullmatch(name) or not env_file.RESERVED.fullmatch(name)]
    mentioned = _mentioned(report.error, [*unset, *values])
    quoted = [name for name, value in values.items() if re.search(f"['\"]{re.escape(value)}['\"]", report.error)]
    quoted += [name for name, value in values.items() if _marker(name) in report.error or (len(value) > 8 and value in report.error)]
    rejected = [name for name in values if name in (*mentioned, *quoted)]
    rejected = rejected or [*values][-1:] * report.error.startswith("ValueError")
    yield {name: _value(name, installation) for name in unset if name in mentioned}
    for placeholder in PLACEHOLDERS:
        yield {name: placeholder for name in rejected if values[name] not in PLACEHOLDERS[PLACEHOLDERS.index(placeholder) :]}
    if MISSING_LIBRARY.search(report.error) or re.match(r"ModuleNotFoundError(?!.*None)", report.error):
        return
    unset = [name for name in unset if DIRECTORY_VARIABLE.fullmatch(name) or READ_ONLY not in report.error]
    # An error such as None.split() names no variable. It usually concerns the last one that was read, or a server that a deploy supplies.
    sampled = [name for name in unset if name in installation.evidence.samples]
    for names in (unset[:1], filter(database.role, unset), filter(REDIS_VARIABLE.fullmatch, unset), sampled):
        yield {name: _value(name, installation) for name in names}


def _is_demanded(name: str, error: str) -> bool:
    """Return whether an error asks for a server, a directory or a key. The inventory supplies these, so a stand-in is no guess."""
    is_supplied = database.role(name) or REDIS_VARIABLE.fullmatch(name) or DIRECTORY_VARIABLE.fullmatch(name) or name.endswith("SECRET_KEY")
    return bool(is_supplied) and (name in error or "None" in error)


def _required(
    installation: Installation, probe: Callable[[dict[str, str]], Report], values: dict[str, str]
) -> tuple[dict[str, str], Report]:
    """Add to the variables until the application loads, and keep only the necessary additions. Return them and their report.

    A placeholder can provoke an error of its own. So if the application never loads, the result is its failure without placeholders.
    """
    known, demanded, report = set(values), dict(values), probe(values)
    for _ in range(MAX_ATTEMPTS):
        attempts = ((values | guess, probe(values | guess)) for guess in _guesses(installation, report, values) if guess and report.error)
        if not (progress := next((attempt for attempt in attempts if attempt[1].failure != report.failure), None)):
            break
        demanded |= {name: value for name, value in progress[0].items() if name not in values and _is_demanded(name, report.error)}
        values, report = progress
    if tried := [name for name, value in values.items() if report.error and demanded.get(name) != value]:
        values = {name: value for name, value in values.items() if name not in tried}
        report = probe(values)
    # A guess can change the error without being needed, and would then replace the application's default.
    for name in [name for name in values if name not in known]:
        without = {other: value for other, value in values.items() if other != name}
        if (attempt := probe(without)).failure == report.failure:
            values, report = without, attempt
    return values, replace(report, tried=tried)


def _turn_off(
    installation: Installation, probe: Callable[[dict[str, str]], Report], mode: str, required: dict[str, str], report: Report
) -> tuple[dict[str, str], dict[str, str], Report]:
    """Return the variable that turns off a mode of SWITCHES, if any does, with the required variables and the report."""
    for name in filter(SWITCHES[mode].fullmatch, (*report.unset, *required) if getattr(report, mode) else ()):
        for value in OFF:
            switch = {name: value}
            # In production mode, the application may require further variables.
            values, attempt = _required(installation, lambda values: probe(values | switch), required)  # noqa: B023
            if not attempt.error and not getattr(attempt, mode):
                return switch, {other: text for other, text in values.items() if other != name}, attempt
    return {}, required, report


def load(installation: Installation, candidate: Candidate) -> Loaded:
    """Load a candidate with its production settings. A failure is in the result."""
    findings, answers = installation.findings, installation.answers
    modules = settings_modules(candidate, findings, installation.evidence, answers)
    loaded = _load(installation, candidate, modules)
    if not modules or loaded.settings_origin.startswith("--") or _has_tasks(installation, loaded):
        return loaded
    # A module named `production` may hold only overrides, which the default module imports.
    for name, origin in default_settings(candidate, findings)[:1]:
        if name != loaded.settings_module and not DEVELOPMENT.search(name):
            other = _load(installation, candidate, {name: origin})
            if _has_tasks(installation, other) and not other.plain.is_debug:
                other.passed_over = f"{loaded.settings_module} was not used: {loaded.plain.failure or 'it lacks the tasks'}."
                return other
    if not loaded.plain.tasks:
        loaded.production.pop(SETTINGS, None)
    return loaded


def _has_tasks(installation: Installation, loaded: Loaded) -> bool:
    """Return whether tasks were registered. Celery's guide for Django puts a sample task beside the instance, which proves nothing."""
    others = installation.findings.task_modules(loaded.candidate.root, but=loaded.candidate.file)
    return bool(loaded.plain.tasks) and (not others or not others.isdisjoint(loaded.plain.modules))


def _load(installation: Installation, candidate: Candidate, modules: dict[str, str]) -> Loaded:
    evidence, given = installation.evidence, installation.answers.variables
    selectors = {name: values for name, values in evidence.variables.items() if SELECTOR.fullmatch(name) and not name.startswith("NODE_")}
    production = {name: value for name, values in selectors.items() for value in values if PRODUCTION.search(value) and "/" not in value}
    production |= shared_variables(evidence.commands)
    production = {name: value for name, value in production.items() if name not in (*given, SETTINGS)}
    module = next(iter(modules), "")
    if module and module != given.get(SETTINGS) and not has_own_settings(candidate, installation.findings, module):
        production[SETTINGS] = module
    if installation.failure:
        return Loaded(candidate, Report(error=installation.failure.text), Report(), settings_modules=modules, production=production)

    def probe(values: dict[str, str]) -> Report:
        return examine(installation, candidate, values | given | production)

    installation.announce(f"Loading {candidate}")
    required, plain = _required(installation, probe, {})
    if plain.error and installation.watches_environment:
        installation.watches_environment = False
        if (unwatched := probe(required)).error:
            installation.watches_environment = True
        else:
            installation.undecided.append(f"Inspection: init could not record the variables that the application reads ({plain.error}).")
            plain = unwatched
    for mode in SWITCHES:
        switch, required, plain = _turn_off(installation, probe, mode, required, plain)
        production |= switch
    # The database's variables are often optional, and setting one makes the application read the next.
    servers: dict[str, str] = {}
    while not plain.error and not any(database.role(name) in ("url", "host") for name in given):
        names = (*plain.unset, *installation.answers.stand_ins)
        more = {name: _value(name, installation) for name in names if installation.database.value(name, PASSWORD, "")}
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
