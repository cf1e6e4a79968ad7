"""Each row of the table in docs/explanation/full-redis.md, on a Redis that was full before the worker started, with the roles' users."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
import redis
from celery import VERSION, chord

from support import REPOSITORY, permissions
from support.sentinels import MASTER, Servers
from support.sites import CELERY, Site, cli, wait_for
from support.watchers import running

MIB = 2**20
SHOP = """
import os, time
from celery import Celery, group

app = Celery("shop")
app.conf.beat_schedule = {"tick": {"task": "echo", "schedule": 1, "args": [os.environ.get("BEAT")]}}

def echo(value):
    return value

for name in ("echo", "rated", "serial"):
    app.task(name=name)(echo)

def fail(size=1):
    raise ValueError("x" * size)

for name in ("fail", "fragile"):
    app.task(name=name)(fail)

@app.task(name="large")
def large(size):
    return "x" * size

@app.task(name="retry", bind=True)
def retry(self):
    if self.request.retries < 2:
        raise self.retry(countdown=self.request.retries)
    return self.request.retries

@app.task(name="crash")
def crash():
    if not os.path.exists("crashed"):
        os.mkdir("crashed")
        os._exit(1)
    return "survived"

@app.task(name="split", bind=True)
def split(self):
    return self.replace(group(app.signature("echo", [number]) for number in range(3)))

@app.task(name="flood")
def flood():
    for sent in range(300):
        try:
            app.send_task("echo", ["x" * 100_000], queue="idle", retry=False)
        except Exception:
            break
    return sent

@app.task(name="block")
def block():
    while not os.path.exists("unblock"):
        time.sleep(0.05)

@app.task(name="save")
def save():
    app.GroupResult("saved", [app.AsyncResult("echo0")]).save()

@app.task(name="cache")
def cache():
    app.backend.client.set("shop:cache", 1)
