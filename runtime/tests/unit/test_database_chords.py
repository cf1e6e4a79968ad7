"""Chords and waiting outcomes in `django-db`, on SQLite in memory. Django can be configured only once, so each test runs in a fork."""

import functools
import itertools
import multiprocessing
import re
import string
import time
from contextlib import suppress
from datetime import timedelta
from unittest import mock

from celery import Celery
from celery.app.task import Context
from kombu.exceptions import OperationalError

from celery_platform._compat import extensions
from celery_platform._results import chords, database_chords, ordering, storing
from celery_platform._results.postponed import Outcome

DAY = 86400
#: The ways in which a task ends without storing a state. Without options, its call ignores the result.
UNSTORED_ENDS = [("mark_as_done", {}), *((f"mark_as_{end}", {"store_result": False}) for end in ("done", "failure", "revoked"))]


class Chord:
    """A chord whose tasks the test finishes. `events` has the body's arguments, and the errors of its errback and dead letter."""

    def __init__(self, ids):
        from django_celery_results.backends import DatabaseBackend
        from django_celery_results.models import ChordCounter, TaskResult

        self.rows, self.results, self.events = ChordCounter.objects, TaskResult.objects, []
        app = Celery(broker="memory://")
        app.conf.result_chord_expires = 30 * DAY
        self.backend = app._backend = extensions.subclass(DatabaseBackend, [database_chords._DatabaseChords])(app=app)
        app.send_task = lambda name, args, *_, **options: self.events.append(list(args[0]))

        @app.task(name="errback", shared=False)
        def errback(request, error, traceback):
            self.events.append("errback")

        chords._store_dead_letter = lambda *_: self.events.append("letter")
        self.body = app.signature("body", task_id="body").on_error(app.signature("errback"))
        self.header = [app.GroupResult(id, [*map(app.AsyncResult, id)]) if len(id) > 1 else app.AsyncResult(id) for id in ids]
        self.send()

    def send(self):
        self.backend.apply_chord(("header", self.header), self.body)

    def finish(self, ids, error=None):
        for id in ids:
            request = Context(id=id, group="header", chord=self.body)
            if error:
                self.backend.mark_as_failure(id, error, request=request)
            else:
                self.backend.mark_as_done(id, id.upper(), request=request)

    def clean_up_after(self, days):
        from django.db.models import F

        self.results.update(date_done=F("date_done") - timedelta(days=days))
        with mock.patch.object(database_chords, "time", mock.Mock(time=lambda: time.time() + days * DAY)):
            self.backend.cleanup()


def with_django(test):
    def configure_and_run():
        import django
        from django.conf import settings
        from django.core.management import call_command

        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
        application = "django_celery_results"
        settings.configure(INSTALLED_APPS=[application], MIGRATION_MODULES={application: None}, DATABASES={"default": database})
        django.setup()
        call_command("migrate", run_syncdb=True, verbosity=0)
        test()

    @functools.wraps(test)
    def run_in_fork():
        process = multiprocessing.get_context("fork").Process(target=configure_and_run)
        process.start()
        process.join()
        assert process.exitcode == 0

    return run_in_fork


@with_django
def test_repeated_runs_send_one_body_and_leave_no_rows():
    chord = Chord("abc")
    chord.finish("aab")
    assert chord.events == []
    chord.finish("cca")
    assert (chord.events, chord.rows.count()) == ([["A", "B", "C"]], 0)


@with_django
def test_last_task_deletes_the_rows_of_a_chord_in_few_statements():
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    chord = Chord(string.ascii_lowercase)
    chord.finish(string.ascii_lowercase[:-1])
    with CaptureQueriesContext(connection) as queries:
        chord.finish("z")

    assert ([query["sql"].split()[0] for query in queries].count("DELETE"), chord.rows.count()) == (3, 0)


