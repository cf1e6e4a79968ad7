"""The file-based scheduler's last run times are on disk before beat exits."""

import shelve

import pytest
from celery import Celery

from celery_platform._beat import schedule_file


def test_last_run_is_in_the_file_after_each_sync_with_ndbm(tmp_path):
    ndbm, path = pytest.importorskip("dbm.ndbm"), str(tmp_path / "schedule")
    shelve.Shelf(ndbm.open(path, "c")).close()
    app = Celery(set_as_current=False)
    app.conf.beat_schedule = {"daily": {"task": "task", "schedule": 86400}}
    schedule_file.install(app)
    scheduler = app.Beat.Service(app, schedule_filename=path).scheduler
    for count in (1, 2):
        scheduler.reserve(scheduler.schedule["daily"])
        scheduler.sync()
        with shelve.Shelf(ndbm.open(path, "r")) as stored:
            assert stored["entries"]["daily"].total_run_count == count
    scheduler.close()
