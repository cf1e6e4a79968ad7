"""Inventories with one invalid value each. The value is either refused by its variable's name, or rendered safely for the hosts."""

from __future__ import annotations

import os
import random
import re
from datetime import date
from pathlib import Path
from typing import Any

import pytest
from ansible.errors import AnsibleError
from ansible_collections.celery_platform.stack.plugins.plugin_utils.variables.variable_names import all_options

from support import REPOSITORY
from support.preflight import SECRET, Site, site
from support.targets import only_in_test_all

#: The seed changes daily, and the test IDs show it. Set SEED to repeat a sample.
SEED = os.environ.get("SEED") or date.today().isoformat()
HOSTS = {group: ["one"] for group in ("redis", "celery_worker", "celery_beat", "celery_flower", "monitoring", "pki")}
MAIN: dict[str, Any] = {
    "alertmanager_webhook": "https://hooks.example/x",
    "celery_monitor_redis_password": SECRET[3:] + SECRET[:3],
    "monitoring_proxy_users": [{"name": "operator", "password": SECRET[5:] + SECRET[:5]}],
    "pki_ca_passphrase": SECRET[7:] + SECRET[:7],
    "redis_exporter_password": SECRET[9:] + SECRET[:9],
}
#: A line that must not appear in any rendered file.
INJECTED = "Injected: yes"
SPECIAL = "\"'\\#$%{}`; =:@/ß€😀"
TEXTS = [
    "",
    "a\x00b",
    "a\x1b[2J",
    "-x",
    " x ",
    "a,b",
    "../../etc/passwd",
    "%i",
    "$(reboot)",
    "{{ undefined_name }}",
    "x" * 100_000,
    SPECIAL,
]
BROKEN: dict[str, list[Any]] = {
    "str": [*TEXTS, f"a\n{INJECTED}", 5, True, None, ["a"], {"a": 1}],
    "int": [-1, 0, 10**12, "soon", 2.5, True, None, [1], "", f"5\n{INJECTED}", float("inf")],
    "bool": ["perhaps", 5, None, [], "", f"yes\n{INJECTED}"],
    "list": [*([text] for text in TEXTS), [f"a\n{INJECTED}"], [{"name": f"a\n{INJECTED}"}], "a", 5, {"a": 1}, None, [None], [[]], [{}]],
    "dict": [
        *({text: text} for text in TEXTS),
        {"a": f"b\n{INJECTED}"},
        {f"a\n{INJECTED}": "yes"},
        "a",
        5,
        ["a"],
        None,
        {"a": None},
        {5: 5},
    ],
}
CASES = [
    (name, value)
    for name, option in sorted(all_options().items())
    # Skip the variables that roles use to pass values to each other.
    if not name.startswith("site_") and not name.endswith(("_targets", "_flows", "_endpoints"))
    for value in BROKEN.get(option["type"].replace("path", "str"), BROKEN["int"])
]


def templates(here: Site) -> set[str]:
    """Return the templates that can be rendered for the host without a task's own variables."""
    found = set()
    for role in here.value("site_roles"):
        for path in (REPOSITORY / "roles" / role / "templates").rglob("*.j2"):
            name = str(path.relative_to(REPOSITORY / "roles"))
            try:
                here.render(name)
            except AnsibleError:
                continue
            found.add(name)
    return found


def outcome(here: Site, name: str, files: set[str]) -> str:
    """Return "refused" or "taken", or a description of the incorrect behaviour."""
    try:
        problems = here.judge_hosts()
    except AnsibleError as error:
        return "refused" if name in str(error) else f"ends with {error}"
    except Exception as error:
        return f"ends with {type(error).__name__}: {error}"
    if problems:
        if any(name in problem or "undefined_name is not set" in problem for problem in problems) and len(problems) < 6:
            return "refused"
        return f"is told as {[problem.splitlines()[0][:150] for problem in problems]}"
    for file in sorted(files):
        try:
            text = here.render(file)
        except AnsibleError as error:
            return f"is taken, but {file} cannot be written: {error}"
        # In an environment file, a quoted value may span several lines.
        if not file.endswith(".env.j2") and re.search(f"^{INJECTED}", text, re.MULTILINE):
            return f"is taken, and a line of {file}"
    return "taken"


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    found = templates(site(tmp_path_factory.mktemp("whole"), HOSTS, **MAIN))
    assert len(found) > 30
    return found


@pytest.mark.parametrize(("value", "expected"), [("soon", "refused"), (6379, "taken")])
@only_in_test_all
def test_outcome_distinguishes_refused_from_accepted_values(tmp_path, files, value, expected):
    assert outcome(site(tmp_path, HOSTS, **MAIN | {"redis_port": value}), "redis_port", files) == expected


@pytest.mark.parametrize(
    ("name", "value"),
    [
        *(pytest.param(*case, id=case[0]) for case in random.Random(20).sample(CASES, 2)),
        *(pytest.param(*case, id=f"SEED={SEED}-{case[0]}", marks=only_in_test_all) for case in random.Random(SEED).sample(CASES, 40)),
    ],
)
def test_invalid_value_is_refused_by_name_or_rendered_safely(tmp_path: Path, files: set[str], name: str, value: Any) -> None:
    assert outcome(site(tmp_path, HOSTS, **MAIN | {name: value}), name, files) in ("refused", "taken")


@pytest.mark.parametrize("value", [[[]], *(pytest.param(value, marks=only_in_test_all) for value in ([{}], None, {"a": 1}))])
@pytest.mark.parametrize("name", ["exporters_groups", pytest.param("log_forwarder_address", marks=only_in_test_all)])
def test_broken_setting_that_selects_the_roles_is_refused_by_name(tmp_path, name, value):
    """These settings are read before the validation, which needs the roles of a host."""
    assert outcome(site(tmp_path, HOSTS, **MAIN | {name: value}), name, set()) == "refused"


@only_in_test_all
@pytest.mark.parametrize("value", [5, [None], [5]])
@pytest.mark.parametrize("name", sorted({name for name, _ in CASES if name.endswith("_groups")}))
def test_list_of_groups_without_strings_does_not_crash_the_validation(tmp_path, files, name, value):
    assert outcome(site(tmp_path, HOSTS, **MAIN | {name: value}), name, files) in ("refused", "taken")