@with_django
def test_sending_a_new_chord_only_inserts_its_counter():
    """After a read, SQLite does not wait for another writer. After an UPDATE, senders deadlock at MySQL's level REPEATABLE READ."""
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    with CaptureQueriesContext(connection) as queries:
        Chord("ab")

    assert [query["sql"].split()[0] for query in queries] == ["BEGIN", "INSERT", "COMMIT"]


@with_django
def test_rows_are_changed_by_exact_names_with_queries_that_every_database_accepts():
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    connection.features.supports_ignore_conflicts = False
    with CaptureQueriesContext(connection) as queries:
        chord = Chord("abc")
        chord.finish("a")
        chord.clean_up_after(days=2)
        chord.finish("bc", KeyError())
        chord.finish("bc")

    statements = [query["sql"] for query in queries]
    changes = [sql for sql in statements if re.match(r'(DELETE FROM|UPDATE) "\w+chordcounter"', sql)]
    assert changes
    assert [sql for sql in changes if not re.search('"group_id" (=|IN) ', sql) or " OR " in sql] == []
    assert [sql for sql in statements if "IN (SELECT" in sql] == []
    assert (chord.events, chord.rows.count()) == (["errback", ["A", "B", "C"]], 0)


@with_django
def test_chord_in_a_transaction_is_reported_by_its_sender_and_by_the_worker():
    from django.db import transaction

    with mock.patch.object(database_chords.logger, "warning") as warning:
        chord = Chord("ab")
        chord.rows.all().delete()
        assert not warning.called
        with transaction.atomic():
            chord.send()
            transaction.set_rollback(True)
        chord.finish("a")

    sender, worker = (call.args[0] % call.args[1:] for call in warning.call_args_list)
    assert re.search("'header'.*transaction.on_commit", sender)
    assert "no ChordCounter for chord 'header'" in worker


@with_django
def test_body_is_sent_once_and_outside_a_transaction():
    """A body that is a chord inserts a counter, which its tasks must see."""
    from django.db import connection

    chord = Chord("ab")

    def send_task(*_, **__):
        chord.events.append(connection.in_atomic_block)
        # A repeated run ends at the same moment.
        chord.finish("a")

    chord.backend.app.send_task = send_task
    chord.finish("ab")
    assert (chord.events, chord.rows.count()) == ([False], 0)


@with_django
def test_database_error_after_the_body_is_sent_neither_fails_nor_repeats_the_chord():
    from django.db import OperationalError, connection

    for failing in range(1, 9):
        chord = Chord("abc")
        later_statements = itertools.count(1)

        def drop_connection(execute, *arguments, chord=chord, failing=failing, later_statements=later_statements):
            if chord.events and next(later_statements) == failing:
                raise OperationalError("server closed the connection")
            return execute(*arguments)

        with connection.execute_wrapper(drop_connection):
            chord.finish("abc")
        chord.finish("c")
        assert chord.events == [["A", "B", "C"]]
        chord.clean_up_after(days=121)
        assert chord.rows.count() == 0


@with_django
def test_replay_of_a_task_that_ignores_its_result_completes_the_chord():
    for store_result, reported in itertools.product([False, True], [[], ["SUCCESS"]]):
        chord = Chord("ab")
        chord.finish("a", KeyError())
        chord.finish("b")
        request = Context(id="a", group="header", chord=chord.body, ignore_result=store_result, **{ordering.REPORTED: reported})
        if reported:
            chord.backend.store_result("a", "reported", "SUCCESS")
        chord.backend.mark_as_done("a", "returned", request, store_result)
        assert (chord.events, chord.rows.count()) == (["errback", ["reported" if reported else "returned", "B"]], 0)


@with_django
def test_nested_header_waits_for_a_task_whose_id_was_used_before():
    chord = Chord(["a", "bc"])
    chord.backend.store_result("c", "earlier", "SUCCESS")
    chord.finish("abc")
    assert chord.events == [["A", ["B", "C"]]]


