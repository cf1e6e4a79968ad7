"""The steps of `init`: inspect the application, create or continue the inventory, check it, and give a verdict."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from ...module_utils.builds.requirements_file import without_logins
from ...module_utils.host.text import one_line
from ...module_utils.sources.selection import is_tracked_sample
from .. import paths
from ..inventories import env_file, importing, lab_beat
from ..inventories.application_environment import Storage
from ..inventories.variable_files import VariableFile
from . import broker, commands, environment, hosts_file, inventory
from .answers import Answers
from .installation import Installation
from .installer import install
from .loading import Loaded
from .proposal import propose
from .questions import INIT, InspectionError, Obstacle, Question, listed
from .rehearsal import deployed_variables, rehearse
from .request import ANSWERS, COMMANDS, Request
from .result import Proposal
from .variables import set_command

NEVER_CHECKED = (
    "No task or deploy command was run, and no login to a database or a broker was tried. The hosts may lack a library that this machine "
    "has. Releases are read-only, so list the source directories that tasks write to in celery_app_state_folders."
)
READY = "Ready to deploy, as far as it was checked. Review the list above."
NO_TASKS = "The application has no tasks. Deploy only if it imports them when a worker starts, which was not checked:"


class UnansweredError(Exception):
    """The inspection has questions. The argument is its proposal."""


def inspect(
    source: str,
    work: Path,
    answers: Answers,
    earlier: dict[str, Any],
    *,
    has_cache: bool = True,
    announce: Callable[[str], None] = lambda _: None,
) -> tuple[Proposal, Installation, Loaded]:
    """Inspect a source, with `work` as the working directory.

    The `earlier` answers are used only for questions that come up again. Raises InspectionError.
    """

    def again(questions: list[Question]) -> dict[str, Any]:
        return {one.option: earlier[one.option] for one in questions if earlier.get(one.option) and not getattr(answers, one.option)}

    try:
        installation = install(source, Path(tempfile.mkdtemp(dir=work)), answers, announce)
        found, loaded = propose(installation, has_cache=has_cache)
        more = again(found.questions)
    except Question as question:
        if not (more := again([question])):
            raise
    if more:
        return inspect(source, work, replace(answers, **more), earlier, has_cache=has_cache, announce=announce)
    return found, installation, loaded


def source_setting(source: str, project: Path, folder: Path | None) -> str:
    """Return `celery_app_source` for the inventory in `folder`. A relative `source` starts at the current directory."""
    path = Path(source).expanduser()
    if not path.is_dir():
        return source
    # Also count a source that contains the project as nested, because a workspace's root may be above the project's parent.
    is_nested = project.name == "celery-stack" and (path.resolve().is_relative_to(project.parent) or project.is_relative_to(path.resolve()))
    if path.is_absolute() and not is_nested:
        return source
    relative = os.path.relpath(path.resolve() if is_nested else path, project)
    # Detect a relative path that a clone of Celery Platform would resolve wrongly. A clone searches its own directory first, and its
    # command ignores the project's ansible.cfg.
    is_shadowed = not paths.INSTALLED and project != paths.ROOT and ((paths.ROOT / relative).exists() or project != paths.user_directory())
    if folder and folder.is_relative_to(project) and (is_nested or is_shadowed):
        return "{{ inventory_dir }}/" + os.path.relpath(project / relative, folder)
    return os.path.abspath(path) if is_shadowed else relative


def _without_secrets(answers: Answers) -> dict[str, str]:
    """Return the imported variables, with '' for the value of each secret."""
    imported = {name: value for name, value in answers.variables.items() if name in answers.imported}
    plain = {name for name, value in imported.items() if name not in answers.secrets and env_file.storage_of(name, value) is Storage.PLAIN}
    return {name: value if name in plain else "" for name, value in imported.items()}


def _schedule_warning(found: Proposal, loaded: Loaded) -> list[str]:
    """Return a warning if a lab's beat would run the application's periodic tasks."""
    tasks = listed(set(loaded.marked.schedule))
    if not (tasks or "celery_beat_scheduler" in found.settings or loaded.marked.scheduler):
        return []
    return [
        one_line(
            f"Warning: the deploy starts beat, which runs the application's schedule{tasks and f' ({tasks})'}. These tasks can reach real "
            "services from the lab. To prevent that, remove the group celery_beat from hosts.yml."
        )
    ]


@dataclass
class Initialization:
    """One run of `init`. `options` are those of the operation, and `secrets` are Ansible's vault secrets."""

    project: Path
    folder: Path
    source: str
    options: dict[str, Any]
    secrets: Sequence[tuple[str, Any]]
    #: Adds the missing random secrets to the inventory's vault.
    generate_secrets: Callable[[], object]
    #: Returns the operating system of the host with these connection variables. Raises ConnectionError.
    system_of: Callable[[dict[str, Any]], str]
    is_check: bool = False
    #: Whether a question ends the run, instead of becoming a remark.
    asks: bool = False
    #: Shows the operator which step begins.
    announce: Callable[[str], None] = lambda _: None
    _remarks: list[str] = field(default_factory=list)
    _imports_secrets: bool = False

    def run(self, work: Path) -> list[str]:
        """Return the report. Raises UnansweredError, EditError, InspectionError and OSError, usually before it changes a file."""
        self._validate()
        options, is_new, file = self.options, not self.folder.exists(), self.folder / "hosts.yml"
        if not is_new and not (file.is_file() and (self.folder / inventory.MAIN).is_file()):
            return [f"{paths.shown(self.folder)} exists and was not changed. To create an inventory elsewhere, add --directory."]
        hosts = hosts_file.wanted(
            file, options["host"] or "", options["login"] or "", lab=bool(options["lab"]), broker=options["broker"] or ""
        )
        # A new inventory is drafted elsewhere, so that a failed inspection creates nothing.
        draft = work / "inventory" if is_new else self.folder
        if is_new and (first := self._first_environment()):
            self._remarks.append(environment.derive(first, draft, self.secrets))
        elif is_new:
            environment.copy_example(draft)
        inspected = self._describe(draft, work, hosts) if self.source else None
        found = inspected[0] if inspected else Proposal()
        if self._imports_secrets and hosts_file.is_lab(hosts) and not options["beat"]:
            hosts = lab_beat.turned_off(hosts)
        if lab_beat.REASON in hosts and not hosts_file.has_group(hosts, "celery_beat"):
            self._remarks.append(f"Beat: {lab_beat.REMARK.format(paths.shown(file))}")
        if not self.is_check:
            (draft / file.name).write_text(hosts)
            if options["broker"]:
                broker.choose(options["broker"], draft, self.secrets)
            if is_new:
                shutil.copytree(draft, self.folder)
            if is_new or found.secrets or options["broker"]:
                self.generate_secrets()
            if inspected and not inspected[2].plain.error:
                rehearse(*inspected, self.folder, self.project, self.secrets)
        if f'"{hosts_file.PLACEHOLDER}"' in hosts:
            found.obstacles.append(Obstacle("The inventory has no host. Name one, or use --lab.", f"{INIT} --host ACCOUNT@ADDRESS"))
        elif options["host"] and (login := re.findall(r'(?m)^ +ansible_(?:user|host): "(.*)"', hosts)):
            self._remarks.append(f"Host: the deploy connects as {'@'.join(login)}.")
        if options["broker"] == "redis" and hosts_file.has_group(hosts, "rabbitmq"):
            self._remarks.append("Broker: hosts.yml still has the group rabbitmq. Remove it when no tasks wait there.")
        has_lab_beat = hosts_file.is_lab(hosts) and hosts_file.has_group(hosts, "celery_beat")
        warnings = _schedule_warning(found, inspected[2]) if inspected and has_lab_beat else []
        lacks_tasks = inspected and not inspected[2].plain.tasks and hosts_file.has_group(hosts, "celery_worker")
        verdict = NO_TASKS if lacks_tasks else READY if inspected else "Review the inventory, and deploy:"
        return list(self._report(found, warnings, verdict))

    def _validate(self) -> None:
        if (self.folder / "__init__.py").exists():
            raise InspectionError(f"{self.folder} is a Python package. Choose another place for the inventory with --directory.")
        if not self.source and any(self.options[name] for name in (*ANSWERS, *COMMANDS, "env_file", "accept")):
            raise InspectionError("No application was found in this directory. Name it with --source.")
        for name in ("application", "settings"):
            if self.options[name] and not commands.MODULE.fullmatch(self.options[name]):
                raise InspectionError(f"--{name} must name a Python module, not {self.options[name][:80]!r}.")
        if self.options["python"] and not re.fullmatch(r"3\.1[1-5](\.\d+)?", self.options["python"]):
            raise InspectionError("--python must be a version from 3.11 to 3.15.")

    def _others(self) -> list[Path]:
        folders = (self.project / "inventory", *sorted(self.project.glob("inventories/*")))
        return [folder for folder in folders if folder != self.folder and (folder / environment.EXAMPLE).is_file()]

    def _first_environment(self) -> Path | None:
        """Return an environment of the same application. Without --source, that becomes the source."""
        for folder in self._others() if self.project != paths.ROOT else ():
            setting = str(VariableFile(folder / inventory.MAIN, self.secrets).values.get("celery_app_source", "examples/"))
            theirs, ours = (self.project / setting.replace("{{ inventory_dir }}", str(folder))).resolve(), Path(self.source).resolve()
            if not self.source and not setting.startswith("examples/"):
                self.source = os.path.relpath(theirs) if theirs.is_dir() else setting
                return folder
            if setting == self.source or (theirs.is_dir() and ours.is_dir() and theirs.is_relative_to(ours) | ours.is_relative_to(theirs)):
                return folder
        return None

    def _refuse_real_servers(self, target: environment.Environment) -> None:
        """Raise InspectionError if an inventory with the addresses of real servers would become a lab."""
        file = self.folder / "hosts.yml"
        if not file.exists() or hosts_file.is_lab(file.read_text()):
            return
        if names := [name for name, value in target.given({}).items() if importing.names_server(name, value)]:
            raise InspectionError(
                f"{paths.shown(self.folder)} cannot become a lab, because it names real servers in {listed(names)}. "
                "Remove them with `celery-stack variables unset NAME`. For a second environment, add: --directory inventories/NAME"
            )

    def _describe(self, folder: Path, work: Path, hosts: str) -> tuple[Proposal, Installation, Loaded]:
        """Inspect the application, and put the result into the inventory. `hosts` is the text of hosts.yml."""
        target, is_lab = environment.Environment(folder, self.secrets), hosts_file.is_lab(hosts)
        if is_lab:
            self._refuse_real_servers(target)
        request = Request(self.options, target, is_lab=is_lab)
        unreached = self._ask_host(target, hosts) if self.options["host"] and not is_lab else []
        self._imports_secrets = any(env_file.storage_of(*variable) is not Storage.PLAIN for variable in request.imported.items())
        is_deployable = request.current and folder == self.folder
        answers = request.answers(deployed_variables(folder, self.project, work, self.secrets) if is_deployable else {}, work)
        self._remarks += [f"Environment: {remark}" for remark in request.remarks]
        try:
            found, installation, loaded = inspect(self.source, work, answers, request.edited, announce=self.announce)
        except Question as question:
            raise UnansweredError(Proposal(questions=[question])) from None
        if found.questions and self.asks:
            # Show any errors together with the questions. Otherwise the operator might try to fix a hidden error by changing an answer.
            found.summary += [installation.build_problem] if installation.build_error else []
            found.summary += map(one_line, installation.evidence.remarks)
            raise UnansweredError(found)
        found.unchecked[:0] = unreached
        if installation.withheld:
            self._remarks.append(f"Environment: {importing.WITHHELD.format(listed(installation.withheld))}")
        top = Path(found.settings["celery_app_source"]).expanduser().resolve()
        found.settings["celery_app_source"] = source_setting(found.settings["celery_app_source"], self.project, self.folder)
        for name in set(target.record.unexamined) & set(installation.withheld) & set(target.variables.names()):
            target.variables.unset(name)
        target.record.unexamined = _without_secrets(answers) if is_lab and loaded.plain.error else {}
        if self.is_check:
            self._remarks += [f"Difference: {line}" for line in inventory.differences(found, request.current) if request.current]
        else:
            self._write(target, request, found, loaded, top, installation.withheld)
        return found, installation, loaded

    def _ask_host(self, target: environment.Environment, hosts: str) -> list[str]:
        """Record the host's operating system. Return a remark if that fails."""
        variables = {name: value for name, value in target.main.values.items() if name.startswith("ansible_")}
        variables |= hosts_file.connection_variables(hosts)
        self.announce(f"Asking {variables['ansible_host']} for its release")
        try:
            target.record.system = self.system_of(variables)
        except ConnectionError as error:
            target.record.system = ""
            advice = "When `ssh` logs in there without a question, repeat init with --host."
            return [f"Host: init could not reach {variables['ansible_host']} to ask for its Debian release ({error}). {advice}"]
        return []

    def _write(
        self, target: environment.Environment, request: Request, found: Proposal, loaded: Loaded, top: Path, withheld: Sequence[str]
    ) -> None:
        """Put a proposal and the options into the inventory. `top` is the source's directory. The `withheld` variables are not imported."""
        current, options = request.current, self.options
        if not current:
            inventory.write(found, target.folder)
            target, record = environment.Environment(target.folder, self.secrets), target.record
            target.record = replace(record, settings=deepcopy(found.settings))
        target.merge(found, request.forced, is_complete=not loaded.plain.error, outdated=request.withheld)
        imported = {name: value for name, value in request.imported.items() if name not in (*loaded.production, *withheld)}
        target.add(imported, options["accept"] or ())
        # Add the imported file to `celery_app_exclude`. Releases omit .env files only under their usual names, and a deploy would advise
        # importing this one again.
        if options["env_file"] and (file := Path(options["env_file"]).resolve()).is_relative_to(top) and not is_tracked_sample(file):
            target.main.set("celery_app_exclude", [*dict.fromkeys((*current.get("celery_app_exclude", ()), f"/{file.relative_to(top)}"))])
        target.save(found)
        if current and (updated := [name for name in current | target.main.values if current.get(name) != target.main.values.get(name)]):
            self._remarks.append(f"Updated: {listed(updated)}.")
        if not loaded.plain.error:
            self._remarks += [f"Kept: {line}" for line in inventory.differences(found, target.main.values)]
        if awaited := target.record.awaited:
            command = set_command(awaited, [name for name, is_secret in awaited.items() if is_secret])
            self._remarks.append(f"Environment: the first environment's secrets and servers were not copied. To set them, run: {command}")

    def _localized(self, text: str) -> str:
        """Return a text whose commands apply to this inventory."""
        directory, words = os.path.relpath(self.folder, self.project), []
        words += ["--source", without_logins(self.options["source"])] if self.options["source"] else []
        words += ["--directory", directory] if directory != "inventory" else []
        words += ["--network"] if self.options["network"] else []
        selector = f"-i {shlex.quote(os.path.relpath(self.folder))} " if directory != "inventory" or self._others() else ""
        text = re.sub(r"celery-stack (?=deploy|variables|vault)", lambda found: found[0] + selector, text)
        return text.replace(INIT, shlex.join([*INIT.split(), *words]))

    def _report(self, found: Proposal, warnings: list[str], verdict: str) -> Iterator[str]:
        yield from found.summary
        yield f"{'Inventory':<13}{os.path.relpath(self.folder / inventory.MAIN)}{'' if self.source else ' (no application was inspected)'}"
        remarks = [*self._remarks, *found.undecided]
        if (vault := self.folder / environment.VAULT).exists() and b"$ANSIBLE_VAULT" not in vault.read_bytes():
            remarks.append("Secrets: to commit the vault, run `celery-stack vault encrypt`. From then on, add --ask-vault-pass.")
        yield from ["", "Remarks:"] if remarks else []
        yield from (f"  - {self._localized(one_line(remark))}" for remark in dict.fromkeys(remarks))
        if self.source:
            yield from ("", "Not checked or not carried over:")
            yield from (f"  - {self._localized(one_line(text))}" for text in (*found.unchecked, NEVER_CHECKED))
        yield from ("", *warnings)
        if found.obstacles:
            yield self._localized(f"Not ready to deploy. Remove these obstacles, and then repeat `{INIT}`:")
        elif self.is_check:
            yield "Nothing was written, so the deploy's checks did not run."
        else:
            yield from (verdict, self._localized("  $ celery-stack deploy"))
        for number, (text, command) in enumerate(found.obstacles, 1):
            first, *rest = re.sub(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]", " ", self._localized(text)).splitlines()
            yield from (f"{number:>3}. {first}", *(f"       {line}" for line in rest))
            yield from [f"     $ {self._localized(command)}"] if command else []
