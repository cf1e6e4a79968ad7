"""The Python names in the plugins, and in their shared code.

They are recorded from the source, because the releases before 0.3.0 were not a collection that could be imported.
"""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

from runtime_api import defined_names, has_python_name

PLUGINS = "ansible_collections.celery_platform.stack.plugins"
DOCUMENTATION = ("DOCUMENTATION", "EXAMPLES", "RETURN")


def _parameters(node: ast.stmt, is_method: bool = False) -> str:
    """Return the parameters of a function without types, and with `...` for each default. '' for a decorated method."""
    if not isinstance(node, ast.FunctionDef) or (is_method and node.decorator_list):
        return ""
    arguments = node.args
    for argument in ast.walk(arguments):
        if isinstance(argument, ast.arg):
            argument.annotation = None
    arguments.defaults = [ast.Constant(...) for _ in arguments.defaults]
    arguments.kw_defaults = [default and ast.Constant(...) for default in arguments.kw_defaults]
    return f"({ast.unparse(arguments)})"


def _names_in(file: Path) -> Iterator[str]:
    module = ".".join(file.with_suffix("").parts[1:])
    yield module
    for name, node in defined_names(ast.parse(file.read_text()).body):
        if name in DOCUMENTATION:
            continue
        yield f"{module}:{name}{_parameters(node)}"
        for member, definition in defined_names(node.body) if isinstance(node, ast.ClassDef) else ():
            yield f"{module}:{name}.{member}{_parameters(definition, is_method=True)}"


def names() -> Iterator[tuple[str, str]]:
    """Yield the kind and name of each file and name of the tree in the current directory.

    Up to 0.3.0, these are the shared code's. Later shared code is private, and the public plugins' own names are recorded instead.
    """
    if Path("plugins/module_utils/released").exists():
        files = [file for file in Path("plugins").glob("*/[!_]*.py") if not file.parent.name.endswith("_utils")]
    else:
        files = [file for file in Path("plugins").glob("*_utils/**/*.py") if file.name != "__init__.py"]
    yield from (("plugin-code", name) for file in files for name in _names_in(file))


CHECKS = {"plugin-code": lambda entry: has_python_name(f"{PLUGINS}.{entry}")}
