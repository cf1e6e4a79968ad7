"""A revoke stops the work that existed when it was made, even if no worker runs, or raises an error."""

import json
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import redis

from celery_platform._compat.queue_counts import verified_counts
from celery_platform._control import revoke_stores
from celery_platform._core import layout, revoke_rules
from celery_platform._legacy import revokes as legacy
from celery_platform.settings import load_settings
from support.shop import use_broker
from support.sites import cli, wait_for
from support.targets import slow_cases

SHOP = """
from celery import Celery, group

app = Celery("shop")

@app.task(name="note")
def note(name):
    with open("ran", "a") as file:
        print(name, file=file)

@app.task(name="nothing")
def nothing():
    pass

@app.task(name="replaced", bind=True)
def replaced(self):
    return self.replace(group(nothing.si(), nothing.si()))

@app.task(name="retried", bind=True)
def retried(self):
    assert self.request.headers is None
    if not self.request.retries:
        raise self.retry(countdown=0)
    note(f"retry of {self.request.properties['celery_platform_created']}")

@app.task(name="sends")
def sends():
    note.si("sent by a body").set(task_id="child").delay()
"""
REVOKE = "app.AsyncResult('revoked').revoke(); app.control.revoke_by_stamped_headers({'order': ['7']})"
SEND = """
def send(name):
    app.send_task('note', (f'{name} ID',), task_id='revoked')
    app.send_task('note', (f'{name} stamp',), stamped_headers=['order'], order='7')
"""
WORKFLOWS = """
import time
from celery import chord, group
from shop import *

def step(id):
    return note.si(id).set(task_id=id)

(nothing.si() | nothing.si() | step("chain")).delay()
(replaced.si() | step("after-replacement")).delay()
chord([nothing.si(), nothing.si()], step("chord")).delay()
nothing.apply_async(link=step("link"))
stamped = nothing.si() | note.si("stamped")
stamped.tasks[1].stamp(order="7")
stamped.delay()
sends.delay()
retried.delay()
print(time.time())
app.control.revoke(["chain", "after-replacement", "chord", "link", "child"])
app.control.revoke_by_stamped_headers({"order": "7"})
"""
BROKERS = ["redis", "rabbitmq", *slow_cases("rabbitmq unrestricted")]


@pytest.fixture(params=["redis", *slow_cases("rabbitmq")])
def shop(request, site, redis_url):
    site.write(SHOP)
    site.set(key_prefix="shop:", queues='["default", "later"]')
    use_broker(request, site, redis_url)
    return site


def run(shop, source, role="worker", **options):
    return shop.run("python", "-c", f"import celery_platform; app = celery_platform.load({role!r})\n{source}", **options)


def ran(shop):
    path = shop.folder / "ran"
    return sorted(path.read_text().splitlines()) if path.exists() else []


def outlast_clock_tolerance():
    time.sleep(revoke_rules.CLOCK_TOLERANCE)


def store_of(shop):
    with pytest.MonkeyPatch.context() as patch:
        for name, value in shop.environment.items():
            patch.setenv(name, value)
        return revoke_stores.revoke_store(shop.producer(), load_settings())


def send_tasks(shop, **options):
    app = shop.producer()
    app.send_task("note", ("revoked",), queue="later", task_id="revoked", **options)
    app.send_task("note", ("stamped",), queue="later", stamped_headers=["order"], order="7", **options)
    app.send_task("note", ("wanted",), queue="later", **options)


def assert_only_the_wanted_task_runs(shop, *options):
    with shop.worker("--queues=later", "--concurrency=1", *options):
        wait_for("the wanted task", lambda: "wanted" in ran(shop), why=shop.log)
    assert ran(shop) == ["wanted"]


@pytest.mark.promise("A task is revoked while no worker runs")
@pytest.mark.parametrize("shop", BROKERS, indirect=True)
def test_revoke_without_a_worker_takes_effect(shop):
    send_tasks(shop)
    run(shop, REVOKE)
    assert_only_the_wanted_task_runs(shop)


