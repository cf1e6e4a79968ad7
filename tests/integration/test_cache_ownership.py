"""Each application owns a database of a real cache instance, whose users the role's module changes while it runs."""

from __future__ import annotations

import itertools
import os
import pwd
import subprocess
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
import redis
from ansible_collections.celery_platform.stack.plugins.module_utils.probes import cache_url, redis_setup
from ansible_collections.celery_platform.stack.plugins.modules.redis_prepare import Preparation
from django.core.cache.backends.redis import RedisCache

from support import REPOSITORY
from support.ports import free_port, is_listening
from support.preflight import MAIN, PROBE, SECRET, VAULT, Site
from support.waiting import wait_for

pytestmark = pytest.mark.needs("redis-server")

OWN_USERS = [
    {"name": "shop-cache", "purpose": "cache", "password": SECRET},
    {"name": "locks", "purpose": "cache", "prefix": "", "password": SECRET},
]


def inventory(folder, applications, **main):
    """Return a site with a worker host and a web server for each application. `applications` has the database that each sets, or None."""
    shared = MAIN | {"celery_app_cache_url_variables": ["CACHE_URL"], "redis_tls": False} | main
    del shared["celery_app_name"]
    files = {"group_vars/all/main.yml": shared, "group_vars/all/vault.yml": VAULT}
    groups = {"redis": ["one"], "celery_worker": [], "celery_producer": []}
    for name, database in applications.items():
        own = {"celery_app_name": name, "celery_app_redis_password": SECRET + name, "celery_producer_redis_password": name + SECRET}
        files[f"group_vars/{name}/main.yml"] = own | ({} if database is None else {"celery_app_cache_database": database})
        groups[name] = [f"{name}1", f"{name}-web"]
        groups["celery_worker"].append(f"{name}1")
        groups["celery_producer"].append(f"{name}-web")
    return Site(folder, groups, files)


