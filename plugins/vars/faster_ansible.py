"""Vars plugin `faster_ansible`: Ansible does once what it would do again and again for each variable, template, module and play."""

from __future__ import annotations

import datetime
import functools
import io
import itertools
import operator
import zipfile
from collections.abc import Iterator
from typing import Any

# Internal to ansible-core 2.19, as is what is replaced below.
from ansible._internal._ansiballz._builder import ExtensionManager
from ansible._internal._templating import _jinja_bits
from ansible._internal._templating._utils import TemplateContext
from ansible.executor import module_common
from ansible.module_utils._internal._datatag import _AnsibleTaggedStr
from ansible.plugins.vars import BaseVarsPlugin

DOCUMENTATION = r"""
name: faster_ansible
short_description: Speed up playbook runs
description:
  - It sets no variables.
  - Ansible copies a role's variables, and the metadata of each string in them, for every play that uses the role (C(load_from_file) in
    ansible/parsing/dataloader.py), although neither can change. For site.yml, that took 4.5 of 7.2 seconds.
  - Ansible recompiles a variable's template each time that it is referenced. That took a sixth of a run without changes.
  - It also renders a variable again for each reference. For variables that build on each other, such as addresses, URLs and settings, that
    takes seconds per host instead of milliseconds.
  - For each module, it parses the 50 files that all modules import, to find their imports. That took a sixth of a run without changes on
    one host.
"""


def share_texts() -> None:
    """Let a text be the copy of itself."""
    _AnsibleTaggedStr.__deepcopy__ = lambda text, _: text


def keep_compiled_templates() -> None:
    """Compile each text once in a process, for each way in which it can be read."""
    compile_anew = _jinja_bits.AnsibleEnvironment.compile
    kept: dict[tuple[Any, ...], Any] = {}

    def compile_once(environment: Any, source: Any, *arguments: Any) -> Any:
        if not isinstance(source, str):
            return compile_anew(environment, source, *arguments)
        compiling = _jinja_bits._TemplateCompileContext.current(optional=True)
        syntax = [getattr(environment, name) for name in _jinja_bits._TEMPLATE_OVERRIDE_FIELD_NAMES]
        key = (str(source), *arguments, *syntax, compiling and compiling.escape_backslashes)
        if key not in kept:
            kept[key] = compile_anew(environment, source, *arguments)
        return kept[key]

    _jinja_bits.AnsibleEnvironment.compile = compile_once


def keep_rendered_variables() -> None:
    """Render a variable once for a templar, which a task has one of, as long as none of its variables is set anew.

    So a variable that is random, or tells the time, is the same wherever a task names it.
    """
    wrap_anew = _jinja_bits._flatten_and_lazify_vars

    def wrap_once(variables: Any) -> Iterator[Any]:
        if type(variables) is not dict:
            yield from wrap_anew(variables)
            return
        templar = TemplateContext.current().templar
        # Copies of a templar have the attributes of the first one.
        kept = templar.__dict__.setdefault("_kept_variables", {})
        known, parts, wrapped = kept.get((id(templar), id(variables)), (None, [], []))
        unchanged = map(operator.is_, parts, itertools.chain(variables, variables.values()))
        if known is not variables or len(parts) != 2 * len(variables) or not all(unchanged):
            wrapped = list(wrap_anew(variables))
            kept[id(templar), id(variables)] = variables, [*variables, *variables.values()], wrapped
        yield from wrapped

    _jinja_bits._flatten_and_lazify_vars = wrap_once


def keep_parsed_modules() -> None:
    """Parse each file that modules import once in a process, and those of all modules now, before Ansible forks one for each task."""
    module_common._compile_module_ast = functools.cache(module_common._compile_module_ast)
    now = datetime.datetime.now(datetime.UTC)
    with zipfile.ZipFile(io.BytesIO(), "w") as payload:
        module_common.recursive_finder("any", "ansible.modules.any", b"", payload, now, ExtensionManager())


share_texts()
keep_compiled_templates()
keep_rendered_variables()
keep_parsed_modules()


class VarsModule(BaseVarsPlugin):  # type: ignore[misc]
    """Is loaded before the first playbook."""

    REQUIRES_ENABLED = False
    # Or else Ansible loads it, and reads what is written above, each time that it asks for variables.
    is_stateless = True

    def get_vars(self, loader: Any, path: str, entities: Any, cache: bool = True) -> dict[str, Any]:
        """Return nothing."""
        return {}
