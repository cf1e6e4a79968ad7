"""The log that keeps a killed beat's last runs. test_beat_outages.py kills real beats."""

from celery import Celery
from celery.beat import PersistentScheduler

from celery_platform._beat.run_log import RunLog


def test_runs_that_the_schedule_file_lacks_are_recovered(tmp_path):
    app = Celery(set_as_current=False)
    app.conf.beat_schedule = {name: {"task": name, "schedule": 60} for name in ("sent", "waiting")}
    first = PersistentScheduler(app, schedule_filename=str(tmp_path / "schedule"))
    sent = next(first.schedule["sent"])
    RunLog(first).add(sent)
    first.close()
    with (tmp_path / "schedule.runs").open("a") as file:
        file.write('["sent", 1, 7]\n["removed", 1, 1]\n["waiting", 99999')

    second = PersistentScheduler(app, schedule_filename=str(tmp_path / "schedule"))
    RunLog(second).recover()

    assert [second.schedule[name].total_run_count for name in ("sent", "waiting")] == [1, 0]
    assert second.schedule["sent"].last_run_at == sent.last_run_at
    second.close()
