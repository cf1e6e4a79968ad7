"""The role's logrotate rule, the runtime's rotation and the host's check work on the same files."""

import gzip
import os
import shutil
import subprocess
import time

import pytest
from ansible_collections.celery_platform.stack.plugins.module_utils.health import logs

from celery_platform._observability.logs import rotation
from support import preflight

DAY = 86400


def write(path, text, days_ago):
    path.write_text(text)
    modified = time.time() - days_ago * DAY
    os.utime(path, (modified, modified))


def dated(days_ago):
    return time.strftime(rotation.SUFFIX, time.localtime(time.time() - days_ago * DAY))


def lines_in(directory):
    texts = [gzip.decompress(path.read_bytes()).decode() if path.suffix == ".gz" else path.read_text() for path in directory.iterdir()]
    return sorted(filter(None, texts))


@pytest.mark.needs("root", "logrotate")
def test_logs_are_kept_for_their_days_and_no_longer(tmp_path):
    directory = tmp_path / "logs"
    directory.mkdir()
    site = preflight.site(tmp_path / "site", celery_app_user="root", __model_overrides={"celery_app.logs": str(directory)})
    (tmp_path / "rule").write_text(site.render("celery_app/templates/logrotate.j2"))
    write(directory / "busy.log", "today", 0)
    for number in range(20):
        write(directory / f"busy.log{dated(1 + number / 100)}", "yesterday", 1 + number / 100)
    write(directory / f"busy.log{dated(13.9)}", "nearly expired", 13.9)
    write(directory / f"busy.log{dated(15.1)}", "expired", 15.1)
    write(directory / "removed.log", "", 1)
    write(directory / f"removed.log{dated(15.1)}", "expired", 15.1)
    write(directory / "removed.log.1", "expired", 15.1)

    subprocess.run(["logrotate", "--force", f"--state={tmp_path / 'state'}", tmp_path / "rule"], check=True)

    assert lines_in(directory) == ["nearly expired", "today", *["yesterday"] * 20]
    assert len(list(directory.glob("busy.log-*.gz"))) == 21
    assert [path.name for path in directory.glob("removed*")] == ["removed.log"]


@pytest.mark.promise("A flood of logs nearly fills the disk")
def test_flood_deletes_the_oldest_logs_and_is_reported(tmp_path, monkeypatch):
    directory = tmp_path / "shop"
    directory.mkdir()
    for days_ago, name in enumerate(("default", "beat", "default", "mail"), start=1):
        write(directory / f"{name}.log{dated(days_ago)}", f"day {days_ago}", days_ago)
    write(directory / f"export{dated(9)}", "not a log", 9)
    write(directory / "default.log", "flood", 0)
    assert logs.check("one", str(tmp_path)).findings == []
    # The disk has room for three rotated files.
    usage = shutil.disk_usage(directory)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=(len(list(directory.glob("*.log-2*"))) <= 3) * 2**40))

    rotation.rotate(directory / "default.log")

    assert [text for text in lines_in(directory) if "deleted" not in text] == ["day 1", "day 2", "flood", "not a log"]
    [finding] = logs.check("one", str(tmp_path)).findings
    assert f"the logs of shop on one up to {time.strftime('%Y-%m-%d', time.gmtime(time.time() - 3 * DAY))}" in finding.text
