"""Every public name of a released commit still works. tests/api/snapshot.py explains how to record a release."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

API = Path(__file__).parents[1] / "api"
SNAPSHOTS = sorted((API / "releases").glob("*.txt"))
#: Names that no release had. They show that each check can fail.
CONTROLS = [
    "alert CeleryNeverFired",
    "callback never_released",
    "choice celery_app_runtime never_released",
    "command celery-platform dead-letters never-released",
    "credential never_released",
    "environment CELERY_PLATFORM_NEVER_RELEASED",
    "filter never_released",
    "group never_released",
    "host-metric celery_host_never_released",
    "lookup never_released",
    "make-target never-released",
    "make-variable status HOST",
    "metric celery_never_released",
    "metric celery_queue_length never_released",
    "module never_released",
    "option celery-platform dead-letters list --never-released",
    "playbook playbooks/never_released.yml",
    "playbook-variable never_released",
    "plugin-code module_utils.never_released",
    "plugin-code module_utils.redis_client:connect(never_released)",
    "plugin-code plugin_utils.run_lock:never_released",
    "python celery_platform.never_released",
    "python celery_platform.settings:Settings.never_released",
    "python celery_platform.settings:load_settings(never_released)",
    "python celery_platform.settings:planned_problems(secrets, environment)",
    "python celery_platform.worker:never_released",
    "role never_released",
    "setting CELERY_PLATFORM_NEVER_RELEASED",
    "setting-choice CELERY_PLATFORM_LOG_FORMAT never_released",
    "shared-variable site_never_released",
    "stack-command celery-stack never-released",
    "stack-option celery-stack status --never-released",
    "tag never_released",
    "variable celery_worker_list.never_released",
    "variable never_released",
    "variable redis_never_released",
]


def entries(*files):
    return {line for file in files for line in file.read_text().splitlines() if line and not line.startswith("#")}


def kind_of(entry):
    return entry.partition(" ")[0]


EXCEPTIONS = entries(API / "exceptions.txt")
#: tests/integration/test_released_output.py checks the other kinds, which need a deployment.
NAMES = [entry for entry in entries(*SNAPSHOTS) if kind_of(entry) not in ("exit-status", "json-field")]
KINDS = sorted(set(map(kind_of, NAMES)))


@pytest.fixture(scope="module")
def missing(tmp_path_factory):
    names = tmp_path_factory.mktemp("api") / "names.txt"
    names.write_text("\n".join(NAMES + CONTROLS))
    result = subprocess.run([sys.executable, API / "snapshot.py", "missing", names], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    return set(result.stdout.splitlines())


@pytest.mark.parametrize("kind", KINDS)
def test_released_names_still_work(missing, kind):
    dropped = sorted(entry for entry in missing - EXCEPTIONS - set(CONTROLS) if kind_of(entry) == kind)
    assert not dropped, "Restore these released names, for example as deprecated aliases:\n" + "\n".join(dropped)


def test_every_kind_of_check_can_fail(missing):
    assert {kind_of(entry) for entry in CONTROLS} == set(KINDS)
    assert set(CONTROLS) - missing == set()


def test_each_name_is_recorded_once():
    names = [entry.partition(" = ")[0] for file in SNAPSHOTS for entry in entries(file)]
    assert len(names) == len(set(names))


def test_exceptions_are_still_needed(missing):
    assert EXCEPTIONS - missing == set()


def test_plugins_with_a_leading_underscore_are_not_recorded(tmp_path):
    files = {f"{directory}/{name}.py": "" for directory in ("modules", "action", "lookup") for name in ("public", "_private")}
    files["filter/index.py"] = "class FilterModule:\n    def filters(self): return {'public': str, '_private': str}"
    for name, text in files.items():
        (tmp_path / "plugins" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "plugins" / name).write_text(text)
    code = f"import sys; sys.path.insert(0, {str(API)!r}); import ansible_api; print(sorted(set(ansible_api.public_plugins())))"
    shown = subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True)
    assert shown.strip() == str([("filter", "public"), ("lookup", "public"), ("module", "public")])


def test_new_python_names_in_plugins_and_commands_are_private():
    code = "import snapshot; *_, runtime, plugins, _ = snapshot.enter(snapshot.ROOT)\n"
    code += "print(*runtime._python_names(), *(name for _, name in plugins.names()), sep='\\n')"
    command = [sys.executable, "-c", f"import sys; sys.path.insert(0, {str(API)!r}); {code}"]
    current = {line.partition("(")[0] for line in subprocess.check_output(command, text=True).splitlines()}
    new = current - {entry.split()[1].partition("(")[0] for entry in NAMES}
    # Users need new settings, exceptions and entry points.
    assert not [name for name in new if not re.match(r"celery_platform(?!\.cli)", name)], "Begin these names with an underscore"


def released_module_utils(version):
    files = SNAPSHOTS[: SNAPSHOTS.index(API / "releases" / f"{version}.txt") + 1]
    paths = {entry.split()[1] for entry in entries(*files) if kind_of(entry) == "plugin-code"}
    # application_variables needs the controller, so no module could import it.
    return sorted(path for path in paths if path.startswith("module_utils.") and ":" not in path and "application_variables" not in path)


def test_own_module_can_import_released_module_utils(tmp_path):
    # On a host, only the files that Ansible has packed with the module are importable.
    paths = [f"ansible_collections.celery_platform.stack.plugins.{path}" for path in released_module_utils("0.3.0")]
    paths += [f"ansible.{path}" for path in released_module_utils("0.2.0")]
    (tmp_path / "own.py").write_text(
        "".join(f"import {path}\n" for path in paths)
        + "from ansible.module_utils.basic import AnsibleModule\n"
        + "from ansible.module_utils.redis_client import RedisError as Short\n"
        + "from ansible_collections.celery_platform.stack.plugins.module_utils import redis_client\n"
        + "from ansible_collections.celery_platform.stack.plugins.module_utils.redis_client import RedisError\n"
        + "AnsibleModule({}).exit_json(same=Short is RedisError is redis_client.RedisError)\n"
    )
    command = [Path(sys.executable).with_name("ansible"), "localhost", "-i", "localhost,", "-c", "local", "-M", tmp_path, "-m", "own"]
    command += ["-e", f"ansible_python_interpreter={sys.executable}"]
    result = subprocess.run(command, cwd=API.parents[1], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    assert re.search(r'same"?: true', result.stdout), result.stdout + result.stderr
