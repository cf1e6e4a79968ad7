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
from ..inventories import env_file
from ..inventories.database_variables import database_role, is_about_database
from .commands import SETTINGS
from .database import LOOPBACK, has_address, lab_login
from .entry_points import has_own_settings, settings_modules
from .installation import Installation
from .search import Candidate
from .workers import shared_variables

PROBE = Path(__file__).with_name("probe.py")
#: Seconds that one attempt to load the application may take.
TIMEOUT = 180
MAX_VARIABLES = 100
#: Runs a command without network access, so that the application reaches no database or broker on this machine.
ISOLATE = ("unshare", "--map-root-user", "--net")
REDIS_VARIABLE = re.compile(
    r"(?!(USE|ENABLE|DISABLE|NO)_)(\w+_)?(BROKER|CELERY_+BACKEND|RESULT_BACKEND|REDIS|CACHE|\w*AMQP)(_+(URL|URI|DSN|LOCATION))?|REDIS_\w+_URL"
)
DIRECTORY_VARIABLE = re.compile(r"(\w+_)?(?P<kind>DATA|MEDIA|STATIC|LOGS?)(_+(DIR|ROOT|PATH))?")
SECRET_VARIABLE = re.compile(r"(\w+_)?SECRET(_+KEY)?")
#: The tests for the variables to which the inventory gives a value.
SUPPLIED = (database_role, REDIS_VARIABLE.fullmatch, DIRECTORY_VARIABLE.fullmatch, SECRET_VARIABLE.fullmatch)
READ_ONLY = "Read-only file system"
PASSWORD = "only-for-the-inspection"  # noqa: S105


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
    #: All queues, the default queue first, and those in `task_queues`.
    queues: list[str] = field(default_factory=list)
    declared: list[str] = field(default_factory=list)
    has_router: bool = False
    #: Each task's module by name, the task of each periodic entry, and all imported modules.
    tasks: dict[str, str] = field(default_factory=dict)
    schedule: list[str] = field(default_factory=list)
    modules: list[str] = field(default_factory=list)
    #: The imported files of the application's own code.
    files: list[str] = field(default_factory=list)
    #: The tasks that it sends while it loads.
    sent: list[str] = field(default_factory=list)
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
    #: The `name`, `user` and `password` of Django's default database.
    database_login: dict[str, str] = field(default_factory=dict)
    caches: list[str] = field(default_factory=list)
    secret_key: str = ""
    has_beat_app: bool = False
    has_migrations: bool = False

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
    if database_role(name) == "url":
        return f"sqlite:///{work / _marker(name)}"
    if database_role(name) == "engine":
        return "django.db.backends.sqlite3"
    if env_file.SECRET_NAME.search(name):
        return _marker(name) * 3
    return "https://placeholder.invalid" if name.endswith(("_URL", "_URI")) else "1"


@cache
def _isolation() -> tuple[str, ...]:
    if not (program := shutil.which(ISOLATE[0], path=os.defpath)):
        return ()
    command = (program, *ISOLATE[1:])
    return () if subprocess.run([*command, "true"], env={}, capture_output=True, check=False).returncode else command  # noqa: S603


def is_isolated(installation: Installation) -> bool:
    """Return whether the application's commands run without a network."""
    return not installation.answers.network and bool(_isolation())


