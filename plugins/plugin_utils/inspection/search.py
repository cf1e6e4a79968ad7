"""Searches an application's files without running them."""

from __future__ import annotations

import ast
import re
import warnings
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

#: Directories whose code is not part of the running application.
IGNORED = {"tests", "test", "testing", "docs", "examples", "example_dags", "migrations"}
#: Only files that contain one of these are parsed.
RELEVANT = re.compile(r"(?i)celery|queue\s*=|def setup\(|execute_from_command_line|DJANGO_SETTINGS_MODULE")
REMOTE_CONTROL = re.compile(r"\bcontrol\.(inspect|revoke|terminate)\b|\bAsyncResult\([^\n]*\)\.revoke\(|\b\w*(task|result)\.revoke\(")
SETTINGS_MODULE = re.compile(r"""setdefault\(\s*["']DJANGO_SETTINGS_MODULE["'],\s*["']([\w.]+)""")
#: Matches the names of settings modules and extras that are not meant for production.
DEVELOPMENT = re.compile(r"(?i)(^|[._-])(dev|develop|development|devdocs|local|tests?|testing|docs?|lint|ci)($|[._-])")
SENDING_METHODS = {"apply_async", "send_task", "set", "signature", "subtask"}


@dataclass(frozen=True)
class Candidate:
    """A name that may lead to the Celery application."""

    module: str
    attribute: str
    #: The directory from which the module can be imported.
    root: Path
    is_factory: bool = False

    def __str__(self) -> str:
        """Return it in the form that `celery -A` accepts."""
        return f"{self.module}:{self.attribute}"


@dataclass
class Findings:
    """The result of a search."""

    #: The most likely first.
    candidates: list[Candidate] = field(default_factory=list)
    #: A function that replaces `django.setup()`, as `module:function`.
    setup: str = ""
    #: The modules that run Django's management commands.
    management_modules: list[str] = field(default_factory=list)
    #: The defaults that the source gives DJANGO_SETTINGS_MODULE, the most likely one for production first.
    settings_modules: list[str] = field(default_factory=list)
    queues: set[str] = field(default_factory=set)
    #: The modules that inspect workers or revoke tasks.
    remote_control: list[str] = field(default_factory=list)

    @property
    def settings_module(self) -> str:
        """Django's settings module, or '' if the source names none."""
        return next(iter(self.settings_modules), "")


def search(files: Iterable[Path], top: Path) -> Findings:
    """Search Python files, which are below `top`."""
    found = Findings()
    for file in sorted(files):
        if IGNORED & set(file.relative_to(top).parts) or file.name.startswith(("test_", "tests.", "conftest")):
            continue
        text = file.read_text(errors="replace")
        root, module = _module_of(file)
        if not all(part.isidentifier() for part in module.split(".")):
            continue
        if REMOTE_CONTROL.search(text):
            found.remote_control.append(module)
        if not RELEVANT.search(text):
            continue
        if "execute_from_command_line(" in text:
            found.management_modules.append(module)
        for name in SETTINGS_MODULE.findall(text):
            found.settings_modules.insert(0 if module == "manage" else len(found.settings_modules), name)
        body = _statements(text)
        found.candidates += [Candidate(module, name, root, is_factory) for name, is_factory in _applications(body)]
        found.queues |= {queue for statement in body for queue in _queues(statement)}
        if "." not in module and any(node.name == "setup" and "django.setup()" in ast.unparse(node) for node in _functions(body)):
            found.setup = f"{module}:setup"
    found.settings_modules = sorted(dict.fromkeys(found.settings_modules), key=lambda name: bool(DEVELOPMENT.search(name)))
    found.candidates.sort(key=lambda one: (one.is_factory, "celery" not in one.module, one.module.count(".")))
    return found


def _module_of(file: Path) -> tuple[Path, str]:
    packages = next((parent for parent in file.parents if parent.name == "site-packages"), None)
    root = packages or next(parent for parent in file.parents if not (parent / "__init__.py").exists())
    return root, ".".join(file.relative_to(root).with_suffix("").parts).removesuffix(".__init__")


def _statements(text: str) -> list[ast.stmt]:
    """Return a module's top-level statements. Of a module for a newer Python, those that this one can parse."""
    with warnings.catch_warnings(action="ignore"):
        try:
            return ast.parse(text).body
        except (SyntaxError, ValueError):
            parts = re.split(r"(?m)^(?=[A-Za-z_])", text)
            return [statement for part in parts if len(parts) > 2 for statement in _statements(part)]


def _functions(body: Iterable[ast.stmt]) -> Iterator[ast.FunctionDef]:
    """Yield the functions that can be called without arguments."""
    for node in body:
        if isinstance(node, ast.FunctionDef) and len(node.args.posonlyargs) + len(node.args.args) == len(node.args.defaults):
            yield node


def _called(node: ast.AST) -> set[str]:
    return {ast.unparse(call.func).rpartition(".")[2] for call in ast.walk(node) if isinstance(call, ast.Call)}


def _applications(body: list[ast.stmt]) -> Iterator[tuple[str, bool]]:
    """Yield the names that hold or return a Celery application, each with whether it is a factory."""
    classes = {node.name for node in body if isinstance(node, ast.ClassDef) and any("Celery" in ast.unparse(base) for base in node.bases)}
    makers = {"Celery", *classes}
    # Twice, for a factory that calls another, as in Flask's documentation.
    for _ in range(2):
        makers |= {node.name for node in body if isinstance(node, ast.FunctionDef) and _called(node) & makers}
    for node in body:
        if isinstance(node, ast.Assign | ast.AnnAssign) and node.value:
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            is_celery = _called(node.value) & makers or ast.unparse(node.value).endswith(".extensions['celery']")
            if isinstance(target, ast.Name) and is_celery:
                yield target.id, False
    yield from ((node.name, True) for node in _functions(body) if node.name in makers and not node.name.startswith("_"))


def _queues(statement: ast.stmt) -> Iterator[str]:
    for node in ast.walk(statement):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Attribute) and node.func.attr in SENDING_METHODS:
            for keyword in node.keywords:
                if keyword.arg == "queue" and isinstance(keyword.value, ast.Constant) and isinstance(keyword.value.value, str):
                    yield keyword.value.value