@pytest.mark.parametrize("shop", ["redis", "rabbitmq"], indirect=True)
def test_task_sent_after_a_revoke_runs_on_a_worker_that_starts_later(shop):
    run(shop, f"{SEND}send('old'); {REVOKE}")
    outlast_clock_tolerance()
    run(shop, f"{SEND}send('new')")
    with shop.worker("--queues=default"):
        wait_for("the new tasks", lambda: "new stamp" in ran(shop), why=shop.log)
    assert ran(shop) == ["new ID", "new stamp"]


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_sender_whose_clock_is_ahead_revokes_its_own_task(shop):
    ahead = "import time; clock = time.time; time.time = lambda: clock() + 600"
    revoked = "app.send_task('note', ('revoked',), queue='later', task_id='revoked').revoke()"
    run(shop, f"{ahead}; {revoked}; app.send_task('note', ('wanted',), queue='later')")
    assert_only_the_wanted_task_runs(shop)


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_revoke_from_a_clock_that_is_far_ahead_does_not_misdate_or_hide_later_revokes(shop):
    store = store_of(shop)
    run(shop, "import time; clock = time.time; time.time = lambda: clock() + 86400; app.control.revoke('early')")
    assert list(store.read()) == ['"early"']

    store.add({'"later"': None})

    assert store.poll()['"later"'] == pytest.approx(time.time(), abs=600)
    assert store.poll() == {}


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
@pytest.mark.parametrize(("sender_lead", "reader_lead"), [(600, 0), (600, 600), (0, -600)])
def test_each_revoke_is_read_at_the_next_poll_although_clocks_differ(shop, monkeypatch, sender_lead, reader_lead):
    store = store_of(shop)
    clock = time.time
    for revoke, lead in [('"first"', sender_lead), ('"second"', 0), ('"third"', sender_lead / 2)]:
        monkeypatch.setattr(time, "time", lambda lead=lead: clock() + lead)
        store.add({revoke: None})

        monkeypatch.setattr(time, "time", lambda: clock() + reader_lead)
        assert revoke in store.poll()


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_uuid_that_was_revoked_before_it_was_sent_does_not_run_on_a_new_worker(shop):
    task_id = uuid.uuid4()
    run(shop, f"app.control.revoke('{task_id}')")
    outlast_clock_tolerance()
    run(shop, f"app.send_task('note', ('revoked',), queue='later', task_id='{task_id}'); app.send_task('note', ('wanted',), queue='later')")
    assert_only_the_wanted_task_runs(shop)


def test_revoke_applies_to_later_steps_of_workflows_sent_before_it(shop, redis_url):
    shop.set(result_backend=f"{redis_url}/1")
    sent = float(run(shop, WORKFLOWS).stdout)
    outlast_clock_tolerance()
    with shop.worker("--queues=default"):
        wait_for("all steps", lambda: shop.log().count("Discarding revoked task") + len(ran(shop)) == 7, why=shop.log)
    retry, *others = ran(shop)
    assert others == ["sent by a body"]
    assert float(retry.removeprefix("retry of ")) <= sent + 0.001


def test_missing_ids_are_ignored(shop):
    send_tasks(shop)
    run(shop, "app.control.revoke([None, 'revoked'])")
    with shop.worker("--queues=default"):
        # Plain Celery sends the None, which its own handler cannot log.
        control = shop.producer().control
        (reply,) = control.revoke(["other", None], reply=True, limit=1, timeout=60)
    assert [list(answer) for answer in reply.values()] == [["ok"]]
    assert list(store_of(shop).read()) == ['"revoked"', '"other"']


@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_killed_worker_returns_its_revokes_to_a_broker_that_lost_them(shop, redis_url):
    shop.environment["STATE_DIRECTORY"] = str(shop.folder)
    with shop.worker("--queues=default", "--hostname=one@here", "--pool=solo") as worker:
        run(shop, f"{REVOKE}; app.control.ping(limit=1, timeout=60)")
        worker.kill()
        worker.wait()
    stored = store_of(shop).read()
    redis.Redis.from_url(redis_url).flushall()
    with (shop.folder / "revokes-one@here").open("ab") as file:
        file.write(b'\n\xff\nnan "never"\n17.5 "cut o')
    with shop.worker("--queues=default", "--hostname=one@here", "--pool=solo"):
        assert len(stored) == 2
        assert store_of(shop).read() == pytest.approx(stored, abs=revoke_rules.CLOCK_TOLERANCE)


