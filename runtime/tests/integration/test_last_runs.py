"""The last run times that several beats share through Redis. test_beat_lock.py lets real beats take over."""

from celery import Celery
from celery.beat import Scheduler

from celery_platform._beat.last_runs import LastRuns
from support.sentinels import Servers


def scheduler(entries):
    app = Celery(set_as_current=False)
    app.conf.beat_schedule = {f"entry-{number}": {"task": "job", "schedule": 60} for number in range(entries)}
    return Scheduler(app)


def bytes_per_run(client, entries):
    """Run 100 entries, check that a standby would continue from their times, and return the bytes that Redis received for each."""
    active, standby = scheduler(entries), scheduler(entries)
    shared = LastRuns(client, f"last-runs-{entries}", active)
    shared.save()
    before = client.info()["total_net_input_bytes"]
    for number, entry in enumerate(list(active.schedule.values())[:100]):
        ran = active.reserve(entry)
        shared.save()
        if number % 9 == 0:
            LastRuns(client, f"last-runs-{entries}", standby).load()
            assert standby.schedule[entry.name].last_run_at == ran.last_run_at
    return (client.info()["total_net_input_bytes"] - before) / 100


def test_run_costs_about_the_same_bytes_in_a_larger_schedule(tmp_path):
    with Servers(tmp_path) as servers:
        client = servers.client(servers.redis())
        assert bytes_per_run(client, 2000) < 2 * bytes_per_run(client, 200)
