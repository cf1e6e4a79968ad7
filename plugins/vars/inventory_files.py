"""Vars plugin `inventory_files`: errors in variables name file and line, and never show the text, which may hold a secret."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import jinja2
from ansible import context

# What errors and warnings show of a file: internal to ansible-core 2.19.
from ansible._internal._datatag._tags import Origin
from ansible.errors import AnsibleError
from ansible.plugins.vars import host_group_vars
from ansible.template import is_trusted_as_template
from ansible_collections.celery_platform.stack.plugins.action.check_inventory import texts_in, used_variables
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths, scope

DOCUMENTATION = r"""
name: inventory_files
author: Celery Platform
short_description: Report errors in group_vars and host_vars by file and line, without their text
description:
  - It sets no variables. ansible.builtin.host_group_vars loads them, but reports only the first line of an error.
  - The collection's playbooks load it. It does nothing when you run a playbook of your own.
"""

EXAMPLES = r"""
# ansible-playbook -i inventory celery_platform.stack.site
"""


def unusual_space(source: Any) -> str:
    """Return a hint at the first space that YAML does not recognize in the file that an error names; '' if there is none."""
    origin = source if isinstance(source, Origin) else Origin.get_tag(source)
    if origin and origin.path and Path(origin.path).is_file():
        for number, line in enumerate(Path(origin.path).read_text(errors="replace").split("\n"), 1):
            if found := re.search(r"(?:^|:|-) *([^\S\x00-\x7f])", line):
                return f" Line {number} has the character U+{ord(found[1]):04X}, which looks like a space: replace it with a plain one."
    return ""


class VarsModule(host_group_vars.VarsModule):
    """Reads each file before the built-in plugin does."""

    REQUIRES_ENABLED = False

    def __init__(self) -> None:
        super().__init__()
        self._active = scope.runs_own_playbooks()
        # No task of ours could tell: the first ones are those that are left out.
        if context.CLIARGS.get("start_at_task") and self._active:
            raise AnsibleError(
                "--start-at-task is not supported, because later tasks depend on earlier ones. Select a role with a tag instead, such as "
                "--tags redis."
            )
        self._read: set[tuple[str, Any]] = set()

    def get_vars(self, loader: Any, path: str, entities: Any, cache: bool = True) -> dict[str, Any]:
        """Return nothing.

        Raises:
            AnsibleError: if a file of these hosts or groups is no YAML, or a text in it is no template, with file and line.
        """
        for entity in entities if self._active else ():
            if (path, entity) not in self._read:
                self._judge(self._variables(loader, path, entity))
                self._read.add((path, entity))
        return {}

    def _variables(self, loader: Any, path: str, entity: Any) -> dict[str, Any]:
        try:
            return dict(super().get_vars(loader, path, [entity]))
        except AnsibleError as error:
            cause = error.__context__ if isinstance(error.__context__, AnsibleError) else error
            # A value that begins with ! or * is a tag or an alias to YAML.
            text = re.sub(r"\b(tag|alias|handle) '.*'", r"\1", str(cause))
            if "vault secrets" in text:
                text += " Pass the vault password with --ask-vault-pass or --vault-id NAME@FILE."
                text += "" if paths.INSTALLED else " With make, use ARGS=--ask-vault-pass."
            raise AnsibleError(text + unusual_space(cause.obj), obj=cause.obj) from None

    @staticmethod
    def _judge(variables: dict[str, Any]) -> None:
        used = used_variables(variables)
        for name, value in variables.items():
            if not name.startswith("vault_") and name not in used:
                continue
            for text in texts_in(value):
                if is_trusted_as_template(text) and re.search("{[{%#]", text):
                    try:
                        jinja2.Environment(autoescape=True).parse(text)
                    except jinja2.TemplateSyntaxError:
                        # Jinja's own message quotes the text.
                        what = (
                            f"{name} is not a valid Jinja template. If it contains a literal "
                            f"{{{{, {{% or {{#, write !unsafe before the value."
                        )
                        raise AnsibleError(what, obj=text) from None