def run(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> str:
    """Run a command of the application. Return the last line of its error, or an empty string."""
    status, output = execute(installation, candidate, variables, *command)
    return f"it exited with status {status}: {''.join(output.splitlines()[-1:])}" if status else ""


def execute(installation: Installation, candidate: Candidate, variables: Mapping[str, str], *command: str | Path) -> tuple[int, str]:
    """Run a command of the application, if possible without a network. Return its exit status and its masked output."""
    installation.create_state_directories()
    installation.set_import_path(candidate)
    environment = {**variables, "PATH": f"{installation.venv}/bin:{os.defpath}"}
    environment |= {"HOME": str(installation.home), "TMPDIR": str(installation.home), "LANG": "C.UTF-8"}
    try:
        done = subprocess.run(  # noqa: S603
            [*(_isolation() if is_isolated(installation) else ()), *command],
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
    sandbox = {"writable": installation.writable, "jit": installation.allows_jit}
    error = run(installation, candidate, variables, "python", "-P", PROBE, path, json.dumps(options | sandbox))
    report = Report(**json.loads(path.read_text())) if path.exists() else Report(error=error or "it exited during the import")
    installation.written += report.written
    installation.database.examples.update(report.defaults | installation.database.examples)
    error, place, *gaps = (_masked(text, installation) for text in (report.error, report.place, *report.gaps))
    return replace(report, error=error, place=place, gaps=gaps)


def _missing(installation: Installation, report: Report, values: dict[str, str]) -> Iterator[list[str]]:
    """Yield groups of unset variables that may cause an error: those that it names, then those that the inventory will supply."""
    unset = [name for name in (*report.unset, *installation.answers.stand_ins) if name not in (*values, SETTINGS)]
    unset = [name for name in unset if REDIS_VARIABLE.fullmatch(name) or not env_file.RESERVED.fullmatch(name)]
    words = re.findall(r"\w+", report.error.partition(": ")[2].upper())
    # pydantic names a field without the prefix of its variable.
    yield [name for name in unset if name in words] or [name for name in unset if name.partition("_")[2] in words]
    if READ_ONLY in report.error:
        yield list(filter(DIRECTORY_VARIABLE.fullmatch, unset))
    elif not re.match("(OSError|ImportError|ModuleNotFoundError)", report.error):
        yield from (list(filter(is_supplied, unset)) for is_supplied in SUPPLIED)


def _required(
    installation: Installation, probe: Callable[[dict[str, str]], Report], values: dict[str, str]
) -> tuple[dict[str, str], Report]:
    """Add variables as long as that takes the application further. Return the necessary ones, and the report with exactly those."""
    known, report = set(values), probe(values)
    while report.error and len(values) < MAX_VARIABLES:
        for names in filter(None, _missing(installation, report, values)):
            more = values | {name: _value(name, installation) for name in names}
            attempt = probe(more)
            # A refused write may be unrelated to these variables, so a new error that names one is the guess's own fault.
            is_provoked = READ_ONLY in report.error and any(name in attempt.failure for name in names)
            if attempt.failure != report.failure and not is_provoked:
                values, report = more, attempt
                break
        else:
            break
    if report.error:
        # The inventory gets no placeholder that has not worked, so the error must be the one without them.
        values = {name: value for name, value in values.items() if name in known or any(is_supplied(name) for is_supplied in SUPPLIED)}
        report = probe(values)
    # An unnecessary variable would replace the application's default.
    for name in [name for name in values if name not in known]:
        without = {other: value for other, value in values.items() if other != name}
        if (attempt := probe(without)).failure == report.failure:
            values, report = without, attempt
    return values, report


def _login_variables(
    installation: Installation, probe: Callable[[dict[str, str]], Report], values: dict[str, str], report: Report
) -> dict[str, str]:
    """Find the variables for those parts of Django's database login that `values` have not reached. Return them with their values."""
    found = installation.database
    lacking = [role for role, value in report.database_login.items() if value != lab_login(PASSWORD)[role]]
    for name in [name for name in (*values, *report.unset) if is_about_database(name) and not found.role(name)]:
        if not lacking:
            break
        login = probe(values | {name: _marker(name)}).database_login
        if role := next((role for role in lacking if login.get(role) == _marker(name)), ""):
            found.learned[name] = role
            lacking.remove(role)
    return {name: _value(name, installation) for name in found.learned}


def load(installation: Installation, candidate: Candidate) -> Loaded:
    """Load a candidate with its most likely settings module. A failure is in the result."""
    evidence, given = installation.evidence, installation.answers.variables
    modules = settings_modules(candidate, installation.findings, evidence, installation.answers)
    production = {name: value for name, value in shared_variables(evidence.commands).items() if name not in (*given, SETTINGS)}
    module = next(iter(modules), "")
    if module and module != given.get(SETTINGS) and not has_own_settings(candidate, installation.findings, module):
        production[SETTINGS] = module
    # A guessed module is written to the inventory only if it loads tasks.
    certain = {name: value for name, value in production.items() if name != SETTINGS or modules[module].startswith("--")}
    if installation.failure:
        return Loaded(candidate, Report(error=installation.failure.text), Report(), settings_modules=modules, production=certain)

    def probe(values: dict[str, str]) -> Report:
        return examine(installation, candidate, values | given | production)

    installation.announce(f"Loading {candidate}")
    required, plain = _required(installation, probe, {})
    # The database's variables are often optional, and setting one makes the application read the next.
    servers: dict[str, str] = {}
    while not plain.error and not has_address(given):
        names = (*plain.unset, *installation.answers.stand_ins)
        more = {name: _value(name, installation) for name in names if installation.database.value(name, PASSWORD, "")}
        if more.keys() <= servers.keys() or (attempt := _required(installation, probe, required | servers | more))[1].error:
            break
        servers |= more
        required, plain = {name: value for name, value in attempt[0].items() if name not in servers}, attempt[1]
    if installation.database.kind == "postgresql" and plain.database_host in LOOPBACK and not has_address(given):
        servers |= _login_variables(installation, probe, required | servers, plain)
        plain = probe(required | servers) if installation.database.learned else plain
    kinds = (REDIS_VARIABLE, DIRECTORY_VARIABLE, SECRET_VARIABLE)
    optional = {name: _value(name, installation) for name in plain.unset if any(kind.fullmatch(name) for kind in kinds)}
    marked = probe(required | servers | optional) if optional and not plain.error else plain
    if marked.error:
        marked, optional = plain, {}
    variables = required | servers | optional | given | production
    return Loaded(candidate, plain, marked, [*required], [*required, *optional], modules, production if plain.tasks else certain, variables)