@with_django
def test_reading_a_header_may_take_longer_than_the_join_timeout():
    chord = Chord(["a", "bc", "d"])
    # Each reading of the clock finds that the timeout has passed. Celery 5.7's own join tolerates that, but 5.5's does not.
    clock = itertools.count(step=chord.backend.app.conf.result_chord_join_timeout + 1)
    with mock.patch("celery.result.time", mock.Mock(monotonic=lambda: next(clock))):
        chord.finish("abcd")
    assert chord.events == [["A", ["B", "C"], "D"]]


@with_django
def test_header_is_read_although_another_thread_forbids_joins():
    chord = Chord("ab")
    # Celery has one flag for all threads, and each join restores it at its end.
    with mock.patch("celery.result.task_join_will_block", return_value=True):
        chord.finish("ab")
    assert chord.events == [["A", "B"]]


@with_django
def test_replay_reads_the_header_twice_however_many_tasks_failed():
    ids = "abcdefghij"
    chord = Chord(ids)
    chord.finish(ids, KeyError())
    chord.finish("a", KeyError())
    assert chord.events == ["errback"]

    with mock.patch.object(chord.backend, "_tally", wraps=chord.backend._tally) as tally:
        chord.finish(ids + "a")
    assert tally.call_count <= 2
    assert (chord.events, chord.rows.count()) == (["errback", list(ids.upper())], 0)


@with_django
def test_failure_is_reported_after_an_interruption():
    chord = Chord("ab")
    chord.finish("a", KeyError())
    with mock.patch.object(chords, "fail"), mock.patch.object(chord.backend, "get_result", side_effect=SystemExit):
        try:
            chord.finish("b")
        except SystemExit:
            chord.finish("a", KeyError())
    assert chord.events == []
    chord.finish("bb")
    assert chord.events == ["errback"]


@with_django
def test_forgotten_result_ends_the_chord():
    chord = Chord("ab")
    chord.finish("a")
    chord.backend.forget("a")
    chord.finish("b")
    assert (chord.events, chord.rows.count()) == (["errback", "letter"], 0)


@with_django
def test_task_that_stores_no_outcome_ends_the_chord_despite_an_unready_state():
    for state, (mark, options) in itertools.product(["PROGRESS", "RETRY"], UNSTORED_ENDS):
        chord = Chord("ab")
        chord.backend.store_result("a", None, state)
        request = Context(id="a", group="header", chord=chord.body, ignore_result=not options)
        getattr(chord.backend, mark)("a", "value", request=request, **options)
        chord.finish("b")
        assert (chord.events, chord.rows.count()) == (["errback", "letter"], 0)


@with_django
def test_task_that_ignores_its_result_can_report_its_success():
    chord = Chord("a")
    chord.backend.store_result("a", "reported", "SUCCESS")
    chord.backend.mark_as_done("a", "ignored", Context(id="a", group="header", chord=chord.body), False)
    assert chord.events == [["reported"]]


@with_django
def test_task_that_ignores_its_result_can_report_its_failure():
    chord = Chord("a")
    chord.backend.store_result("a", KeyError(), "FAILURE")
    chord.backend.mark_as_done("a", "ignored", Context(id="a", group="header", chord=chord.body), False)
    assert (chord.events, chord.results.get(task_id="a").status) == (["errback"], "FAILURE")


@with_django
def test_earlier_success_is_not_mistaken_for_the_result_of_an_unstored_failure():
    chord = Chord("a")
    chord.backend.store_result("a", "earlier", "SUCCESS")
    chord.backend.mark_as_failure("a", KeyError(), request=Context(id="a", group="header", chord=chord.body), store_result=False)
    assert chord.events == ["errback", "letter"]


@with_django
def test_chord_survives_an_outage_while_its_body_is_sent():
    chord = Chord("a")
    outage = OperationalError("the broker is down")
    with mock.patch.object(type(chord.body), "delay", side_effect=outage), suppress(OperationalError):
        chord.finish("a")
    chord.finish("a")
    assert chord.events == [["A"]]


