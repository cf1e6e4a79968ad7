"""Repeats the tests of settings and of waiting for results on the oldest supported Celery. test_versions.py has the slower checks."""

import os
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from support import REPOSITORY
from support.sentinels import MASTER, Servers
from support.waiting import wait_for

UV = Path(sys.executable).with_name("uv")
TESTS = ("unit/test_configuration.py", "unit/test_setting_names.py", "integration/test_result_waits.py", "integration/test_results.py")
LEFT_OUT = (
    # This test covers Celery 5.7's own masking. Workers mask their replies on every version (_control/reply_masking.py).
    "test_censored_configuration_shows_no_secret",
    # These tests start workers, and check how results are stored.
    "test_task_does_not_fail_while_the_result_backend_is_down",
    "test_pool_process_stores_results_after_the_old_master_stops_answering",
)
SENDER = ("celery==5.4.0", "kombu==5.3.4")
SEND = """
import celery_platform, kombu
assert kombu.__version__ == "5.3.4"
app = celery_platform.load("producer")
app.send_task("mail")
app.send_task("mail", countdown=600)
app.control.revoke("cancelled")
"""


@pytest.mark.slow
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


def test_sender_works_with_the_oldest_kombu_that_celery_allows(site, tmp_path):
    web = tmp_path / "web"
    subprocess.run([UV, "pip", "install", "--quiet", f"--python={sys.executable}", f"--target={web}", "--no-deps", *SENDER], check=True)
    site.write("from celery import Celery\napp = Celery('shop')")
    site.environment["PYTHONPATH"] = f"{web}:{site.environment.get('PYTHONPATH', '')}"
    with Servers(tmp_path) as servers:
        master = servers.client(port := servers.redis())
        site.set(broker_url=f"sentinel://127.0.0.1:{servers.sentinel(port)}/0", sentinel_master=MASTER, key_prefix="shop:")
        site.set(queues='["default"]', producer_commands='["revoke"]')
        listener = master.pubsub(ignore_subscribe_messages=True)
        listener.psubscribe("*pidbox*")

        site.run("python", "-c", SEND)

        assert (master.llen("shop:default"), master.zcard("shop:scheduled:default")) == (1, 1)
        assert wait_for("the revoke", listener.get_message)["channel"].startswith(b"shop:/0.")