@pytest.mark.parametrize("shop", ["rabbitmq", *slow_cases("rabbitmq unrestricted")], indirect=True)
def test_simultaneous_readers_take_turns(shop, monkeypatch):
    readers, revokes = 6, {str(number): number + 0.5 for number in range(20)}
    stores, start, alone = [store_of(shop) for _ in range(readers)], threading.Barrier(readers), threading.Lock()
    for revoke, when in revokes.items():
        stores[0].add({revoke: when})

    def count_slowly(*arguments):
        """Answer as late as a busy broker."""
        assert alone.acquire(blocking=False), "two readers use the queue"
        counts = verified_counts(*arguments)
        time.sleep(0.1)
        alone.release()
        return counts

    def read(store):
        start.wait()
        return store.read()

    monkeypatch.setattr("celery_platform._brokers.rabbitmq.browsing.verified_counts", count_slowly)
    with ThreadPoolExecutor(readers) as threads:
        assert list(threads.map(read, stores)) == [revokes] * readers


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_legacy_revokes_apply_and_are_timestamped_once(shop):
    run(shop, f"{SEND}send('old')")
    with shop.producer().producer_or_acquire() as producer:
        producer.publish(
            '"revoked"\n["order", "7"]', exchange=layout.REVOKE_EXCHANGE, routing_key=layout.REVOKES, content_type="text/plain"
        )
    dated = store_of(shop).read()
    outlast_clock_tolerance()
    run(shop, f"{SEND}send('new')")
    with shop.worker("--queues=default"):
        wait_for("the new tasks", lambda: "new stamp" in ran(shop), why=shop.log)
    assert ran(shop) == ["new ID", "new stamp"]
    assert store_of(shop).read() == dated


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_lookup_distinguishes_a_revoked_task_from_one_that_is_sent_again(shop):
    run(shop, "app.send_task('note', task_id='old'); app.control.revoke(['old', 'new'])")
    outlast_clock_tolerance()
    run(shop, "app.send_task('note', task_id='new')")
    assert [json.loads(cli(shop, "task", id, "--json").stdout)["state"] for id in ("old", "new")] == ["revoked", "queued"]


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["threads", "gevent"])
def test_countdown_is_revoked_in_every_pool(shop, pool):
    send_tasks(shop, countdown=3)
    run(shop, REVOKE)
    assert_only_the_wanted_task_runs(shop, f"--pool={pool}")


def test_worker_stores_the_revoke_of_a_monitor(shop):
    shop.set(monitor_commands='["revoke", "revoke_by_stamped_headers"]')
    send_tasks(shop)
    assert "No worker confirmed the revoke" in run(shop, REVOKE, "monitor", check=False).stderr
    with shop.worker("--queues=default") as worker:
        run(shop, REVOKE, "monitor")
        worker.kill()
        worker.wait()
    assert_only_the_wanted_task_runs(shop, "--hostname=another@here")


@pytest.mark.slow
def test_refused_revoke_raises_and_is_not_stored(shop):
    shop.set(control_commands='["shutdown"]')
    with shop.worker("--queues=default"):
        assert "is not listed in" in run(shop, REVOKE, check=False).stderr
    send_tasks(shop)
    with shop.worker("--queues=later"):
        wait_for("the task", lambda: "Task note[revoked] succeeded" in shop.log(), why=shop.log)


@pytest.mark.slow
def test_revoke_for_another_broker_is_only_broadcast(shop, redis_url):
    run(shop, f"app.control.revoke('revoked', connection=app.connection_for_write('{redis_url}/5'))")
    send_tasks(shop)
    with shop.worker("--queues=later"):
        wait_for("the task", lambda: "Task note[revoked] succeeded" in shop.log(), why=shop.log)