@with_django
def test_clean_up_keeps_the_results_of_a_running_chord():
    chord = Chord("ab")
    chord.backend.store_result("unrelated", None, "SUCCESS")
    chord.finish("a")
    chord.clean_up_after(days=2)
    assert list(chord.results.values_list("task_id", flat=True)) == ["a"]
    chord.finish("b")
    assert chord.events == [["A", "B"]]


@with_django
def test_chord_that_waits_too_long_loses_its_results():
    chord = Chord("ab")
    chord.finish("a")
    chord.clean_up_after(days=31)
    assert chord.results.count() == 0
    chord.finish("b")
    assert (chord.events, chord.rows.count()) == (["errback", "letter"], 0)

    chord.send()
    chord.finish("a")
    chord.clean_up_after(days=121)
    assert chord.rows.count() == 0


@with_django
def test_late_replay_leaves_a_dead_letter():
    chord = Chord("abc")
    chord.finish("a")
    chord.finish("bc", KeyError())
    chord.finish("b")
    chord.clean_up_after(days=2)
    assert chord.results.count() == 0
    chord.finish("c")
    assert (chord.events, chord.rows.count()) == (["errback", "letter"], 0)


@with_django
def test_failed_chord_ends_with_its_dead_letters_and_can_be_sent_again():
    chord = Chord("ab")
    chord.finish("ab", KeyError())
    chord.send()
    chord.finish("ab", KeyError())
    assert chord.events == ["errback", "errback"]
    chord.clean_up_after(days=89)
    assert chord.rows.count() == 2
    chord.clean_up_after(days=91)
    assert chord.rows.count() == 0


@with_django
def test_replay_completes_a_chord_that_failed_in_version_0_10():
    chord = Chord("abc")
    chord.finish("a")
    chord.finish("bc", KeyError())
    chord.rows.all().delete()
    chord.backend.save_group("header.failed", chord.backend.app.GroupResult("header.failed", chord.header))
    chord.finish("bc")
    assert (chord.events, chord.rows.count()) == (["errback", ["A", "B", "C"]], 0)
    assert not chord.backend.GroupModel.objects.exists()


@with_django
def test_newest_of_several_postponed_successes_is_kept():
    plain = Chord("a").backend
    backend = extensions.subclass(type(plain), [storing._StoringBackend])(app=plain.app)
    results = []
    for age in (30, 20, 25):
        backend._store_or_postpone(Outcome("SUCCESS", "task", age, None, {}, due=time.time() - age, is_late=True))
        results.append(backend.get_task_meta("task", cache=False)["result"])
    assert results == [30, 20, 20]


@with_django
def test_waiting_retry_locks_the_state_before_it_reads_it():
    from django.db import connection
    from django.test.utils import CaptureQueriesContext

    plain = Chord("a").backend
    backend = extensions.subclass(type(plain), [storing._StoringBackend])(app=plain.app)
    with CaptureQueriesContext(connection) as queries:
        backend._store_or_postpone(Outcome("RETRY", "task", KeyError(), None, {}, is_late=True))

    verbs = [query["sql"].split()[0] for query in queries]
    assert (verbs[:2], verbs.index("COMMIT")) == (["BEGIN", "UPDATE"], len(verbs) - 1)
    assert backend.get_state("task") == "RETRY"


@with_django
def test_waiting_retry_that_aborts_its_transaction_is_stored_outside_it():
    from django.db import connection, transaction

    plain = Chord("a").backend

    class Refusing(type(plain)):
        def _store_result(self, *arguments, **options):
            if connection.in_atomic_block:
                # Abort the transaction, as PostgreSQL does after it has refused a NUL.
                transaction.set_rollback(True)
            return super()._store_result(*arguments, **options)

    backend = extensions.subclass(Refusing, [storing._StoringBackend])(app=plain.app)
    backend._store_or_postpone(Outcome("RETRY", "task", KeyError(), None, {}, is_late=True))

    assert backend.get_state("task") == "RETRY"