class Cache:
    """A cache instance, and the inventory that was last deployed to it."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.port, self.runs, self.is_running = folder, stack, free_port(), itertools.count(), False
        self.config, self.acl = folder / "cache.conf", folder / "users.acl"
        self.server = {"address": "127.0.0.1", "port": self.port, "service": "redis-server@cache.service", "passwords": [SECRET], "tls": {}}
        self.server["user"] = pwd.getpwuid(os.getuid()).pw_name

    def inventory(self, applications, **main):
        return inventory(self.folder / f"site{next(self.runs)}", applications, redis_cache_port=self.port, **main)

    def deploy(self, applications, check=False, **main):
        self.site = self.inventory(applications, **main)
        settings = f'bind 127.0.0.1\nport {self.port}\nsave ""\naclfile {self.acl}\n'
        params = dict.fromkeys(("base", "base_copy", "state", "master_name")) | {"server": self.server, "keep_default_login": True}
        params |= {"settings": settings, "config": str(self.config), "acl": str(self.acl)}
        params["users"] = self.site.render("redis/templates/cache-users.acl.j2").replace("+client|setinfo", "")
        params["owners"] = self.site.value("__redis.cached_applications")
        state = {"ActiveState": "active" if self.is_running else "inactive"}
        systemd = SimpleNamespace(manages=lambda _: self.is_running, show=lambda _: state)
        preparation = Preparation(SimpleNamespace(params=params, check_mode=check, warn=print), systemd)
        preparation.run()
        if not self.is_running:
            self.config.write_text(settings)
            process = subprocess.Popen(["redis-server", self.config], cwd=self.folder, stdout=subprocess.DEVNULL)
            self.stack.callback(self.stack.enter_context(process).kill)
            self.is_running = wait_for("the cache", lambda: is_listening(self.port), every=0.01)
        return preparation.emptied

    def refusals(self, applications, **main):
        cache = self.inventory(applications, **main).value("__redis.inspected_cache") | {"config": str(self.config)}
        params = {"server": self.server, "config": str(self.config), "base": str(self.config), "cache": cache}
        params |= {"bind": ["127.0.0.1"], "requires_certificate": False, "own_users": []}
        return redis_setup.change_effects(SimpleNamespace(params=params))["refusals"]

    def url(self, application):
        return self.site.value("site_app_secret_environment.CACHE_URL", f"{application}1")

    def of(self, application, **options):
        return self.stack.enter_context(redis.Redis.from_url(self.url(application), **options))

    def login(self, user, database, password=SECRET):
        return self.stack.enter_context(redis.Redis("127.0.0.1", self.port, database, username=user, password=password))


@pytest.fixture
def cache(tmp_path):
    with ExitStack() as stack:
        yield Cache(tmp_path, stack)


@pytest.mark.promise("An application is added, removed or renamed")
def test_application_keeps_its_values_and_connections_when_other_applications_are_added_or_removed(cache):
    cache.deploy({"orders": None})
    url, orders = cache.url("orders"), cache.of("orders", single_connection_client=True)
    orders.set("user:7", "customer")
    connection = orders.connection._sock

    for applications in ({"billing": None, "orders": None}, {"orders": None, "shipping": None}, {"orders": None}):
        cache.deploy(applications)

        assert (cache.url("orders"), orders.get("user:7"), orders.connection._sock) == (url, b"customer", connection)
        assert [cache.of(name).keys() for name in applications if name != "orders"] in ([], [[]])


def test_new_password_applies_and_keeps_the_values(cache):
    cache.deploy({"orders": None})
    cache.of("orders").set("page", 1)

    cache.deploy({"orders": None}, redis_users=[{"name": "orders", "password": SECRET}])

    assert cache.login("orders", 3).get("page") == b"1"
    with pytest.raises(redis.AuthenticationError):
        cache.login("orders", 3, SECRET + "orders").ping()


def test_role_does_not_restart_the_cache_for_new_users(tmp_path):
    site = inventory(tmp_path, {"orders": None})
    tasks = site.loader.load_from_file(str(REPOSITORY / "roles/redis/tasks/start.yml"))
    _, unit = tasks[-1]["celery_platform.stack.systemd_units"]["units"]

    assert site.value(unit["files"].strip("{} ")) == ["/etc/redis/celery-platform-cache.conf"]


def test_producers_share_the_cache_of_their_workers_and_can_clear_no_other_cache(cache):
    cache.deploy({"billing": None, "orders": None})
    billing, orders = (RedisCache(cache.url(name), {}) for name in ("billing", "orders"))
    web = RedisCache(cache.site.value("__celery_producer.cache_variables.CACHE_URL", "orders-web"), {})
    billing.set("page", "invoice")
    orders.set("page", "order")

    assert web.get("page") == "order"
    web.clear()
    assert (orders.get("page"), billing.get("page")) == (None, "invoice")


@pytest.mark.promise("The application is compromised")
@pytest.mark.parametrize(
    ("user", "database", "password"),
    [("billing", 7, SECRET + "billing"), ("billing-producer", 7, "billing" + SECRET), ("shop-cache", 1, SECRET), ("locks", 0, SECRET)],
    ids=["worker", "producer", "prefix", "no prefix"],
)
def test_no_command_reaches_the_database_of_another_application(cache, user, database, password):
    cache.deploy({"billing": None, "orders": None}, redis_users=OWN_USERS)
    orders, other = cache.of("orders"), cache.login(user, database, password)
    orders.set("page", "order")
    other.set("shop-cache:a", 1)

    for command in (
        ["SELECT", 3],
        ["SELECT", "03"],
        ["FLUSHALL"],
        ["SWAPDB", 3, database],
        ["MOVE", "shop-cache:a", 3],
        ["COPY", "shop-cache:a", "shop-cache:b", "DB", 3],
        ["EVAL", "redis.call('select', 3) return redis.call('flushdb')", 0],
        ["EVAL", "return redis.call('flushall')", 0],
        ["CONFIG", "SET", "notify-keyspace-events", "KEA"],
        ["CLIENT", "TRACKING", "ON", "BCAST"],
        ["MONITOR"],
    ):
        with pytest.raises(redis.ResponseError, match=r"no permissions|can't run this command"):
            other.execute_command(*command)

    assert other.flushdb()
    assert (orders.keys(), orders.get("page")) == ([b"page"], b"order")


@pytest.mark.parametrize(
    "steps",
    [[{"shop": 3}], [{}, {"shop": 3}], [{"orders": 4, "shop": 3}]],
    ids=["renamed", "removed", "renumbered"],
)
def test_database_is_emptied_for_its_next_owner(cache, steps):
    cache.deploy({"billing": None, "orders": None})
    cache.of("billing").set("page", "invoice")
    former = cache.of("orders")
    former.set("page", "order")

    for applications in steps:
        cache.deploy({"billing": None} | applications)

    with pytest.raises(redis.RedisError):
        former.set("late", 1)
    assert (cache.of("shop").keys(), cache.of("billing").get("page")) == ([], b"invoice")


def test_application_that_moves_from_database_0_leaves_no_values_there(cache):
    cache.deploy({"orders": 0})
    cache.of("orders").set("page", "order")

    cache.deploy({"billing": None, "orders": None})

    assert cache.login("billing", 0, SECRET + "billing").keys() == []


def test_custom_users_keys_in_database_0_are_not_emptied_unasked(cache):
    cache.deploy({"billing": None}, redis_users=OWN_USERS)
    own = cache.login("shop-cache", 0)
    own.set("shop-cache:session", 1)

    cache.deploy({"orders": 0}, redis_users=OWN_USERS)
    (refusal,) = cache.refusals({"orders": None}, redis_users=OWN_USERS)

    assert own.get("shop-cache:session") == b"1"
    assert cache.refusals({"renamed": 0}, redis_users=OWN_USERS) == [refusal]
    assert cache.refusals({"orders": 0}, redis_users=OWN_USERS) == []
    assert refusal == "Cache: Database 0 would be emptied because an application leaves it, but some keys may belong to locks, shop-cache."


def test_run_without_the_hosts_of_an_application_may_not_move_its_cache(cache):
    cache.deploy({"orders": 4})
    limit = {"ansible_limit": "one", "ansible_play_hosts_all": ["one"]}

    (refusal,) = cache.refusals({"orders": 5}, **limit)

    assert "orders would be confined to database 5, but --limit excludes its hosts orders-web, orders1" in refusal
    assert len(cache.refusals({"orders": 0}, **limit)) == 1
    assert cache.refusals({"orders": 4}, **limit) == cache.refusals({"orders": 5}) == []


def test_check_mode_empties_nothing(cache):
    cache.deploy({"orders": None})
    orders = cache.of("orders")
    orders.set("page", "order")

    assert cache.deploy({"shop": 3}, check=True) == [3]

    assert orders.get("page") == b"order"


def test_database_that_holds_a_custom_users_data_is_refused(cache):
    cache.deploy({"orders": None}, redis_users=OWN_USERS)
    cache.of("orders").set("page", 1)
    own = cache.login("shop-cache", 7)
    own.set("shop-cache:a", 1)

    connected, filled = cache.refusals({"billing": None, "orders": None}, redis_users=OWN_USERS)

    assert connected.startswith("Cache: Database 7 has 1 client of the user shop-cache at 127.0.0.1")
    assert filled.endswith("may belong to locks, shop-cache. Set celery_app_cache_database for billing to another number.")
    assert cache.refusals({"billing": 8, "orders": None}, redis_users=OWN_USERS) == []
    cache.deploy({"billing": 8, "orders": None}, redis_users=OWN_USERS)
    assert own.get("shop-cache:a") == b"1"


def test_client_with_the_old_url_is_refused(cache):
    cache.deploy({"orders": None})
    cache.login("orders-producer", 0, "orders" + SECRET).get("page")

    (refusal,) = cache.refusals({"orders": None})

    assert refusal.startswith("Cache: Database 0 has 1 client of the user orders-producer at 127.0.0.1")
    assert cache.refusals({"orders": 0}) == []


def problems(site, host):
    return [problem for problem in site.judge_roles(site.value("site_roles", host), host) if "celery_app_cache_database" in problem]


def test_application_names_map_to_the_same_databases_in_every_version(tmp_path):
    site = inventory(tmp_path, dict.fromkeys(("shipping", "orders", "billing")))

    assert site.value("__redis.cache_owners") == {"orders": 3, "billing": 7, "shipping": 9}


@pytest.mark.parametrize(
    ("applications", "expected"),
    [
        ({"orders": None, "shop24": None}, "orders and shop24 would share database 3"),
        ({"orders": None, "billing": 3}, "billing and orders would share database 3"),
        ({"orders": 0, "billing": None}, "gives orders the database 0, which the other applications can read"),
        ({"orders": 16}, "gives orders the database 16, which the cache does not have"),
        ({"orders": None, "shop24": "1"}, None),
        ({"orders": 0}, None),
    ],
)
@pytest.mark.parametrize("host", ["one", "orders1", "orders-web"])
def test_preflight_of_every_host_refuses_a_database_that_is_not_private(tmp_path, applications, expected, host):
    found = problems(inventory(tmp_path, applications), host)

    assert [expected in problem for problem in found] == ([True] if expected else [])


@pytest.mark.parametrize(
    ("host", "probe", "user", "template"),
    [
        ("orders1", "cache_url", "orders", "celery_app/templates/secret.env.j2"),
        ("orders1", "cache_url", "orders", None),
        ("orders-web", "producer_cache_url", "orders-producer", "celery_producer/templates/secret.env.j2"),
    ],
    ids=["worker", "container", "producer"],
)
def test_preflight_refuses_to_move_a_deployed_cache(tmp_path, host, probe, user, template):
    deployed = inventory(tmp_path / "deployed", {"orders": 0})
    text = deployed.render(template, host) if template else deployed.value("__celery_app.container_credentials.environment", host)
    (tmp_path / "secret.env").write_text(text)
    params = {"files": [str(tmp_path / "secret.env"), str(tmp_path / "missing")], "variables": ["CACHE_URL"], "user": user}
    moved = inventory(tmp_path / "moved", {"orders": None})
    accepted = inventory(tmp_path / "accepted", {"orders": None}, redis_allow_lockout="true")
    deployed.probe = moved.probe = accepted.probe = PROBE | {probe: cache_url.probe(SimpleNamespace(params=params))}

    (problem,) = problems(moved, host)

    assert "would move the cache of orders from database 0 to 3" in problem
    assert problems(deployed, host) == problems(accepted, host) == []
