"""Runs continue when ansible-core changes a private name, and each accepted version runs a playbook through the agent."""

import ast
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import ansible
import pytest
from ansible_collections.celery_platform.stack.plugins.plugin_utils.internals import ansible_internals
from ansible_collections.celery_platform.stack.plugins.plugin_utils.internals.ansible_internals import FEATURES, TESTED_VERSIONS, Feature

from support import REPOSITORY
from support.collection import BIN
from support.hardened_host import NEEDS, SECRET, hardened_host

WARNING = "has changed internals that Celery Platform uses"
#: At least one name of each feature, except for the worker's `_task`, which action plugins have too.
RENAMED = (
    *("Origin", "SourceContext", "_AnsibleTaggedStr", "_flatten_and_lazify_vars", "_source_code_path", "_TemplateCompileContext"),
    *("module_response_deepcopy", "_build_command", "_BuiltModule", "_play_prereqs", "_ANSIBLE_PROFILE"),
)
#: Private names of the standard library, which the check ignores.
STANDARD = {"_exit", "_replace", "_asdict", "_fields", "_run_exitfuncs"}


@pytest.fixture
def host():
    with hardened_host() as host:
        yield host


def test_installed_ansible_has_all_required_private_names():
    assert [name for feature in FEATURES for name in feature.changed_names()] == []


@pytest.mark.parametrize(
    ("name", "is_changed"),
    [
        ("no_such_module", True),
        ("string:Template.template", False),
        ("string:Template.renamed", True),
        ("string:capwords(s, sep)", False),
        ("string:capwords(s, ...)", False),
        ("string:capwords(s)", True),
        ("string:capwords(sep, s)", True),
        ("string:capwords(...)", True),
        ("string:digits(...)", True),
    ],
)
def test_changed_attributes_and_parameters_are_found(name, is_changed):
    assert Feature("", "", (name,)).changed_names() == [name] * is_changed


def test_controller_code_uses_only_the_listed_private_names():
    """`inspection` examines applications, and uses private names of their libraries."""
    directories = ("action", "callback", "filter", "inventory", "lookup", "plugin_utils", "vars")
    files = [file for name in directories for file in (REPOSITORY / "plugins" / name).rglob("*.py") if file.parent.name != "inspection"]
    used, defined = set(), set()
    for node in (node for file in files for node in ast.walk(ast.parse(file.read_text()))):
        match node:
            case ast.FunctionDef(name=name) | ast.ClassDef(name=name) | ast.Name(id=name, ctx=ast.Store()):
                defined.add(name)
            case ast.Attribute(attr=name, value=ast.Name(id="self"), ctx=ast.Store()):
                defined.add(name)
            case ast.Attribute(attr=name):
                used.add(name)
            case ast.ImportFrom(module=str(module)) if module.partition(".")[0] == "ansible":
                used |= {*module.split("."), *(alias.name for alias in node.names)}
    listed = set(re.findall(r"\w+", repr([FEATURES, ansible_internals.PLUGIN_INTERFACE])))

    assert {name for name in used - defined - listed - STANDARD if re.match("_[^_]", name)} == set()


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_command_succeeds_with_one_warning_if_private_names_are_renamed(host):
    copy = host.folder / "renamed/ansible"
    shutil.copytree(Path(ansible.__file__).parent, copy)
    pattern = re.compile(rf"\b({'|'.join(RENAMED)})\b")
    for file in copy.rglob("*.py"):
        if pattern.search(text := file.read_text()):
            file.write_text(pattern.sub(r"\1_renamed", text))

    command = [sys.executable, REPOSITORY / "scripts/celery_stack.py", "-i", "hosts.yml", "history"]
    status, output = host.attempt(*command, PYTHONPATH=str(copy.parent), ANSIBLE_PIPELINING="true")

    assert (status, output.count("WARNING"), output.count(WARNING)) == (0, 1, 1), output
    assert [name for name in RENAMED if name not in output] == []


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
@pytest.mark.parametrize("version", TESTED_VERSIONS, ids=lambda version: f"ansible-core-{version.rstrip('.')}")
def test_newest_release_of_each_version_runs_a_playbook_through_the_agent(host, version):
    venv = host.folder / "venv"
    subprocess.run([BIN / "uv", "venv", "--quiet", "--no-project", "--python", "3.13", venv], check=True)
    subprocess.run([BIN / "uv", "pip", "install", "--quiet", "--python", venv, f"ansible-core=={version}*"], check=True)
    probes = {"celery_platform.stack._probes": {"probes": '{"host": {"module": "probe_host", "arguments": {}}}'}}
    tasks = [host.write("file"), probes, host.write("invalid", "echo Rejected by the script >&2; exit 1", ignore_errors=True)]
    own = {"hosts": "all", "gather_facts": False, "become": True, "tasks": tasks}
    host.project.write({"play.yml": json.dumps([{"import_playbook": "celery_platform.stack.operations.history"}, own])})

    status, output = host.attempt(venv / "bin/ansible-playbook", "-i", "hosts.yml", "play.yml", "-vvv")

    assert (status, f"[core {version}" in output, re.findall(r".*WARNING\].*", output)) == (0, True, []), output[-6000:]
    assert ("Running the module through the agent" in output, "AnsiballZ" in output) == (True, False)
    assert ((host.home / "file").read_text(), "Rejected by the script" in output) == (SECRET, True)
