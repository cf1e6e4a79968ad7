"""Find the templates, task files and Python classes that read a setting, for the column "Used in" of docs/reference/settings.md."""

from __future__ import annotations

import ast
import functools
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[1]
#: The files that act on settings, most direct first. `init` and `scenario` only write them.
TASKS = ("roles/*/templates/**/*", "roles/*/tasks/*.yml", "playbooks/**/*.yml")
VARIABLES = ("roles/*/vars/**/*.yml", "roles/*/defaults/main.yml", "roles/site/defaults/main/site.yml")
PYTHON = ("plugins/plugin_utils/model/**/*.py", "plugins/plugin_utils/**/*.py", "plugins/action/*.py", "plugins/lookup/*.py")
NOT_READERS = re.compile(r"/(inspection|scenario|files|check_settings|foreign_variables|registry|settings_record|variable_names)\b")
RUNTIME = "runtime/src/celery_platform/**/*.py"
#: The number of places that are shown.
SHOWN = 3


@dataclass(frozen=True)
class Place:
    """A file, or a class in a Python file, with the words that it contains."""

    path: str
    title: str
    words: frozenset[str]
    #: Patterns for the names that it composes, as in f"{broker}_port".
    composed: tuple[str, ...] = ()

    def link(self) -> str:
        """Return a Markdown link for a page in docs/reference."""
        return f"[{self.title}](../../{self.path})"


def _files(*patterns: str) -> Iterator[Path]:
    paths = dict.fromkeys(path for pattern in patterns for path in sorted(ROOT.glob(pattern)) if path.is_file())
    return (path for path in paths if not NOT_READERS.search(f"/{path.relative_to(ROOT).with_suffix('')}") or "/model/" in str(path))


def _ansible_place(path: Path) -> Place:
    # Comments, and the definitions of defaults, read nothing.
    text = re.sub(r"(?ms)^\s*#.*?$|\{#.*?#\}|^\w+:", "", path.read_text())
    parts = path.relative_to(ROOT).parts
    return Place("/".join(parts), f"{parts[1]}/{path.name}" if parts[0] == "roles" else path.name, frozenset(re.findall(r"\w+", text)))


def _python_places(path: Path, as_attributes: bool = False) -> Iterator[Place]:
    body = ast.parse(path.read_text()).body
    scopes: dict[str, list[ast.stmt]] = {node.name: [node] for node in body if isinstance(node, ast.ClassDef)}
    scopes[path.name] = [node for node in body if not isinstance(node, ast.ClassDef)]
    for title, statements in scopes.items():
        nodes = [node for statement in statements for node in ast.walk(statement)]
        if as_attributes:
            words = {node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value).endswith("settings")}
        else:
            words = {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}
        texts = (node.values for node in nodes if isinstance(node, ast.JoinedStr))
        names = ("".join(str(part.value) if isinstance(part, ast.Constant) else "*" for part in parts) for parts in texts)
        composed = tuple(name.replace("*", r"(\w+)") for name in names if re.fullmatch(r"[a-z_*]*[a-z][a-z_*]*", name) and "_" in name)
        yield Place(str(path.relative_to(ROOT)), title, frozenset(words), composed)


@functools.cache
def _collection() -> list[Place]:
    python = [place for path in _files(*PYTHON) for place in _python_places(path)]
    return [*map(_ansible_place, _files(*TASKS)), *python, *map(_ansible_place, _files(*VARIABLES))]


@functools.cache
def _model_names() -> set[str]:
    """Return the strings and the fields of the model, from which it can compose a name."""
    return {word for path in _files(PYTHON[0]) for pair in re.findall(r'(?m)"(\w+)"|^    (\w+): ', path.read_text()) for word in pair}


@functools.cache
def _runtime(as_attributes: bool) -> list[Place]:
    paths = (path for path in sorted(ROOT.glob(RUNTIME)) if as_attributes or path.parent.name != "settings")
    return [place for path in paths for place in _python_places(path, as_attributes)]


def _composes(place: Place, name: str) -> bool:
    return any((found := re.fullmatch(pattern, name)) and _model_names().issuperset(found.groups()) for pattern in place.composed)


def _rules(role: str, name: str) -> list[Place]:
    """Return a role's rules if they use a variable to judge something else. Validating it is no use."""
    path = ROOT / "roles" / role / "meta/rules.yml"
    is_validated = not path.exists() or re.search(rf"variable: {name}\b", path.read_text())
    return [] if is_validated or name not in (place := _ansible_place(path)).words else [place]


def of_variable(role: str, name: str) -> list[Place]:
    """Return the places that read a role's variable, those of its own role and of the model first."""
    found = [place for place in _collection() if name in place.words]
    found = found or [place for place in _collection() if _composes(place, name)] or _rules(role, name)
    return sorted(found, key=lambda place: not place.path.startswith((f"roles/{role}/t", "plugins/plugin_utils/model/")))[:SHOWN]


def of_runtime_setting(name: str) -> list[Place]:
    """Return the places in the runtime package that read a setting, or else those that name it."""
    attributes, names = ([place for place in _runtime(as_attributes) if name in place.words] for as_attributes in (True, False))
    return (attributes or names)[:SHOWN]