def test_revokes_in_the_file_of_an_earlier_release_reach_other_workers(shop):
    shop.environment["STATE_DIRECTORY"] = f"{shop.folder}:{shop.folder}/tmp"
    (shop.folder / "revoked-one@here").write_bytes(b'"revoked"\n\xff\n[1]\n17\n["order", "7"]\n"cut o')
    send_tasks(shop)
    with shop.worker("--queues=default", "--hostname=one@here"):
        assert set(store_of(shop).read()) == {'"revoked"', "17", '["order", "7"]'}
    assert_only_the_wanted_task_runs(shop, "--hostname=two@here")


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_digests_of_an_earlier_release_are_honoured(shop, redis_url):
    # The digests of "revoked" and ["order", "7"], as 0.9.0 stored them.
    digests = [bytes.fromhex(text) for text in ("5b509f63a4cef94623e7e19eaacce03a", "96317d287a91022422ef1cb3386764d9")]
    redis.Redis.from_url(redis_url).zadd(f"shop:{legacy.DIGESTS}", dict.fromkeys(digests, 1))
    send_tasks(shop, countdown=1)
    assert_only_the_wanted_task_runs(shop)
    run(shop, f"{SEND}send('new')")
    with shop.worker("--queues=default"):
        wait_for("the new tasks", lambda: ran(shop) == ["new ID", "new stamp", "wanted"], why=shop.log)


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_full_redis_accepts_revokes_and_keeps_the_latest(shop, redis_url):
    server = redis.Redis.from_url(redis_url)
    send_tasks(shop)
    server.config_set("maxmemory", 1)
    try:
        run(shop, f"app.control.revoke([f'old-{{number}}' for number in range({layout.MAX_REVOKES})]); {REVOKE}")
    finally:
        server.config_set("maxmemory", 0)
    assert server.zcard(f"shop:{layout.REVOKES}") == layout.MAX_REVOKES
    assert server.zrange(f"shop:{layout.REVOKES}", 0, 0) == [b'"old-2"']
    assert_only_the_wanted_task_runs(shop)


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["rabbitmq"], indirect=True)
def test_workers_that_start_together_read_and_merge_the_revokes(shop):
    count = revoke_stores.MERGE_ABOVE + 1
    run(shop, f"for number in range({count}): app.control.revoke(str(number))")
    with ExitStack() as workers:
        for number in range(3):
            workers.enter_context(shop.worker(f"--hostname={number}@here", "--pool=solo"))
        # This has the same effect as a reconnection of all workers.
        answers = shop.producer().control.broadcast("load_revokes", reply=True, limit=3, timeout=60)
    assert [reply for answer in answers for reply in answer.values()] == [{"ok": f"{count} revokes loaded"}] * 3
    assert run(shop, f"print(app.connection().channel().queue_declare('{layout.REVOKES}', passive=True)[1])").stdout == "1\n"


@pytest.mark.slow
@pytest.mark.parametrize("broker", ["rabbitmq", "redis"])
def test_revokes_move_to_another_broker(site, redis_url, rabbitmq, broker):
    logins = {"redis": (f"{redis_url}/0", ""), "rabbitmq": (rabbitmq[0], "guest")}
    url, password = logins.pop(broker)
    ((old_url, old_password),) = logins.values()
    site.write(SHOP)
    site.set(key_prefix="shop:", queues='["default", "later"]', broker_url=old_url)
    site.secret(broker_password=old_password)
    run(site, f"for id in ('revoked', 'wanted'): app.send_task('note', (id,), queue='later', task_id=id, countdown=1)\n{REVOKE}")
    # This declares the queue of dead letters, which every deployed broker has.
    cli(site, "dead-letters", "list")
    site.set(broker_url=url)
    site.secret(broker_password=password)
    with site.worker("--queues=later", "--concurrency=1"):
        site.run("python", "-m", "celery_platform.cli", "move-tasks", "--from", old_url, input=f"{old_password}\n")
        wait_for("the wanted task", lambda: "Task note[wanted] succeeded" in site.log(), why=site.log)
    assert (site.folder / "ran").read_text() == "wanted\n"
