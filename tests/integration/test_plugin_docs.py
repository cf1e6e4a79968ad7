"""`ansible-doc` documents every plugin except the internal filters, and the documentation agrees with the code."""

from __future__ import annotations

import functools
import importlib
import inspect
import json
import re
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible.module_utils.common.arg_spec import ArgumentSpecValidator

from support import REPOSITORY
from support.module_definitions import module_definition
from support.targets import only_in_test_all

COLLECTION = "celery_platform.stack"
PLUGINS = REPOSITORY / "plugins"
KINDS = ["module", "filter", "lookup", "callback", "vars"]


def names_in(directory: str, suffix: str = "py") -> set[str]:
    return {path.stem for path in (PLUGINS / directory).glob(f"*.{suffix}")}


def load(directory: str, name: str) -> Any:
    return importlib.import_module(f"ansible_collections.{COLLECTION}.plugins.{directory}.{name}")


def filters() -> dict[str, Callable[..., Any]]:
    return {name: load("filter", "index").FilterModule().filters()[name] for name in names_in("filter", "yml")}


def defined(kind: str) -> set[str]:
    if kind == "module":
        return names_in("modules") | names_in("action")
    return set(filters()) if kind == "filter" else names_in(kind)


def ansible_doc(kind: str, *arguments: str) -> dict[str, Any]:
    """Return the output by short plugin name. A warning fails the test."""
    command = [str(Path(sys.executable).with_name("ansible-doc")), "--json", f"--type={kind}", *arguments]
    shown = subprocess.run(command, cwd=REPOSITORY, stdin=subprocess.DEVNULL, text=True, capture_output=True)
    assert (shown.returncode, shown.stderr) == (0, "")
    return {name.removeprefix(f"{COLLECTION}."): entry for name, entry in json.loads(shown.stdout).items()}


@functools.cache
def documented(kind: str) -> dict[str, Any]:
    return ansible_doc(kind, *(f"{COLLECTION}.{name}" for name in sorted(defined(kind))))


def argument_spec(name: str) -> Any:
    return module_definition(name)[1]


def comparable(options: Mapping[str, Any]) -> dict[str, Any]:
    """Reduce documented options, or an argument specification, to the keys that both have."""
    return {
        name: {key: option[key] for key in ("type", "elements", "default", "choices") if key in option}
        | {"required": option.get("required", False)}
        | ({"options": comparable(nested)} if (nested := option.get("suboptions") or option.get("options")) else {})
        for name, option in options.items()
    }


@pytest.mark.parametrize("kind", KINDS)
@only_in_test_all
def test_every_plugin_is_listed_with_a_summary(kind: str) -> None:
    listed = ansible_doc(kind, "--list", COLLECTION)
    listed = {name: summary for name, summary in listed.items() if kind != "filter" or name in filters()}
    assert set(listed) == defined(kind)
    assert [name for name, summary in listed.items() if not summary or "UNDOCUMENTED" in summary] == []


@pytest.mark.parametrize("kind", KINDS)
def test_every_plugin_has_a_description_and_public_plugins_have_examples(kind: str) -> None:
    assert set(documented(kind)) == defined(kind)
    missing = []
    for name, entry in documented(kind).items():
        parts = {key: entry["doc"].get(key) for key in ("description", "author")}
        if kind in ("module", "filter", "lookup"):
            parts["return values"] = entry["return"]
        if "return values" in parts and name[0] != "_" and not entry["doc"]["short_description"].endswith("(internal)"):
            parts["example with its full name"] = f"{COLLECTION}.{name}" in (entry["examples"] or "")
        missing += [f"{name}: {part}" for part, value in parts.items() if not value]
    assert missing == []


def test_module_options_match_the_argument_spec() -> None:
    # An action plugin takes the task's options itself, and may pass different options to its module.
    for name in sorted(names_in("modules") - names_in("action")):
        assert comparable(documented("module")[name]["doc"].get("options", {})) == comparable(argument_spec(name)), name


def test_module_examples_are_tasks_with_valid_options() -> None:
    for name, entry in documented("module").items():
        if not entry["examples"]:
            continue
        calls = [task[f"{COLLECTION}.{name}"] or {} for task in yaml.safe_load(entry["examples"]) if f"{COLLECTION}.{name}" in task]
        assert calls, name
        for arguments in calls:
            options = comparable(entry["doc"].get("options", {}))
            # The type of a template's value is only known in a run.
            options |= {key: {"type": "raw"} for key in options if "{{" in str(arguments.get(key))}
            assert ArgumentSpecValidator(options).validate(arguments).error_messages == [], name


def test_filter_options_match_the_signature() -> None:
    for name, function in filters().items():
        doc = documented("filter")[name]["doc"]
        first, *others = (one for one in inspect.signature(function).parameters.values() if one.kind != one.VAR_KEYWORD)
        parameters = {"_input": first} | {one.name: one for one in others}
        assert doc["positional"] == ", ".join(parameters), name
        actual = {
            key: option.get("default", inspect.Parameter.empty if option.get("required") else None)
            for key, option in doc["options"].items()
        }
        assert actual == {key: [] if one.default == () else one.default for key, one in parameters.items()}, name


def test_manual_offers_the_public_plugins() -> None:
    page = (REPOSITORY / "docs/reference/public-interface.md").read_text()
    listed = (REPOSITORY / "docs/reference/public-names.txt").read_text()
    for kind in ("module", "lookup", "filter"):
        (row,) = re.findall(rf"(?m)^\| {kind.title()}s \|.*", page)
        assert set(re.findall(rf"(?m)^{kind} (\w+)", listed)) == set(re.findall(r"`(\w+)`", row))
