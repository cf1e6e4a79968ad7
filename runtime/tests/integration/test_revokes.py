"""A revoke takes effect although no worker runs, or raises an error."""

from contextlib import ExitStack

import pytest
import redis

from celery_platform._control import revoke_stores
from celery_platform._core import layout
from celery_platform._legacy import revokes as legacy
from support.shop import use_broker
from support.sites import cli, wait_for
from support.targets import slow_cases

SHOP = """
from celery import Celery

app = Celery("shop")

@app.task(name="note")
def note(name):
    with open("ran", "a") as file:
        print(name, file=file)
"""
REVOKE = "app.AsyncResult('revoked').revoke(); app.control.revoke_by_stamped_headers({'order': ['7']})"
BROKERS = ["redis", "rabbitmq", *slow_cases("rabbitmq unrestricted")]


@pytest.fixture(params=["redis", *slow_cases("rabbitmq")])
def shop(request, site, redis_url):
    site.write(SHOP)
    site.set(key_prefix="shop:", queues='["default", "later"]')
    use_broker(request, site, redis_url)
    return site


def run(shop, source, role="worker", **options):
    return shop.run("python", "-c", f"import celery_platform; app = celery_platform.load({role!r})\n{source}", **options)


def send_tasks(shop, **options):
    app = shop.producer()
    app.send_task("note", ("revoked",), queue="later", task_id="revoked", **options)
    app.send_task("note", ("stamped",), queue="later", stamped_headers=["order"], order="7", **options)
    app.send_task("note", ("wanted",), queue="later", **options)


def assert_only_the_wanted_task_runs(shop, *options):
    ran = shop.folder / "ran"
    with shop.worker("--queues=later", "--concurrency=1", *options):
        wait_for("the wanted task", lambda: ran.exists() and "wanted" in ran.read_text(), why=shop.log)
    assert ran.read_text() == "wanted\n"


@pytest.mark.promise("A task is revoked while no worker runs")
@pytest.mark.parametrize("shop", BROKERS, indirect=True)
def test_revoke_without_a_worker_takes_effect(shop):
    send_tasks(shop)
    run(shop, REVOKE)
    assert_only_the_wanted_task_runs(shop)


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
        assert (shop.folder / "imported-revoked-one@here").exists()
    assert_only_the_wanted_task_runs(shop, "--hostname=two@here")


@pytest.mark.slow
@pytest.mark.parametrize("shop", ["redis"], indirect=True)
def test_digests_of_an_earlier_release_are_honoured(shop, redis_url):
    # The digests of "revoked" and ["order", "7"], as 0.9.0 stored them.
    digests = [bytes.fromhex(text) for text in ("5b509f63a4cef94623e7e19eaacce03a", "96317d287a91022422ef1cb3386764d9")]
    redis.Redis.from_url(redis_url).zadd(f"shop:{legacy.DIGESTS}", dict.fromkeys(digests, 1))
    send_tasks(shop, countdown=1)
    assert_only_the_wanted_task_runs(shop)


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
        # This is what a reconnect of all workers does.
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
