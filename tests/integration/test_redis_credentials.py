"""Preflight rules for the replication user and the backup keys, and the file that holds Sentinel's password."""

import pytest
import yaml

from support import REPOSITORY
from support.preflight import PROBE, SECRET, site

HOSTS = ["one", "two", "three"]
GROUPS = {"redis": HOSTS, "redis_sentinel": HOSTS, "pki": HOSTS}
OLD, NEW = ({"name": name, "purpose": "replication", "password": SECRET + name} for name in ("old", "renamed"))


def replicated(folder, **variables):
    return site(folder, GROUPS, redis_sentinel_password=f"{SECRET}-sentinel", **variables)


@pytest.mark.slow
def test_replication_user_is_renamed_in_two_deploys(tmp_path, monkeypatch):
    monkeypatch.setitem(PROBE, "redis_setup", {"replication_user": "old"})
    (problem,) = replicated(tmp_path / "at once", redis_users=[NEW]).judge("redis")
    assert "lacks the replication user old" in problem

    first = replicated(tmp_path / "first", redis_users=[OLD, NEW], redis_replication_user="renamed")
    assert first.judge("redis") == []
    assert 'masteruser "renamed"' in first.render("redis/templates/celery-platform-secrets.conf.j2")

    monkeypatch.setitem(PROBE, "redis_setup", {"replication_user": "renamed"})
    assert replicated(tmp_path / "second", redis_users=[NEW]).judge("redis") == []


def test_private_key_as_backup_recipient_is_refused_and_not_shown(tmp_path):
    (problem,) = site(tmp_path, redis_backup_recipients=["AGE-SECRET-KEY-1ABC"]).judge("redis")

    assert "not a public key" in problem
    assert "1ABC" not in problem


def test_no_file_with_the_sentinel_password_is_rolled_back(tmp_path):
    here = replicated(tmp_path, redis_users=[OLD])
    (task,) = yaml.safe_load((REPOSITORY / "roles/redis_sentinel/tasks/configure.yml").read_text())
    files = task["celery_platform.stack.config_files"]["files"]

    with_password = [file for file in files if f"{SECRET}-sentinel" in here.render(f"redis_sentinel/templates/{file['template']}")]

    assert [file.get("rollback", True) for file in with_password] == [False]
