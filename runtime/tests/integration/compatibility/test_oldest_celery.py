"""Repeats the tests of settings and of waiting for results on the oldest supported Celery. test_versions.py has the slower checks."""

import os
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

from packaging.requirements import Requirement

from support import REPOSITORY

UV = Path(sys.executable).with_name("uv")
TESTS = ("unit/test_configuration.py", "unit/test_setting_names.py", "integration/test_result_waits.py", "integration/test_results.py")
LEFT_OUT = (
    # It tests Celery 5.7's own masking. Workers mask their replies on every version (_control/reply_masking.py).
    "test_a_worker_tells_nobody_its_secrets",
    # These start workers, and test how results are stored.
    "test_a_task_does_not_fail_while_the_result_backend_is_away",
    "test_pool_process_stores_results_after_the_old_master_stops_answering",
)


def test_settings_and_waits_work_on_the_oldest_celery(tmp_path):
    dependencies = tomllib.loads((REPOSITORY / "runtime/pyproject.toml").read_text())["project"]["dependencies"]
    libraries = [text for text in dependencies if Requirement(text).name in ("celery", "kombu", "redis")]
    python, tools = tmp_path / "bin/python", sysconfig.get_path("purelib")
    subprocess.run([UV, "venv", "--quiet", f"--python={sys.executable}", tmp_path], check=True)
    subprocess.run([UV, "pip", "install", "--quiet", f"--python={python}", "--no-deps", "--resolution=lowest", *libraries], check=True)
    # All other packages come from this environment, so that only three are downloaded.
    Path(sysconfig.get_path("purelib", vars={"base": tmp_path}), "tools.pth").write_text(tools)
    version = subprocess.check_output([python, "-c", "import celery; print(celery.__version__)"], text=True).strip()
    assert f"celery>={version.removesuffix('.0')}," in " ".join(libraries)

    selection = ["-m", "not slow and not drill", "-k", f"not ({' or '.join(LEFT_OUT)})"]
    command = [python, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path / 'tests'}", *selection]
    # The tests render the roles' broker users, which needs this environment's collections.
    environment = os.environ | {"ANSIBLE_COLLECTIONS_PATH": tools}
    subprocess.run([*command, *(f"runtime/tests/{name}" for name in TESTS)], cwd=REPOSITORY, env=environment, check=True, timeout=900)