"""


class Incident:
    """A deployment on its own Redis. The worker does not consume the queue `idle`."""

    def __init__(self, servers):
        self.servers, self.port, self.site = servers, servers.redis(), Site(servers.folder)
        self.server = redis.Redis("127.0.0.1", self.port)
        # The rules of producers and monitors need Redis 7.
        self.has_selectors = not self.server.info()["redis_version"].startswith("6.")
        for user in (permissions.APPLICATION, permissions.PRODUCER, permissions.MONITORING):
            permissions.add_redis_user(self.server, user, like=user if self.has_selectors else permissions.APPLICATION)
        self.site.write(SHOP)
        self.site.secret(broker_password=permissions.PASSWORD, result_backend_password=permissions.PASSWORD)
        self.site.set(broker_url=self.url(), result_backend=self.url(), key_prefix="shop:", publish_timeout="1")
        self.site.set(queues='["default", "idle"]', rate_limits='{"rated": "1/h"}', concurrency_limits='{"serial": 1}')
        self.site.set(breakers='{"fragile": {"failures": 1, "reset": 3600}}')
        self.app = self.site.producer()
        # The tests poll for results. A subscription would outlive the server, and try to reconnect.
        self.app.backend.result_consumer.consume_from = lambda _: None

    def url(self, user=permissions.APPLICATION):
        return f"redis://{user}@127.0.0.1:{self.port}/0"

    @contextmanager
    def logged_in_as(self, user):
        self.site.set(broker_url=self.url(user), result_backend=self.url(user))
        try:
            yield
        finally:
            self.site.set(broker_url=self.url(), result_backend=self.url())

    def task(self, name, *arguments, **options):
        return self.app.signature(name, arguments, **options)

    def send(self, id, name, *arguments, **options):
        self.app.send_task(name, arguments, task_id=id, **options)

    def exceed_limit_by(self, size):
        """Fill Redis with data that draining does not free."""
        self.server.setrange("ballast", size + 4 * MIB, "x")
        self.server.config_set("maxmemory", self.server.info("memory")["used_memory"] - size)

    def worker(self, *options):
        return self.site.worker("--queues=default", *options)

    def wait(self, what, condition):
        return wait_for(what, condition, seconds=15, why=lambda: self.site.log()[-4000:])

    def result(self, id, state="SUCCESS"):
        self.wait(f"{state} of {id}", lambda: self.app.backend.get_state(id) == state)
        return self.app.backend.get_result(id)

    def has_letter(self, id):
        return any(json.loads(letter)["id"] == id for letter in self.server.hvals("shop:dead-letters"))

    def is_scheduled(self, id):
        return any(json.loads(task)["headers"]["id"] == id for task in self.server.hvals("shop:scheduled-tasks:default"))

    def cli(self, command, **options):
        run = cli(self.site, *command.split(), timeout=120, **options)
        return run.stdout + run.stderr

    def celery(self, command, role="worker", **options):
        run = self.site.run("celery", "-A", f"celery_platform.{role}:app", *command.split(), timeout=120, **options)
        return run.stdout + run.stderr

    @contextmanager
    def beat(self, name, *options, **variables):
        """Run beat, and enter the block when the worker has run two of its tasks."""
        with self.site.start(*CELERY, "beat", "--max-interval=1", *options, BEAT=name, HOME=str(self.site.folder), **variables) as process:
            try:
                self.wait("periodic tasks", lambda: sum(f'"result": "{name}"'.encode() in text for text in self.stored_results()) > 1)
                yield
            finally:
                process.kill()
        self.server.delete("shop:redbeat::lock")

    def require_subscriptions(self):
        if "denyoom" in self.server.command()["psubscribe"]["flags"]:
            pytest.skip("This version of Redis refuses subscriptions while it is full.")

    def stored_results(self):
        return filter(None, self.server.mget(self.server.keys("*celery-task-meta-*")))


@contextmanager
def deployed(folder):
    with Servers(folder) as servers:
        incident = Incident(servers)
        yield incident
        # Redis 6.2 logs the CLIENT SETINFO of redis-py as denied.
        assert [denial for denial in permissions.redis_denials(incident.server) if not denial.endswith("command client")] == []


@pytest.fixture
def incident(tmp_path):
    with deployed(tmp_path) as incident:
        yield incident


def send_backlog(it):
    it.send("orphan", "echo", "redelivered")
    it.server.hset("shop:unacked", "orphan", b"[" + it.server.rpop("shop:default") + b',"","default"]')
    it.server.zadd("shop:unacked_index", {"orphan": 0})
    for name in ("retry", "crash", "fail", "split", "cache", "save"):
        it.send(name, name)
    it.send("block", "block", queue="idle")
    for id in ("revoked", "cancelled", "advanced"):
        it.send(id, "echo", 1, countdown=3600)
    for number in range(3):
        for name in ("echo", "rated", "fragile", "serial", "fail"):
            it.send(f"{name}{number}", name, number)
        it.send(f"idle{number}", "echo", number, queue="idle")
        it.send(f"aside{number}", "large", number, queue="idle")
    it.send("large", "large", 50_000)
    (it.task("echo", "passed on") | it.task("echo") | it.task("echo", task_id="chain")).delay()
    it.task("fail").on_error(it.task("echo", "called", task_id="errback", immutable=True)).delay()
    chord([it.task("echo", number) for number in range(3)], it.task("echo", task_id="chord"), app=it.app).delay()


@pytest.fixture(scope="module", params=["maxmemory", pytest.param("disk guard", marks=pytest.mark.slow)])
def full(request, tmp_path_factory):
    with deployed(tmp_path_factory.mktemp("full")) as it:
        send_backlog(it)
        it.exceed_limit_by(3 * MIB)
        if request.param == "disk guard":
            it.server.config_set("maxmemory", 1)
        with it.worker():
            it.result("chord")
            yield it


def new_task(it):
    assert re.search("Unconfirmed|OperationalError", it.celery("call echo --countdown=5", check=False))
    with it.logged_in_as(permissions.PRODUCER):
        code = "from celery_platform.producer import configure; import shop; configure(shop.app); shop.large.delay(1)"
        return re.search(r"OperationalError: .*maxmemory", it.site.run("python", "-c", code, check=False).stderr)


def redbeat(it):
    with it.beat("redbeat", "--scheduler=redbeat.RedBeatScheduler"):
        return it.server.exists("shop:redbeat::lock", "shop:redbeat:tick") == 2


def beat_lock(it):
    with it.beat("locked", BEAT_LOCKED_SCHEDULER=""):
        return it.server.exists("shop:redbeat::lock", "shop:beat:last-runs") == 2


def periodic_report(it):
    with it.beat("reported"):
        return it.wait("the report", lambda: it.server.exists("shop:beat:report") and it.server.keys("shop:beat:success:*"))


def event(it):
    it.require_subscriptions()
    with it.logged_in_as(permissions.MONITORING), running(it.site) as exporter:
        assert "pong" in it.celery("inspect ping --timeout=20", "monitor")
        return it.wait("a heartbeat", lambda: any(key[0] == "celery_worker_up" and up for key, up in exporter.scrape().items()))


def remote_control(it):
    it.require_subscriptions()
    assert "pong" in it.celery("inspect ping --timeout=20")
    assert -1 not in map(it.server.ttl, it.server.keys("shop:wake-up:*pidbox"))
    queues = json.loads(it.site.run("python", "-m", "celery_platform.cli", "queues", "--json", check=False).stdout)["queues"]
    return [queue["consumers"] for queue in queues] == [1, 0]


def revoke(it):
    it.require_subscriptions()
    assert "revoked" in it.celery("inspect scheduled --timeout=20")
    assert it.server.keys("shop:listed:*")
    it.celery("control revoke revoked --timeout=20")
    return it.server.zrange("shop:revoked:tasks", 0, -1) == [b'"revoked"']


def round_trip(it):
    worker = re.search(r"(celery@\S+) ready", it.site.log())[1]
    return re.search(r"\d+ ms", it.cli(f"round-trip --worker {worker}"))


def return_prefetched(it):
    waiting = it.server.llen("shop:idle")
    with it.site.worker("--queues=idle", "--hostname=celery@stopping", "--prefetch-multiplier=3") as worker:
        it.wait("the prefetched tasks", lambda: "[aside0] received" in it.site.log())
        worker.terminate()
        it.wait("their return", lambda: it.server.llen("shop:idle") == waiting - 1)
        (it.site.folder / "unblock").touch()
        return worker.wait(60) == 0 and not any(b"redelivered" in text for text in it.server.lrange("shop:idle", 0, -1))


def purge(it):
    waiting = it.server.llen("shop:idle")
    return f"Purged {waiting} messages" in it.celery("purge -f -Q idle") and not it.server.exists("shop:idle")


def pause(it):
    it.cli("pause default")
    it.wait("the pause", lambda: "Queue default is paused" in it.site.log())
    it.cli("resume default")
    return it.wait("its end", lambda: "Queue default is no longer paused" in it.site.log())


def set_aside(it):
    before, removed = it.server.llen("shop:idle"), []
    for action in ("set-aside", "replay", "set-aside", "delete"):
        it.cli(f"backlog {action} large --yes")
        removed.append(before - it.server.llen("shop:idle"))
    return removed == [3, 0, 3, 3] and not it.server.exists("shop:set-aside:index")


def replay(it):
    it.cli("dead-letters replay fail1")
    it.wait("a second failure", lambda: it.site.log().count("[fail1] from queue default was stored as a dead letter") == 2)
    it.cli("dead-letters purge fail2 --yes")
    return not it.has_letter("fail2")


def move_tasks(it):
    port = it.servers.redis()
    other = it.servers.client(port)
    with it.app.connection_for_write(f"redis://127.0.0.1:{port}/0").clone(password=None) as connection:
        it.send("moved", "echo", 1, connection=connection, ignore_result=True)
    assert "maxmemory" in it.cli(f"move-tasks --from redis://127.0.0.1:{port}/0", status=1, input="\n")
    return other.llen("shop:default") + other.hlen("shop:unacked") == 1


def row(name, check, slow=False):
    return pytest.param(check, id=name, marks=[pytest.mark.slow] if slow else [])


WRITES = [
    row("New task", new_task),
    row("Queue declaration", lambda it: it.server.scard("shop:_kombu.binding.celery.pidbox")),
    row("Lease and redelivery", lambda it: it.result("orphan") == "redelivered"),
    row("Copy of a message", lambda it: it.result("crash") == "survived" and it.is_scheduled("advanced")),
    row("Claim and acknowledgement", lambda it: it.wait("an empty queue", lambda: not it.server.exists("shop:default", "shop:unacked"))),
    row("Retry", lambda it: it.result("retry") == 2),
    row("Dead letter", lambda it: it.has_letter("fail")),
    row("State or small result", lambda it: it.result("echo2") == 2 and "STARTED state" not in it.site.log()),
    row("Large result", lambda it: len(it.result("large")) == 50_000),
    row("Failure", lambda it: isinstance(it.result("fail", "FAILURE"), ValueError)),
    row("Chord state", lambda it: it.result("chord") == [0, 1, 2] and "Cannot extend" not in it.site.log()),
    row("Saved group", lambda it: it.result("save") is None and it.app.GroupResult.restore("saved")),
    row("First successor of a task", lambda it: it.result("errback") == "called"),
    row("Next task of a chain, or a chord's body", lambda it: it.result("chain") == "passed on"),
    row("Further successors", lambda it: it.result("split") == [0, 1, 2]),
    row("Rate limit", lambda it: it.result("rated0") == 0 and it.is_scheduled("rated2")),
    row("Circuit breaker", lambda it: it.has_letter("fragile0") and it.is_scheduled("fragile2")),
    row("Concurrency slot", lambda it: [it.result(f"serial{number}") for number in range(3)] == [0, 1, 2]),
    row("Application data", lambda it: "maxmemory" in str(it.result("cache", "FAILURE"))),
    row("Periodic task", periodic_report, slow=True),
    row("RedBeat's schedule and lock", redbeat),
    row("Lock and last runs of other schedulers", beat_lock, slow=True),
    row("Periodic report and success", periodic_report, slow=True),
    row("Event", event, slow=True),
    row("Remote control", remote_control),
    row("Listing or revoking a scheduled task", revoke, slow=True),
    row("Test task", round_trip),
    row("Permission probe", lambda it: "used memory" not in it.cli("check --broker --waiting")),
    row("Return of a prefetched task", return_prefetched, slow=True),
    row("Set-aside task", set_aside, slow=True),
    row("Purge", purge),
    row("Pause", pause, slow=True),
    row("Replaying or deleting a dead letter", replay, slow=True),
    row("Cancelling a scheduled task", lambda it: it.cli("scheduled cancel cancelled") and not it.is_scheduled("cancelled"), slow=True),
    row("Advancing a scheduled task", lambda it: "maxmemory" in it.cli("scheduled run-now advanced", status=1), slow=True),
    row("Task from another broker", move_tasks, slow=True),
]


@pytest.mark.parametrize("check", WRITES)
def test_documented_write_succeeds_on_a_full_redis(full, check):
    assert check(full), full.site.log()[-4000:]
    with pytest.raises(redis.OutOfMemoryError):
        full.server.set("still-full", 1)


def test_every_write_documented_for_a_full_redis_has_a_test():
    documented = re.findall(r"^\| (.+?) \|", (REPOSITORY / "docs/explanation/full-redis.md").read_text(), re.MULTILINE)[1:]
    assert sorted(documented) == sorted(write.id for write in WRITES)


def test_growth_stops_at_the_headroom_and_no_task_is_lost(incident):
    incident.site.write(SHOP + "app.conf.result_backend_always_retry = False")
    large = [f"large{number}" for number in range(25)]
    incident.send("flood", "flood")
    for id in large:
        incident.send(id, "large", MIB // 2)
    incident.exceed_limit_by(4 * MIB)
    with incident.worker("--without-mingle"):
        assert 10 < incident.result("flood") < 40
        incident.wait("an empty queue", lambda: not incident.server.exists("shop:default", "shop:unacked"))
    stored = [id for id in large if incident.app.backend.get_state(id) == "SUCCESS"]
    assert 5 < len(stored) < 20
    assert all(incident.has_letter(id) for id in large if id not in stored)
    assert incident.server.info("memory")["used_memory"] < incident.server.info("memory")["maxmemory"] + 18 * MIB


@pytest.mark.slow
def test_small_results_stop_at_the_headroom_if_another_server_is_the_broker(incident):
    incident.site.write(SHOP + "app.conf.result_backend_always_retry = False")
    port = incident.servers.redis()
    permissions.add_redis_user(incident.servers.client(port), permissions.APPLICATION)
    incident.site.set(broker_url=incident.url().replace(str(incident.port), str(port)))
    incident.exceed_limit_by(4 * MIB)
    with incident.worker(), incident.app.connection_for_write(f"redis://127.0.0.1:{port}/0").clone(password=None) as connection:
        incident.send("within", "echo", 1, connection=connection)
        assert incident.result("within") == 1
        incident.server.config_set("maxmemory", 0)
        incident.exceed_limit_by(30 * MIB)
        incident.send("beyond", "echo", 1, connection=connection)
        incident.wait("a dead letter", lambda: incident.servers.client(port).hlen("shop:dead-letters"))


@pytest.mark.promise("The memory is full")
def test_queue_drains_beyond_the_headroom(incident):
    incident.site.set(dead_letters_max="2")
    for number in range(3):
        incident.send(f"fail{number}", "fail", 5000)
    (incident.task("large", 50_000, task_id="head") | incident.task("echo")).delay()
    (incident.task("echo", 1) | incident.task("echo", task_id="chain")).delay()
    chord([incident.task("echo", 1), incident.task("echo", 2)], incident.task("echo", task_id="chord"), app=incident.app).delay()
    incident.send("retry", "retry")
    incident.send("crash", "crash")
    incident.exceed_limit_by(30 * MIB)
    with incident.worker("--without-mingle"):
        assert (incident.result("retry"), incident.result("crash")) == (2, "survived")
        assert incident.result("chord") == [1, 2]
        assert VERSION < (5, 7) or incident.result("chain") == 1
        assert len(str(incident.result("fail0", "FAILURE"))) < 500
        incident.wait("the interrupted chain", lambda: incident.has_letter("head"))
        assert round_trip(incident)
    assert "Failed operation" not in incident.site.log()
    assert incident.server.hlen("shop:dead-letters") == 2


@pytest.mark.slow
@pytest.mark.promise("Many tasks fail")
def test_redis_that_is_full_of_dead_letters_drains_lists_replays_and_purges(incident):
    # With their whole errors, these dead letters would take 24 MiB. Half of the headroom is 8 MiB.
    count = 400
    for number in range(count):
        incident.send(str(number), "fail" if number % 2 else "fragile", 50_000, ignore_result=True)
    limit = incident.server.info("memory")["used_memory"] + MIB
    incident.server.config_set("maxmemory", limit)
    incident.site.set(breakers="{}", log_level="CRITICAL")
    with incident.site.background("celery", "-A", "celery_platform.worker:app", "worker", "-Q", "default", "-c1", "--without-mingle"):
        wait_for("the dead letters", lambda: incident.server.hlen("shop:dead-letters") == count, seconds=120)
        incident.wait("the acknowledgements", lambda: not incident.server.hlen("shop:unacked"))
    assert limit + 4 * MIB < incident.server.info("memory")["used_memory"] < limit + 12 * MIB
    errors = [letter["error"] for letter in json.loads(incident.cli("dead-letters list --json"))]
    assert (len(errors), len(errors[0]) > 9000, len(errors[-1]) < 300) == (count, True, True)
    assert "200 replayed" in incident.cli("dead-letters replay --all --yes --task fail")
    assert incident.server.info("memory")["used_memory"] > limit
    assert "200 deleted" in incident.cli("dead-letters purge --all --yes")
    assert (incident.server.hlen("shop:dead-letters"), incident.server.llen("shop:default")) == (0, 200)


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_backlog_with_failures_drains_until_producers_are_accepted(incident, pool):
    for number in range(100):
        incident.send(str(number), "echo" if number % 10 else "fail", "x" * 50_000, ignore_result=True)
    incident.exceed_limit_by(2 * MIB)
    with incident.worker(f"--pool={pool}"):
        incident.wait("an empty queue", lambda: not incident.server.exists("shop:default", "shop:unacked"))
        assert all(incident.has_letter(str(number)) for number in range(0, 100, 10))
        assert len(re.findall(r"echo\[\d+\] succeeded", incident.site.log())) == 90
        incident.wait("remote control", lambda: incident.server.pubsub_numpat() > 2)
        assert "pong" in incident.celery("inspect ping --timeout=20")
        incident.send("new", "echo", 1)
        assert incident.result("new") == 1


@pytest.mark.slow
def test_client_can_wait_for_a_result(incident):
    incident.send("awaited", "echo", "arrived")
    incident.exceed_limit_by(MIB)
    with ThreadPoolExecutor() as executor:
        waiting = executor.submit(incident.celery, "result awaited")
        incident.wait("the client", lambda: "cmdstat_subscribe" in incident.server.info("commandstats"))
        with incident.worker():
            assert "arrived" in waiting.result()


@pytest.mark.slow
def test_one_task_cannot_use_up_the_disk_reserve(incident):
    incident.send("flood", "flood")
    incident.server.config_set("maxmemory", 1)
    with incident.worker():
        assert 50 < incident.result("flood") < 70


@pytest.mark.slow
@pytest.mark.parametrize("pool", ["prefork", "threads", "gevent"])
def test_writes_reach_the_replica_behind_sentinel(incident, pool):
    replica = incident.servers.client(incident.servers.redis(replica_of=incident.port))
    url = f"sentinel://shop@127.0.0.1:{incident.servers.sentinel(incident.port, down_after=60_000)}/0"
    incident.site.set(broker_url=url, result_backend=url, sentinel_master=MASTER, confirm_replicas="1", publish_timeout="30")
    for name in ("fail", "retry", "split"):
        incident.send(name, name)
    incident.server.config_set("maxmemory", 1)
    with incident.worker(f"--pool={pool}"):
        assert (incident.result("retry"), incident.result("split")) == (2, [0, 1, 2])
        assert redbeat(incident)
    assert replica.hlen("shop:dead-letters") == 1
