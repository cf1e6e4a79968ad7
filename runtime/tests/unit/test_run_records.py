"""The files of recorded runs, and the rule that attributes errors to a release."""

import random
import time
from collections import Counter
from dataclasses import replace

import pytest

from celery_platform._control import ping
from celery_platform._core import run_records
from celery_platform._core.outcomes import Outcome
from celery_platform._core.run_records import DAY, HOUR, MAX_NAMES, OTHERS, WEEK, Tallies, bucket, percentile
from celery_platform._observability import run_files, run_recorder, run_summary
from celery_platform._observability.run_recorder import Recorder
from celery_platform._observability.run_summary import Summary, regressions

START = 1_800_000_000 // HOUR * HOUR


@pytest.fixture(autouse=True)
def no_pending_runs():
    run_recorder._ended.clear()


def run(recorder, outcomes, now, name="mail"):
    """Record runs, given as `s` for a success, `e` for an error and `k` for a killed process."""
    for letter in outcomes:
        reason, error = {"s": ("", ""), "e": ("failed", "NameError"), "k": ("worker-lost", "WorkerLostError")}[letter]
        run_recorder._ended.append((name, Outcome.FAILURE if error else Outcome.SUCCESS, reason, error, now, 0.1, None))
    recorder.flush(now)
    return recorder


def worker(folder, release, outcomes, now):
    return run(Recorder(folder, release, now), outcomes, now)


def blamed(*workers):
    summaries = {str(id(one)): Summary.from_json(one.summary([], False).to_json()) for one in workers}
    return [found["task"] for found in regressions(summaries, workers[0].release)]


def totals(folder):
    return Tallies.merged(period.tasks for period in run_records.read(folder, 0, 2**40))


@pytest.mark.parametrize(
    ("before", "after", "is_blamed"),
    [
        ("s" * 50, "e" * 5, True),
        ("s" * 50, "eeseeeeseeee", True),
        ("sssse" * 20 + "s", "e" * 10, True),
        ("s", "e" * 9, True),
        pytest.param("s" * 50, "e" * 4, False, id="too few runs"),
        pytest.param("", "e" * 50, False, id="new task"),
        pytest.param("s" * 500 + "e", "e" * 50, False, id="outage began before the switch"),
        pytest.param("s" * 500 + "eees", "e" * 50, False, id="partial outage began before the switch"),
        pytest.param("e" * 50, "e" * 50, False, id="the release does not fix it"),
        pytest.param("s" * 50, "e" * 20 + "s" * 6, False, id="the outage has ended"),
        pytest.param("s" * 50, "se" * 20, False, id="half fail"),
        pytest.param("sse" * 20 + "s", "e" * 6, False, id="chance"),
    ],
)
def test_errors_are_attributed_to_a_release(tmp_path, before, after, is_blamed):
    worker(tmp_path, "old", before, START)
    assert blamed(worker(tmp_path, "new", after, START + 10)) == ["mail"] * is_blamed


@pytest.mark.parametrize(("elsewhere", "expected"), [("ssss", ["mail"]), ("sssee", [])])
def test_errors_that_the_old_release_shares_on_another_host_do_not_count(tmp_path, elsewhere, expected):
    worker(tmp_path, "old", "s" * 50, START)
    assert blamed(worker(tmp_path, "new", "e" * 20, START + 10), worker(None, "old", elsewhere, START + 10)) == expected


def test_runs_of_several_workers_add_up(tmp_path):
    worker(tmp_path, "old", "s" * 50, START)
    first, second = (worker(tmp_path, "new", "eee", START + 10) for _ in range(2))
    assert (blamed(first), blamed(first, second)) == ([], ["mail"])


def test_release_that_has_worked_is_not_blamed_for_a_later_outage(tmp_path):
    worker(tmp_path, "old", "s" * 50, START)
    new = run(worker(tmp_path, "new", "s" * 10, START + 10), "", START + 60)
    assert blamed(run(new, "e" * 50, START + 70)) == []
    assert blamed(worker(tmp_path, "new", "e" * 50, START + 80)) == []


def test_unreliable_task_rarely_stops_a_good_release(tmp_path):
    generator, stopped = random.Random(1), 0
    for number in range(300):
        before, after = ("".join(generator.choices("se", (7, 3), k=count)) for count in (100, generator.randint(5, 12)))
        worker(tmp_path / str(number), "old", before, START)
        stopped += len(blamed(worker(tmp_path / str(number), "new", after, START + 10)))
    assert stopped == 0


