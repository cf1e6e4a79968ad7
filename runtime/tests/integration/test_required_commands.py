"""`check --broker` names each Redis command that a configured feature needs and the server refuses."""

import re

import pytest

from celery_platform._brokers.connections import BROKER, RESULT_BACKEND
from celery_platform._checks.commands import COMMANDS, Beat, check_commands
from celery_platform.settings import Settings
from support import REPOSITORY
from support.sentinels import MASTER, Servers
from support.sites import cli

ALL = {command for commands in COMMANDS.values() for command in commands.split()}
FEATURES = {"concurrency_limits": {"*": 1}, "rate_limits": {"*": "1/s"}, "breakers": {"*": {}}}
USER = "shop on nopass ~* &* +@all"


@pytest.fixture
def servers(tmp_path):
    with Servers(tmp_path) as running:
        yield running


def refused(url, **settings):
    logins = {"broker_url": url, "result_backend": url, "broker_password": "any", "result_backend_password": "any"}
    found = check_commands(Settings(application="shop:app", **logins | settings), (BROKER, RESULT_BACKEND), Beat(True, True))
    return {re.sub(r".* refuses the command (\w+),.*", r"\1", finding.text): finding.level for finding in found}


def test_each_denied_command_is_named_and_nothing_is_written(servers):
    port = servers.redis(user=USER)
    admin, url = servers.client(port), f"redis://shop@127.0.0.1:{port}/0"
    for command in ALL:
        admin.execute_command("ACL", "SETUSER", "shop", "+@all", f"-{command}")
        assert set(refused(url, **FEATURES) or refused(url, redis_transport="kombu")) == {command}
    assert admin.info()["rdb_changes_since_last_save"] == 0


def test_users_of_the_role_pass(redis_url):
    assert refused(redis_url.replace("//", "//shop@"), key_prefix="shop:", **FEATURES) == {}


def test_full_server_behind_sentinel_passes_unless_channels_are_denied(servers):
    port = servers.redis(user=USER, maxmemory="1")
    url = f"sentinel://shop@127.0.0.1:{servers.sentinel(port)}/0"
    assert refused(url, sentinel_master=MASTER, **FEATURES) == {}
    servers.client(port).execute_command("ACL", "SETUSER", "shop", "resetchannels")
    assert set(refused(url, sentinel_master=MASTER)) == {"PSUBSCRIBE", "PUBLISH", "SUBSCRIBE"}


def test_missing_wait_matters_only_to_the_features_that_use_it(servers):
    url = f"redis://shop@127.0.0.1:{servers.redis(user=USER, rename_command='WAIT hidden')}/0"
    assert refused(url) == {}
    assert refused(url, confirm_replicas=1) == {"WAIT": "error"}
    assert refused(url, **FEATURES) == {"WAIT": "warning"}


def test_missing_wait_is_a_warning_for_a_replicated_result_backend(servers):
    port = servers.redis(user=f"{USER} -wait")
    servers.redis(replica_of=port)
    assert refused(f"redis://shop@127.0.0.1:{port}/0") == {"WAIT": "warning"}


def test_check_fails_for_limits_on_a_replicated_server_without_wait(servers, site):
    port = servers.redis(user=f"{USER} -wait -pttl")
    servers.redis(replica_of=port)
    site.write("from celery import Celery\napp = Celery('shop')")
    site.set(broker_url=f"redis://shop@127.0.0.1:{port}/0", concurrency_limits='{"*": 1}')
    errors = cli(site, "check", "--broker", "--scheduler=redbeat.RedBeatScheduler", status=1).stderr
    assert "WAIT, which is needed for concurrency_limits" in errors
    assert "PTTL, which is needed for RedBeat" in errors


def test_table_covers_the_scripts_and_matches_the_manual():
    scripts = "".join(path.read_text() for path in (REPOSITORY / "runtime/src").rglob("*.lua"))
    # Every server needs INFO, so no feature lists it.
    assert {"TIME"} < set(re.findall(r"""call\(['"](\w+)""", scripts)) <= ALL | {"INFO"}
    manual = (REPOSITORY / "docs/reference/managed-brokers.md").read_text()
    assert [feature for feature, commands in COMMANDS.items() if f"| `{commands}` |" not in manual] == []
