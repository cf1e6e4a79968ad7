"""Action plugin `_inspect_application`. Its documentation is in modules/_inspect_application.py."""

from __future__ import annotations

import json
import os
import tempfile
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.parsing.vault import VaultLib
from ansible.plugins.action import ActionBase
from ansible_collections.celery_platform.stack.plugins.action import generate_secrets
from ansible_collections.celery_platform.stack.plugins.module_utils.builds.requirements_file import BadRequirements
from ansible_collections.celery_platform.stack.plugins.modules.celery_release import DOTENV
from ansible_collections.celery_platform.stack.plugins.plugin_utils import paths
from ansible_collections.celery_platform.stack.plugins.plugin_utils.cli.project import NESTED
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection import entry_points, env_file, installation, inventory
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.proposal import Proposal, propose
from ansible_collections.celery_platform.stack.plugins.plugin_utils.inspection.questions import (
    Answers,
    InspectionError,
    Question,
    printable,
)

ANSWERS = ("application", "settings", "requirements")
ARGUMENTS: dict[str, dict[str, Any]] = {
    **{name: {"type": "str"} for name in ("source", "proposal", *ANSWERS)},
    **{name: {"type": "path"} for name in ("inventory", "project", "repository", "env_file", "questions")},
    "single_host": {"type": "bool", "default": True},
}


def inspect(source: str, answers: Answers, earlier: dict[str, Any], *, single_host: bool) -> Proposal:
    """Inspect a source. The `earlier` answers, by option, apply only where a question comes up again."""
    try:
        with tempfile.TemporaryDirectory(prefix="celery-inspect-") as work:
            found = propose(installation.install(source, Path(work).resolve(), answers), single_host=single_host)
    except Question as question:
        found = Proposal(questions=[question])
    if again := {
        one.option: earlier[one.option] for one in found.questions if earlier.get(one.option) and not getattr(answers, one.option)
    }:
        return inspect(source, replace(answers, **again), earlier, single_host=single_host)
    return found


def source_setting(source: str, project: Path, folder: Path | None) -> str:
    """Return `celery_app_source` for the inventory in `folder`. A relative `source` starts at the current directory."""
    path = Path(source).expanduser()
    if not path.is_dir():
        return source
    # A workspace's root may be above the project's parent.
    is_nested = project.name == NESTED and (path.resolve().is_relative_to(project.parent) or project.is_relative_to(path.resolve()))
    if path.is_absolute() and not is_nested:
        return source
    relative = os.path.relpath(path.resolve() if is_nested else path, project)
    # A clone looks for relative paths in its own directory first, and its command ignores the project's ansible.cfg.
    is_shadowed = not paths.INSTALLED and project != paths.ROOT and ((paths.ROOT / relative).exists() or project != paths.user_directory())
    if folder and folder.is_relative_to(project) and (is_nested or is_shadowed):
        return "{{ inventory_dir }}/" + os.path.relpath(project / relative, folder)
    return os.path.abspath(path) if is_shadowed else relative


class ActionModule(ActionBase):
    """Run `_inspect_application` on the controller."""

    _requires_connection = False
    _supports_check_mode = True
    TRANSFERS_FILES = False

    def run(self, tmp: str | None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Inspect an application, or write the result of an inspection into an inventory."""
        result: dict[str, Any] = super().run(tmp, task_vars)
        _, arguments = self.validate_argument_spec(ARGUMENTS, required_by={"proposal": "inventory"})
        try:
            variables = env_file.read(Path(arguments["env_file"])) if arguments["env_file"] else {}
            if not arguments["proposal"]:
                return result | self._inspect(arguments, variables)
            if not self._task.check_mode:
                self._write(Proposal(**json.loads(arguments["proposal"])), Path(arguments["inventory"]), variables)
        except (InspectionError, BadRequirements, OSError) as error:
            raise AnsibleActionFail(str(error)) from None
        return result | {"changed": True}

    def _inspect(self, arguments: dict[str, Any], variables: dict[str, str]) -> dict[str, Any]:
        project = Path(arguments["project"] or Path.cwd())
        source = arguments["source"] or (os.path.relpath(arguments["repository"]) if arguments["repository"] else "")
        given = {name: str(arguments[name] or "") for name in ANSWERS}
        if not source:
            if variables or any(given.values()):
                raise InspectionError("No application was found in this directory. Name it with --source.")
            return {}
        for name in ("application", "settings"):
            if given[name] and not entry_points.APPLICATION.fullmatch(given[name]):
                raise InspectionError(f"--{name} must name a Python module, not {given[name][:80]!r}.")
        folder = Path(os.path.abspath(arguments["inventory"])) if arguments["inventory"] else None
        current = self._settings(folder) if folder else {}
        environment = current.get("celery_app_environment")
        known = {name: str(value) for name, value in environment.items() if "{" not in str(value)} if isinstance(environment, dict) else {}
        earlier = {name: current.get(f"celery_app_{name}") for name in ANSWERS} | {"settings": known.pop(entry_points.SETTINGS, "")}
        # The hosts' paths must not be created on this machine.
        known = {name: value for name, value in known.items() if not value.startswith("/")}
        found = inspect(str(source), Answers(**given, variables=known | variables), earlier, single_host=arguments["single_host"])
        if found.questions and arguments["questions"]:
            questions = [asdict(one) | {"problem": printable(one.problem), "text": str(one)} for one in found.questions]
            Path(arguments["questions"]).write_text(json.dumps({"summary": found.summary, "questions": questions}))
            return {"asks": True}
        if not found.settings:
            raise InspectionError(f"{found.questions[0]} Nothing was created.")
        top = Path(found.settings["celery_app_source"]).expanduser().resolve()
        # Releases omit only the usual names of such a file.
        if variables and (file := Path(arguments["env_file"]).resolve()).is_relative_to(top) and not any(map(file.match, DOTENV)):
            found.settings["celery_app_exclude"] = [f"/{file.relative_to(top)}"]
        found.settings["celery_app_source"] = source_setting(found.settings["celery_app_source"], project, folder)
        shown = {"summary": found.summary, "undecided": found.undecided, "differences": list(inventory.differences(found, current))}
        return {"proposal": json.dumps(asdict(replace(found, questions=[]))), **shown}

    @staticmethod
    def _settings(folder: Path) -> dict[str, Any]:
        if (folder / "__init__.py").exists():
            raise InspectionError(f"{folder} is a Python package. Choose another place for the inventory with --directory.")
        main = folder / inventory.MAIN
        try:
            return generate_secrets.read(main.read_text("utf-8-sig")) if main.is_file() else {}
        except ValueError as error:
            raise InspectionError(f"{main} {error}") from None

    def _write(self, found: Proposal, folder: Path, variables: dict[str, str]) -> None:
        inventory.write(found, folder)
        if found.imported:
            content = inventory.vault_text(found, variables).encode()
            if secrets := self._loader._vault.secrets:
                content = VaultLib(secrets).encrypt(content, **generate_secrets.ActionModule._secret_for_new_file(secrets))
            generate_secrets.replace(folder / "group_vars/all/vault.yml", content)