@pytest.mark.parametrize(("before", "lost"), [("sss", 6), ("skk", 0)])
def test_dead_processes_count_only_if_the_task_worked_before(tmp_path, before, lost):
    worker(tmp_path, "old", before, START)
    worker(tmp_path, "new", "kk", START + 5)
    assert worker(tmp_path, "new", "k" * 6, START + 10).lost == lost


def test_hours_are_merged_without_loss_and_deleted_after_a_week(tmp_path):
    recorder = Recorder(tmp_path, "one", START)
    for minute in range(90):
        run(recorder, "sse", START + 60 * minute + 59)
    run(recorder, "", START + 90 * 60)
    worker(tmp_path, "two", "s", START + 100 * 60)
    expected = totals(tmp_path)["mail"].to_json()
    (tmp_path / f"{START}.killed.new").touch()

    run_files.tidy(tmp_path, START + DAY)

    assert sorted(path.name for path in tmp_path.iterdir()) == [f"{START}.jsonl", f"{START + HOUR}.jsonl"]
    assert (totals(tmp_path)["mail"].to_json(), expected["succeeded"], expected["failed"]) == (expected, 181, 90)
    periods = [(period.release, period.minutes.bit_count()) for period in run_records.read(tmp_path, 0, 2**40)]
    assert periods == [("one", 60), ("one", 30), ("two", 1)]
    run_files.tidy(tmp_path, START + WEEK + HOUR + 1)
    assert [path.name for path in tmp_path.iterdir()] == [f"{START + HOUR}.jsonl"]


def test_interrupted_merge_counts_no_run_twice(tmp_path):
    worker(tmp_path, "one", "sss", START)
    ((path, content),) = ((path, path.read_bytes()) for path in tmp_path.iterdir())
    run_files.tidy(tmp_path, START + DAY)
    path.write_bytes(content)
    assert totals(tmp_path)["mail"].succeeded == 3


def test_names_are_bounded(tmp_path):
    recorder = Recorder(tmp_path, "one", START)
    run_recorder._ended.extend((f"{number}" + "x" * 999, Outcome.SUCCESS, "", "", START, 0.1, None) for number in range(3 * MAX_NAMES))
    recorder.flush(START)
    found = totals(tmp_path)
    assert (len(found), found[OTHERS].succeeded, max(map(len, found))) == (MAX_NAMES + 1, 2 * MAX_NAMES, run_records.MAX_TEXT)


@pytest.mark.parametrize(
    "line",
    [
        b"\0\xff",
        b"[]",
        b"[" * 100_000,
        b'{"start": NaN, "release": "a", "minutes": 1, "tasks": {}}',
        b'{"start": 1, "release": "a", "minutes": 1, "tasks": {"mail": {"succeeded": -1}}}',
        b'{"start": 1, "release": "a", "minutes": 1, "tasks": {"mail": {"durations": {"x": 1}}}}',
    ],
    ids=range(6),
)
def test_damaged_line_is_skipped(tmp_path, line):
    worker(tmp_path, "one", "ss", START)
    (path,) = tmp_path.iterdir()
    path.write_bytes(line + b"\n" + path.read_bytes())
    assert [period.tasks["mail"].succeeded for period in run_records.read(tmp_path, 0, 2**40)] == [2]


def test_unwritable_directory_is_logged_once_and_the_minute_is_written_later(tmp_path, caplog):
    (folder := tmp_path / "runs").touch()
    recorder = run(worker(folder, "one", "ss", now := time.time() // 60 * 60), "s", now + 2)
    folder.unlink()
    recorder.flush(now + 4)
    assert (caplog.text.count("Cannot record"), totals(folder)["mail"].succeeded) == (1, 3)


@pytest.mark.parametrize("seconds", [0.02, 0.3, 7, 3600])
def test_percentile_is_within_nine_percent(seconds):
    histogram = Counter({bucket(seconds / 10): 90, bucket(seconds): 10})
    assert (percentile(histogram, 0.5), percentile(histogram, 0.95)) == pytest.approx((seconds / 10, seconds), rel=0.091)


@pytest.mark.parametrize(("uptimes", "error"), [([3, 6, 9], ""), ([9, 2, 5], ""), ([9, 2, 5, 1], "it keeps restarting")])
def test_worker_with_long_tasks_may_restart_once_during_its_test(monkeypatch, uptimes, error):
    working = Recorder(None, "new", START).summary([], True)
    replies, seen = iter({"one": replace(working, uptime=uptime)} for uptime in uptimes), {}
    monkeypatch.setattr(run_summary, "ask", lambda *_, **__: next(replies))
    (answer,) = [one for number in range(len(uptimes)) for one in ping._judge_busy(None, ["one"], seen, number == len(uptimes) - 1)]
    assert (answer.error.partition(",")[0], isinstance(answer, ping.UntestedPing)) == (error, not error)
